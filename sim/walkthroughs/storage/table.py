"""This module lists the walkthroughs about logs on disk."""

from typing import Final

from odradek.sim.walkthroughs.sandbox import ScriptsByFeature

SCRIPTS: Final[ScriptsByFeature] = {}
