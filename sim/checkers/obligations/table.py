"""The table of the promises that have a deadline and no specification. To add one, write a function that yields what is
pending at a node, and give it a row here. The obligations of the specifications stand in their modules."""

from collections.abc import Callable, Iterable, Mapping
from typing import Final, NamedTuple

from odradek.sim.checkers.obligations import backlog, coordinators, damage, five_rules, replication, storage, timers
from odradek.sim.checkers.obligations.deadlines import AROSE, Pending, Scope
from odradek.sim.checkers.obligations.subject import Subject
from odradek.sim.checkers.refinement.fairness import declared_rules
from odradek.sim.world.durations import at_watchdog_pace

AT_ONCE_MS: Final = 30
"""The slack for a process that reads its events late."""
PROMISED_MS: Final = 45_000
"""The time in which `docs/reference/limits.md` promises a working leader. It also covers the timeout of a request on a
connection that a power cut has broken without a sign."""


class Obligation(NamedTuple):
    """One row of the table."""

    rule: str
    """The name under which a failure is reported."""
    find: Callable[[Subject], Iterable[Pending]]
    """Yields what is pending. Its docstring states the promise."""
    scope: Scope
    slack_ms: int
    """The time that is allowed beyond the one that the settings give. In the scopes of several nodes, the usual
    delays of the network and the disks are added."""
    is_timeout: bool = False
    """See `Deadline.is_timeout`."""
    each_step: bool = False
    """Whether `find` runs after each step of a node, because the slack is shorter than the time between two looks."""
    any_stage: bool = False
    """Whether it also applies to a node that does not serve."""
    after_damage: bool = False
    """Whether it still applies while silent damage has not healed, which may stop any log of its disk."""
    watchdog_ms: int = 0
    """The part of `slack_ms` that the watchdog's own times take. It shrinks when a run shortens them."""

    @property
    def slack_in_run_ms(self) -> int:
        return self.slack_ms - self.watchdog_ms + at_watchdog_pace(self.watchdog_ms)


PROCESS, DISK_SPEED, STORAGE, PEERS, CLUSTER, SERVICE = Scope

OBLIGATIONS: Final = (
    # Storage and tiering
    Obligation("RetentionKept", storage.expired_segments, STORAGE, AT_ONCE_MS),
    Obligation("FilesRemoved", storage.leftover_files, STORAGE, 1000),
    Obligation("CompactionRuns", storage.dirty_logs, STORAGE, 20_000),
    Obligation("LogChangeEnds", storage.unfinished_changes, STORAGE, 20_000),
    Obligation("WaitsForTheDisk", storage.waits_at_an_idle_disk, STORAGE, AT_ONCE_MS, each_step=True, any_stage=True),
    Obligation("RoomNoticed", storage.probes_for_space, DISK_SPEED, AT_ONCE_MS, each_step=True),
    Obligation("RoomNoticed", storage.unnoticed_space, STORAGE, 1000),
    Obligation("SegmentIsUploaded", storage.missing_uploads, SERVICE, PROMISED_MS),
    Obligation("TierRetentionKept", storage.expired_uploads, SERVICE, PROMISED_MS),
    # Replication
    Obligation("NodeServes", replication.idle_nodes, CLUSTER, PROMISED_MS, any_stage=True),
    Obligation("FencedAtLast", replication.unfenced_brokers, STORAGE, 3000),
    Obligation("PartitionIsLed", replication.leaderless_partitions, CLUSTER, PROMISED_MS),
    Obligation("ElectedReplicaLeads", replication.elected_followers, CLUSTER, PROMISED_MS),
    Obligation("FollowerCopies", replication.missing_records, PEERS, PROMISED_MS),
    Obligation("FollowerRejoins", replication.absent_from_isr, CLUSTER, 70_000),
    Obligation("ShrunkAtLast", replication.lagging_members, PROCESS, AT_ONCE_MS),
    Obligation("IsrChangeEnds", replication.isr_requests, CLUSTER, PROMISED_MS),
    Obligation("IsrChangeEnds", replication.impaired_hand_overs, PROCESS, 3000),
    Obligation("DamagedIsCopied", damage.damaged_replicas, PROCESS, 1000, after_damage=True),
    Obligation("DamagedIsCopied", damage.unreported_gaps, CLUSTER, PROMISED_MS, after_damage=True),
    Obligation("DamagedIsCopied", damage.redundant_damaged_logs, CLUSTER, PROMISED_MS, after_damage=True),
    # Coordinators and parked requests
    Obligation("CoordinatorLoads", coordinators.unloaded_shards, SERVICE, PROMISED_MS),
    Obligation("RebalanceCompletes", coordinators.rebalances, PROCESS, 7000, after_damage=True),
    Obligation("SessionExpires", coordinators.silent_members, SERVICE, 3000, is_timeout=True),
    Obligation("TransactionTimesOut", coordinators.open_transactions, SERVICE, 3000, is_timeout=True),
    Obligation("TransactionalIdExpires", coordinators.idle_transactional_ids, SERVICE, 3000, is_timeout=True),
    Obligation("LockExpires", coordinators.held_locks, PROCESS, 1000, is_timeout=True),
    Obligation("ParkedCallEnds", coordinators.parked_calls, CLUSTER, 2000),
    Obligation("WaitsEnd", coordinators.fetches_in_the_way, PROCESS, AT_ONCE_MS, each_step=True),
    Obligation("WaitsEnd", coordinators.completed_deletions, PROCESS, AT_ONCE_MS, each_step=True),
    Obligation("WaitsEnd", coordinators.decided_leadership_checks, PROCESS, 1000),
    # All timers
    Obligation("TimerFires", timers.due_timers, PROCESS, 3000),
    Obligation("WaitHasATimer", timers.waits, PROCESS, 1000),
    # The five rules
    Obligation("CommitIsRemembered", five_rules.unstored_watermarks, STORAGE, 1000),
    Obligation("LeaderGivesWay", five_rules.stalled_leaders, PEERS, 30_000, is_timeout=True, watchdog_ms=15_000),
    Obligation("ImpairmentEnds", five_rules.impairments, PEERS, 60_000, watchdog_ms=50_000),
    Obligation("ClockIsTrusted", five_rules.doubted_clocks, CLUSTER, 10_000),
)

CHECKED_ELSEWHERE: Final = ("CommitIsRestored", "DiscardedIsInTrash", "EraBegins", "PauseEnds", "WorkEnds")
"""The obligations that are due at one moment, such as a restart. Their own checkers count them: `restarts.py`,
`trash.py`, `../share_waits.py` and `../pending_work.py`."""


def never_arose(tallies: Mapping[str, int]) -> list[str]:
    """Return the names of the obligations that never arose in the runs with these counters, so were not checked."""
    rules = [*(obligation.rule for obligation in OBLIGATIONS), backlog.RULE, *CHECKED_ELSEWHERE, *declared_rules()]
    return [rule for rule in dict.fromkeys(rules) if not tallies.get(AROSE + rule)]
