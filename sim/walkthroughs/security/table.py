"""This module lists the walkthroughs about logins, rights, quotas and the audit log."""

from typing import Final

from odradek.sim.walkthroughs.sandbox import ScriptsByFeature

SCRIPTS: Final[ScriptsByFeature] = {}
