"""This module lists the walkthroughs about replicas, the controller and the metadata quorum."""

from typing import Final

from odradek.sim.walkthroughs.sandbox import ScriptsByFeature

SCRIPTS: Final[ScriptsByFeature] = {}
