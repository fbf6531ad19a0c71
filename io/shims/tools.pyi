from odradek.io.cli.shims.tools import main as main
