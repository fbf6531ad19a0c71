"""This module loads the specifications with which runs are compared.

Invariant: a run evaluates every invariant and property that any configuration of a module names, except those in
`NOT_AT_EVERY_STEP`.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from odradek import specs
from odradek.specs.checker.config import config_with_all_rules
from odradek.specs.checker.spec import Spec

AFTER_EACH_PASS: Final = "It reads the whole log, so it is evaluated only after each pass of compaction."

NOT_AT_EVERY_STEP: Final[Mapping[str, Mapping[str, str]]] = {
    "Compaction": {
        "AbortedStaysAborted": AFTER_EACH_PASS,
        "ReaderSeesConsistentPrefix": AFTER_EACH_PASS,
        "FollowerBuildsTheTable": "Each replica is compared by itself, so the module's follower never fetches.",
    },
    "Controller": {
        "NobodyIsMissed": "The session of a stopping broker may expire first. The guard of `Go` is checked.",
    },
    "PartitionReplication": {
        "UncleanHasCause": "In a run, `unclean` also follows power cuts. `Elr` judges the causes of elections.",
    },
}
"""By module, the rules that its walks do not evaluate, each with the reason."""


def load_module(name: str, constants: Mapping[str, Any] | None = None) -> Spec:
    """Return a module with its rules. `constants` replaces values of the configuration that lies beside it."""
    path = Path(specs.__path__[0]) / f"{name}.tla"
    return Spec.load(path, config_with_all_rules(path, without=NOT_AT_EVERY_STEP.get(name, ())), constants)
