"""This module lists the walkthroughs about settings, metrics and the life of a node."""

from typing import Final

from odradek.sim.walkthroughs.sandbox import ScriptsByFeature

SCRIPTS: Final[ScriptsByFeature] = {}
