"""Planted bugs that a walkthrough finds: past bugs of Kafka, and one for each checker that only walkthroughs use.

Invariant: the plan of such a bug plays one walkthrough, and nothing else.
"""

from typing import Final

from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.planted import Canary
from odradek.sim.workloads.walkthroughs import NAME, walkthrough_plan


def scripted(name: str, what: str, walkthrough: str, edit: Edit, rule: str = "") -> Canary:
    """Describe a bug that breaks `rule` in a walkthrough; by default the rule is the walkthrough's own."""
    rules = (rule or walkthrough,)
    return Canary(name, what, rules, list, lambda plan: walkthrough_plan(walkthrough, plan.seed), 1, (NAME,), edit)


SCRIPTED_CANARIES: Final = (
    scripted(
        "WM18",
        "an offset is committed beyond the copy",
        "MirrorCopiesOffsets",
        Edit("odradek.core.features.mirroring.client.groups", "), copied[partition]),", "), copied[partition] + 1),"),
        rule="OffsetsWithinCopy",
    ),
    scripted(
        "WM19",
        "settings are written to the source",
        "MirrorCopiesSettings",
        Edit(
            "odradek.core.features.mirroring.client.topics", "change_values(state.target", "change_values(state.source"
        ),
        rule="MirrorOnlyReadsSource",
    ),
    scripted(
        "WQ11",
        "the state of a share partition is written for ever",
        "FailingRecordIsIsolated",
        Edit(
            "odradek.core.features.share_partitions.partition",
            "del self.write_parts[0]",
            "del self.write_parts[0]; self.dirty, self.retry_at = True, now.mono + 90 * MS",
        ),
        rule="WorkEnds",
    ),
    scripted(
        "WL14",
        "the horizon of a tombstone moves (KAFKA-8522)",
        "CompactionKeepsWhatItMust",
        Edit(
            "odradek.core.maintenance.compaction.copying",
            "header.base_timestamp if header.has_delete_horizon else ",
            "",
        ),
    ),
    scripted(
        "WT4",
        "a future timestamp keeps a log on disk (KAFKA-20609)",
        "LocalRetentionCountsAge",
        Edit("odradek.core.log.partition.tier", "if segment.max_time <= now", "if True"),
    ),
)
