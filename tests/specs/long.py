"""The configurations that CI does not search to the end.

`ALL_CASES=1 pytest tests/specs` finishes those in LONG and in BOUNDED.
"""

import os
from collections.abc import Iterable

LONG = {
    "Controller_damage": "Elr_rot",
    "Controller_replace": "Elr_replace",
    "ElectionLiveness_crash": "KRaft_crash",
    "GroupClassic_three": "GroupClassic",
    "KRaft_again": "KRaft_crash",
    "KRaft_quiet": "KRaft_long",
    "PartitionReplication_R15L": "PartitionReplication_R15",
    "PartitionReplication_R16": "Elr_R16",
    "PartitionReplication_elr": "ReplicationRefinement_elr",
    "PartitionReplication_late": "ReplicationRefinement_crash",
    "PartitionReplication_operator": "Elr_force",
}
"""Each long configuration, and one that CI searches for the same kind of event."""

BOUNDED = {"GroupClassic_static", "LogStorage_delete"}
"""Long configurations whose events no other has. CI searches their first states, which must include the witnesses."""

UNFINISHED = {"PartitionReplication_R3", "PartitionReplication_large", "ReplicationRefinement_large"}
"""No test finishes these. Search them with `python -m odradek.specs check --seconds`."""


def bounded_in_this_run() -> set[str]:
    return set() if os.environ.get("ALL_CASES") else BOUNDED


def in_this_run(configs: Iterable[str]) -> list[str]:
    return sorted(config for config in configs if config not in LONG or os.environ.get("ALL_CASES"))
