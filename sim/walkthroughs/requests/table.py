"""This module lists the walkthroughs about the requests that write, read and describe topics."""

from typing import Final

from odradek.sim.walkthroughs.sandbox import ScriptsByFeature

SCRIPTS: Final[ScriptsByFeature] = {}
