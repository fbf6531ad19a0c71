"""The entry point of the command `odradek`, and of `python -m odradek.io.main`."""

import sys

from odradek.io.cli.commands import main, usage
from odradek.io.cli.shared.command_table import COMMANDS

__all__ = ["COMMANDS", "main", "usage"]

if __name__ == "__main__":
    sys.exit(main())
