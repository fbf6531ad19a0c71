"""This module says what a run has not checked, so that its verdict claims no more than was seen.

It reads only the counters of the run.
"""

from collections.abc import Mapping
from typing import Final

from odradek.sim.checkers.obligations.table import never_arose
from odradek.sim.checkers.refinement import compared_time
from odradek.sim.checkers.trial_recoveries import TRIALS
from odradek.sim.outcome import BEYOND_FROM, GIVEN_UP, UNFINISHED, WITHOUT_TOPICS

SPEC: Final = "spec "
"""The prefix of the counters of the comparisons. That of an action continues with `Module.Action`."""
LEFT_ALONE: Final = " left alone: "
"""The counter of the comparisons that ended early has this between their subject and the reason."""

COMPARABLE: Final = (
    *("LogStorage", "IdempotentProducer", "GroupClassic"),
    *("PartitionReplication", "RestoredReplica", "Controller", "Elr", "HandOver"),
    *("KRaft", "KRaftReconfig", "KRaftSnapshot", "RestoredVoter"),
    *("TxnCoordinator", "TxnPartition", "TxnOffsets", "GroupConsumer", "SharePartition"),
    *("Compaction", "Tiering", "Mirror", "Erasure"),
)
"""The specifications with which a run can be compared, if it has their number of nodes and their workload."""

PHASES_CUT_SHORT: Final = {
    WITHOUT_TOPICS: "the faults ended before the topics could be created, so no client met a fault",
    UNFINISHED: "a phase ended before its clients had finished",
    GIVEN_UP: "the clients were stopped, because no node could serve or one had lost records without a sign",
}


def compared_steps(tallies: Mapping[str, int]) -> dict[str, int]:
    """Return the number of compared steps by specification."""
    steps: dict[str, int] = {}
    for name, count in tallies.items():
        if name.startswith(SPEC) and "." in name:
            module = name.removeprefix(SPEC).partition(".")[0]
            steps[module] = steps.get(module, 0) + count
    return steps


def unchecked(tallies: Mapping[str, int], *, with_names: bool = True) -> list[str]:
    """Return a sentence for each kind of check that a run has left out or ended early. Without `with_names`, the
    specifications and obligations that the run never met are only counted."""
    sentences = [text for counter, text in PHASES_CUT_SHORT.items() if tallies.get(counter)]
    if BEYOND_FROM in tallies:
        sentences.append(
            f"from {tallies[BEYOND_FROM] / 1000:.1f} s on, when the faults exceeded the budget: that the cluster"
            " settles by itself, and what damage or the operator's acts excuse of recoveries and late work"
        )
    if not tallies.get(TRIALS):
        sentences.append("recoveries on copies of the disks")
    sentences += _ended_comparisons(tallies)
    compared = compared_steps(tallies)
    never_met = {
        "specifications that never applied": [module for module in COMPARABLE if module not in compared],
        "obligations that never arose": never_arose(tallies),
    }
    for what, names in never_met.items():
        if names:
            sentences.append(f"{what}: {', '.join(names) if with_names else f'{len(names)} (--details names them)'}")
    return sentences


def _ended_comparisons(tallies: Mapping[str, int]) -> list[str]:
    """Return a sentence on the comparisons that missed a part of the time with faults, and one on their reasons."""
    missed = [
        f"{module} {100 - percent:.0f} %"
        for module in compared_time.modules(tallies)
        if (percent := compared_time.percent(tallies, module)) < 99.5
    ]
    reasons = dict.fromkeys(
        name.partition(LEFT_ALONE)[2] for name in tallies if name.startswith(SPEC) and LEFT_ALONE in name
    )
    sentences = []
    if missed:
        sentences.append(f"shares of the time with faults that were not compared: {'; '.join(missed)}")
    if reasons:
        sentences.append(f"comparisons ended early: {'; '.join(reasons)}")
    return sentences
