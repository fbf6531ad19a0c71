"""This module describes a planted bug that a walkthrough must find.

Invariant: the plan of such a bug plays one walkthrough, and nothing else.
"""

from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.planted import Canary
from odradek.sim.workloads.walkthroughs import NAME, walkthrough_plan


def bug(name: str, walkthrough: str, what: str, module: str, old: str, new: str, rule: str = "") -> Canary:
    """Describe a bug that replaces `old` with `new` in a module. It breaks `rule`, by default the walkthrough's own."""
    edit = Edit(f"odradek.core.{module}", old, new)
    rules = (rule or walkthrough,)
    return Canary(name, what, rules, list, lambda plan: walkthrough_plan(walkthrough, plan.seed), 1, (NAME,), edit)
