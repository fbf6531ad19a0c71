"""This module lists the walkthroughs about logs on disk."""

from typing import Final

from odradek.sim.walkthroughs.sandbox import ScriptsByFeature
from odradek.sim.walkthroughs.storage import (
    appending,
    cleaning,
    committing,
    compacting,
    elections,
    failing,
    quarantine,
    reading,
    recovering,
    repair_from_replicas,
    repairing,
    replicas,
    scrubbing,
)

SCRIPTS: Final[ScriptsByFeature] = {
    "storage": (
        appending.log_follows_its_model,
        appending.segments_close_and_expire,
        cleaning.cleaner_runs_when_due,
        cleaning.disturbed_passes_leave_nothing,
        committing.syncs_are_shared_and_timely,
        committing.every_crash_point_is_safe,
        compacting.compaction_keeps_what_it_must,
        failing.full_disk_recovers,
        failing.failed_calls_stop_the_node,
        quarantine.readers_find_damage,
        quarantine.recovery_finds_damage,
        reading.reads_stay_cheap,
        reading.overtaken_reads_do_no_harm,
        recovering.torn_tails_are_dropped,
        recovering.journal_damage_is_told_from_tears,
        recovering.quarantine_keeps_journaled_records,
        repairing.repair_salvages_the_most,
        repairing.repair_ends_transactions,
        replicas.truncation_leaves_no_trace,
        replicas.repair_respects_other_nodes,
        elections.longest_log_is_elected,
        scrubbing.scrub_keeps_its_pace,
        repair_from_replicas.repair_copies_from_replicas,
    ),
}
