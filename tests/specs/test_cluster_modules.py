"""The modules of a cluster: small configurations are checked exhaustively, and each planted bug is found.

A configuration that begins with `\\* expect: Name` plants the bug after which it is named, and the checker must find
Name violated.
"""

from pathlib import Path

import pytest
from attrs import evolve

from odradek import specs
from odradek.specs.checker import bfs, mutate
from odradek.specs.checker.config import read_config
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.parse import parse_file
from tests.specs.searches import configs_of, module_of, short_searches

HOME = Path(specs.__path__[0])

COUNTS = {
    "Controller": (11_194, 1839, 11),
    "Controller/comparison_of_logs": (1207, 240, 7),
    "Controller/damaged_logs": (43_182, 5553, 7),
    "Controller/deposed_leader": (158, 74, 7),
    "Controller/lowered_min_isr": (1705, 314, 9),
    "Controller/failover": (6755, 1063, 11),
    "Controller/forced_election": (519, 161, 7),
    "Controller/clean_stop": (925, 255, 13),
    "Controller/reassignment": (5667, 917, 7),
    "Controller/recovered_quorum": (951, 150, 9),
    "Controller/replaced_disks": (17_459, 2046, 9),
    "Controller/unfenced_at_once": (22_323, 3082, 12),
    "Controller/fewer_replicas": (2358, 341, 5),
    "Controller/withdrawing_broker": (25_827, 2388, 7),
    "Elr": (41_049, 3950, 22),
    "Elr/sole_leader_stays": (348, 51, 8),
    "Elr/comparison_of_logs": (2859, 340, 12),
    "Elr/derived_min_isr": (335, 38, 8),
    "Elr/deposed_leader": (6488, 557, 12),
    "Elr/durability_becomes_sync": (3126, 441, 10),
    "Elr/forced_election": (3054, 386, 12),
    "Elr/full_disk": (1198, 152, 9),
    "Elr/kills": (14_668, 2091, 13),
    "Elr/inventory": (887, 109, 8),
    "Elr/one_machine_fails_again": (3608, 600, 14),
    "Elr/replaced_disk": (38_743, 4495, 18),
    "Elr/damaged_disk": (11_099, 1366, 20),
    "Elr/shortened_log": (15_470, 1581, 14),
    "Elr/power_cuts": (2557, 475, 15),
    "Elr/three_replicas": (5277, 634, 12),
    "HandOver": (14_560, 2065, 16),
    "KRaft": (70_850, 6257, 29),
    "KRaft/crash_between_elections": (98_870, 9664, 27),
    "KRaft/old_log_follows": (16_721, 1568, 15),
    "KRaft/crash_around_vote": (5496, 860, 19),
    "KRaft/full_disk": (7393, 704, 11),
    "KRaft/old_log_campaigns": (5241, 576, 12),
    "KRaft/candidate_misses_record": (1393, 160, 8),
    "KRaft/two_voters": (20_036, 2250, 19),
    "KRaft/silent_leader": (42_785, 3168, 14),
    "KRaft/lost_vote": (2681, 268, 9),
    "KRaft/snapshot": (21_137, 1792, 14),
    "KRaft/two_candidates": (15_276, 1763, 20),
    "KRaft/lost_record": (53_017, 4032, 15),
    "KRaftReconfig": (5043, 2133, 18),
    "KRaftReconfig/converted_voters": (18_745, 6429, 20),
    "KRaftReconfig/crashes": (37_407, 4545, 22),
    "KRaftReconfig/late_news": (18_418, 4860, 17),
    "KRaftReconfig/lost_disk": (12_245, 3446, 15),
    "KRaftReconfig/recovered_quorum": (977, 582, 15),
    "KRaftReconfig/removed_voter": (13_173, 4189, 16),
    "KRaftReconfig/snapshots": (60_269, 13_945, 20),
    "KRaftSnapshot": (21_219, 2545, 21),
    "KRaftSnapshot/power_cuts": (3846, 347, 17),
    "KRaftSnapshot/recovered_quorum": (2001, 496, 17),
    "KRaftSnapshot/two_leaders": (13_000, 2553, 20),
    "PartitionReplication": (43_456, 4399, 17),
    "PartitionReplication/damaged_follower": (9586, 1109, 18),
    "PartitionReplication/eligible_replica": (29_149, 3110, 19),
    "PartitionReplication/kill": (11_645, 1585, 20),
    "PartitionReplication/fetch_after_recopy": (33_750, 3610, 22),
    "PartitionReplication/fetch_after_restart": (110_496, 10_390, 23),
    "PartitionReplication/fetch_in_later_epoch": (13_099, 1695, 20),
    "PartitionReplication/one_machine_fails_again": (109_427, 13_328, 25),
    "PartitionReplication/repair_of_damaged_follower": (127_843, 8249, 27),
    "PartitionReplication/repair_of_damaged_leader": (190_985, 11_912, 29),
    "PartitionReplication/repair_of_lost_disk": (410_784, 24_738, 25),
    "PartitionReplication/repair_of_lost_leader_disk": (218_164, 14_527, 27),
    "PartitionReplication/operator": (55_619, 5882, 16),
    "PartitionReplication/resigning_leader": (12_624, 1516, 20),
    "PartitionReplication/damage_like_torn_tail": (3082, 433, 17),
    "PartitionReplication/durability_sync": (3352, 535, 13),
    "PartitionReplication/three_replicas": (15_161, 1105, 18),
    "PartitionReplication/tiered_log": (4074, 538, 17),
    "PartitionReplication/unclean_election": (54_437, 6274, 20),
    "PartitionReplication/replaced_disk": (3523, 467, 17),
    "ReplicationRefinement": (14_722, 1778, 20),
    "ReplicationRefinement/fetch_after_recopy": (35_814, 3882, 22),
    "ReplicationRefinement/repair_of_damaged_leader": (273_797, 17_391, 29),
    "ReplicationRefinement/replaced_disk": (109_870, 11_265, 23),
    "ReplicationRefinement/replaced_disk_of_three": (43_599, 3785, 22),
    "ReplicationRefinement/crash": (11_555, 1808, 18),
    "ReplicationRefinement/eligible_replica": (29_372, 3580, 21),
    "ReplicationRefinement/conflicting_records": (10_237, 1242, 18),
    "ReplicationRefinement/three_replicas": (8109, 585, 15),
    "RestoredReplica": (10_023, 2137, 17),
    "RestoredReplica/both_others_absent": (10_124, 1620, 15),
    "RestoredReplica/diverged_replica": (3983, 830, 12),
    "RestoredReplica/one_replica_absent": (8681, 1584, 15),
    "RestoredVoter": (4510, 429, 11),
}
"""States generated, distinct states, depth.  specs/README.md says which of them TLC has confirmed."""

GUARDS = [
    ("Controller", "Go", "\\A r \\in Live(Draft) : seen[r] >= HandOver(b)", "Controller/clean_stop", "NobodyIsMissed"),
    (
        "Elr",
        "Depose",
        "Successors(ctl, Replicas, Replicas \\ fenced) # {}",
        "Elr/sole_leader_stays",
        "UncleanIsLastResort",
    ),
    ("Elr", "AlterIsr", "isr \\intersect fenced = {}", "Elr/three_replicas", "FencedNotInIsr"),
    (
        "Elr",
        "AlterIsr",
        "\\A f \\in isr \\ ctl.isr : f \\notin mute /\\ has[l] \\subseteq pos[l][f]",
        "Elr/three_replicas",
        "CandidateCompleteness",
    ),
    ("Elr", "GiveUp", "r \\in up /\\ r \\in rot", "Elr/three_replicas", "MinIsrRecoveryQuorum"),
    ("Elr", "Copy", "Leads(l) /\\ ctl.leader = l /\\ seen[l].epoch = ctl.epoch", "Elr", "CandidateCompleteness"),
    ("Elr", "Commit", "x \\in (IF Sync THEN safe[l] ELSE has[l])", "Elr/power_cuts", "CandidateCompleteness"),
    (
        "Elr",
        "Commit",
        "\\A f \\in seen[l].isr \\ {l} : x \\in pos[l][f]",
        "Elr/three_replicas",
        "CandidateCompleteness",
    ),
    ("Elr", "ConfirmSync", "r \\in up", "Elr/durability_becomes_sync", "CandidateCompleteness"),
    ("Elr", "Mend", "r \\notin ctl.isr", "Elr/damaged_disk", "CandidateCompleteness"),
    ("Elr", "Mend", 'r \\notin ctl.elr \\/ Bug = "stale"', "Elr/damaged_disk", "CandidateCompleteness"),
    (
        "KRaft",
        "Timeout",
        'role[v] \\in {"unattached", "follower", "candidate"}',
        "KRaft/two_candidates",
        "AllowedTransitions",
    ),
    (
        "KRaft",
        "GiveUp",
        'role[v] \\in {"follower", "prospective", "candidate"}',
        "KRaft/old_log_campaigns",
        "AllowedTransitions",
    ),
    ("KRaft", "Campaign", 'role[v] = "prospective"', "KRaft/full_disk", "AllowedTransitions"),
    (
        "KRaft",
        "Campaign",
        "\\A u \\in yes : u = v \\/ WouldVote(u, v)",
        "KRaft/candidate_misses_record",
        "NoDisruption",
    ),
    ("KRaft", "Campaign", "Majority(yes)", "KRaft/candidate_misses_record", "NoDisruption"),
    ("KRaft", "Learn", "vote[u].epoch > vote[v].epoch", "KRaft/old_log_campaigns", "AllowedTransitions"),
    (
        "KRaft",
        "Grant",
        "\\/ vote[c].epoch > vote[v].epoch "
        "\\/ vote[c].epoch = vote[v].epoch /\\ vote[v].voted = None /\\ vote[v].leader = None ",
        "KRaft/two_candidates",
        "VotePersistedBeforeReply",
    ),
    ("KRaft", "Grant", "NotBehind(c, v)", "KRaft/candidate_misses_record", "LeaderCompleteness"),
    ("KRaft", "ReceiveVote", "m.to = v", "KRaft/two_candidates", "ElectionSafety"),
    ("KRaft", "BecomeLeader", "Majority(polled[v])", "KRaft/candidate_misses_record", "LeaderCompleteness"),
    ("KRaft", "Attend", "l \\notin {None, v}", "KRaft/candidate_misses_record", "ValidRoles"),
    (
        "KRaft",
        "Attend",
        "\\/ vote[u].epoch > vote[v].epoch "
        '\\/ vote[u].epoch = vote[v].epoch /\\ role[v] # "follower" /\\ vote[v].leader \\in {None, l} ',
        "KRaft/candidate_misses_record",
        "EpochMonotone",
    ),
    ("KRaft", "Resign", 'role[v] = "leader"', "KRaft/old_log_campaigns", "ValidRoles"),
    ("KRaft", "Propose", 'role[l] = "leader"', "KRaft/two_voters", "LogMatching"),
    ("KRaft", "Undo", "n >= disk[v]", "KRaft/full_disk", "HwMajority"),
    ("KRaft", "Undo", "n >= hw[v]", "KRaft/full_disk", "StateMachineSafety"),
    ("KRaft", "Undo", "Unread(v, Max2(n, start[v]))", "KRaft/two_voters", "LogMatching"),
    ("KRaft", "Fetch", "Agrees(f, l)", "KRaft/two_voters", "HwMajority"),
    ("KRaft", "Answer", "Follows(f, l)", "KRaft/candidate_misses_record", "LeaderAppendOnly"),
    ("KRaft", "Answer", "k = 0 \\/ Agrees(f, l)", "KRaft/two_voters", "LogMatching"),
    ("KRaft", "HearHw", "Agrees(f, l)", "KRaft/old_log_follows", "StateMachineSafety"),
    ("KRaft", "Diverge", "Follows(f, l)", "KRaft/candidate_misses_record", "HwMajority"),
    ("KRaft", "LoadSnapshot", "n <= Len(committed)", "KRaft/snapshot", "StateMachineSafety"),
    ("KRaft", "AdvanceHw", "h > hw[l]", "KRaft/two_voters", "HwMonotone"),
    ("KRaft", "AdvanceHw", "Majority({v \\in Voters : End(l, v) >= h})", "KRaft/two_voters", "HwMajority"),
    ("KRaft", "Wipe", "LogIsSpare(v)", "KRaft/lost_record", "HwMajority"),
    ("KRaft", "Wipe", "VoteIsSpare(v)", "KRaft/lost_vote", "ElectionSafety"),
    ("KRaft", "Shorten", "LogIsSpare(v)", "KRaft/lost_record", "HwMajority"),
    ("KRaftReconfig", "Vote", "c \\in polled[c]", "KRaftReconfig", "OnlyVotersLead"),
    (
        "KRaftReconfig",
        "Vote",
        "epoch[v] < epoch[c] \\/ (epoch[v] = epoch[c] /\\ voted[v] = None)",
        "KRaftReconfig",
        "ElectionSafety",
    ),
    ("KRaftReconfig", "Vote", "NotBehind(c, v)", "KRaftReconfig", "LeaderCompleteness"),
    ("KRaftReconfig", "Elect", "Majority(yes, log[c])", "KRaftReconfig", "OnlyVotersLead"),
    ("KRaftReconfig", "Commit", "h > high[l]", "KRaftReconfig/crashes", "LeaderCompleteness"),
    ("KRaftReconfig", "Follow", "epoch[f] <= epoch[l]", "KRaftReconfig", "ElectionSafety"),
    (
        "KRaftSnapshot",
        "Elect",
        "2 * Cardinality(yes \\intersect voters) > Cardinality(voters)",
        "KRaftSnapshot/power_cuts",
        "LogMatching",
    ),
    ("KRaftSnapshot", "Write", "l \\in leads", "KRaftSnapshot/two_leaders", "LogMatching"),
    ("KRaftSnapshot", "Fetch", 'Answer(f, l) = "records"', "KRaftSnapshot/two_leaders", "StateMachineSafety"),
    ("KRaftSnapshot", "Clean", "to <= End(image[r])", "KRaftSnapshot/two_leaders", "SnapshotAtLogStart"),
    ("PartitionReplication", "LearnLeader", 'phase[r] = "up"', "PartitionReplication/kill", "LogMatching"),
    ("PartitionReplication", "LearnLeader", "seen[r] # ctl", "PartitionReplication", "QuorumSuperset"),
    (
        "PartitionReplication",
        "Settle",
        "l \\in Leaders([Partition EXCEPT !.leader = preferred], isr, Replicas, lost, Replicas \\ out)",
        "PartitionReplication/eligible_replica",
        "UncleanHasCause",
    ),
    ("PartitionReplication", "AlterPartition", "Acceptable(ask)", "PartitionReplication", "FencedNotInMultiIsr"),
    ("PartitionReplication", "AdvanceHw", "h > hw[l]", "PartitionReplication", "HwMonotonePerLeader"),
    ("PartitionReplication", "Flush", "n <= Len(log[r])", "PartitionReplication/durability_sync", "DiskWithinLog"),
    ("PartitionReplication", "Recopy", "~MayJoin(r)", "PartitionReplication/damaged_follower", "CandidateCompleteness"),
    (
        "PartitionReplication",
        "Recopy",
        "(r \\in ctl.isr \\union reserve.elr) => count.unclean",
        "PartitionReplication/damaged_follower",
        "LogMatching",
    ),
    ("PartitionReplication", "GiveUp", "~Leads(r)", "PartitionReplication/durability_sync", "LeaderAppendOnly"),
    ("PartitionReplication", "GiveUp", "n >= disk[r]", "PartitionReplication/durability_sync", "DiskWithinLog"),
    (
        "PartitionReplication",
        "Crash",
        "n >= disk[r] \\/ (~Sync /\\ AreTolerated(count.lossy \\union {r}))",
        "PartitionReplication/durability_sync",
        "CandidateCompleteness",
    ),
]
"""Module, action, guard; the configuration and the invariant that its deletion breaks."""

FIRST_GUARDS = 8
"""The number of `GUARDS` that are deleted here.  `long/models/test_cluster_modules.py` deletes the others."""


def spec_of(config, module=None):
    return Spec(module or parse_file(module_of(config)), (HOME,), read_config(HOME / f"{config}.cfg"))


UNFINISHED = {"PartitionReplication/fetch_not_fenced", "PartitionReplication/large", "ReplicationRefinement/large"}
"""A test visits only the first states of these configurations.  `specs/README.md` has a command that goes on."""

MODULES = sorted({module_of(name).stem for name in COUNTS})
PLANTED = [
    config
    for config in configs_of(*MODULES)
    if read_config(HOME / f"{config}.cfg").expect is not None and config not in UNFINISHED
]
DISTINCT_STATES = {config: distinct for config, (_, distinct, _) in COUNTS.items()} | {
    "KRaft/old_epoch_committed_alone": 6286,
    "KRaftReconfig/change_before_first_commit": 4941,
    "KRaftReconfig/two_changes_at_once": 6627,
    "PartitionReplication/requested_epoch_echoed": 2565,
    "PartitionReplication/join_before_epoch_start": 8535,
    "PartitionReplication/watermark_before_truncation": 4289,
    "PartitionReplication/old_process_fetch_counted": 10_498,
    "PartitionReplication/lossy_replica_leads": 3694,
    "PartitionReplication/overtaken_fetch_counted": 3510,
    "PartitionReplication/repair_counts_overtaken_fetch": 8216,
    "PartitionReplication/repair_ends_before_epoch_start": 11_486,
    "PartitionReplication/repair_of_new_disk_ends_early": 14_543,
    "PartitionReplication/repair_trusts_lost_disk": 22_745,
    "ReplicationRefinement/overtaken_fetch_counted": 2884,
}
"""How many states each search visits. Of the planted bugs, only those that take seconds to find are listed."""


@pytest.mark.parametrize("config", short_searches(COUNTS, DISTINCT_STATES))
def test_a_configuration_of_the_cluster_holds_in_every_state(config):
    result = bfs.check(spec_of(config), None)

    assert result.found is None, result.found
    assert result.complete
    assert (result.generated, result.distinct, result.depth) == COUNTS[config]


@pytest.mark.parametrize("config", short_searches(PLANTED, DISTINCT_STATES))
def test_a_planted_bug_is_found(config):
    spec = spec_of(config)
    result = bfs.check(spec, None)

    assert result.found is not None
    assert result.found.what == spec.config.expect


def test_every_configuration_of_the_cluster_is_checked_or_named_as_long():
    assert set(configs_of(*MODULES)) == set(COUNTS) | set(PLANTED) | UNFINISHED


@pytest.mark.parametrize("config", sorted(UNFINISHED))
def test_an_unfinished_configuration_holds_in_its_first_states(config):
    result = bfs.check(spec_of(config), 10)

    assert result.found is None
    assert result.distinct > 10


def test_replication_has_a_configuration_in_the_shape_of_production():
    constants = read_config(HOME / "PartitionReplication/large.cfg").constants

    assert (len(constants["Replicas"]), constants["MinIsr"], constants["MaxRecords"]) == (3, 2, 2)
    assert constants["MaxCrashes"] > 0
    assert constants["Acts"] >= {"isr", "lag"}


REPAIRS = {
    "repair_of_damaged_follower": ("EmptiedRejoins", "repair_counts_overtaken_fetch"),
    "repair_of_damaged_leader": ("EmptiedRejoins", "repair_ends_before_epoch_start"),
    "repair_of_lost_disk": ("BlankRejoins", "repair_trusts_lost_disk"),
    "repair_of_lost_leader_disk": ("BlankRejoins", "repair_of_new_disk_ends_early"),
}
"""The configurations of PartitionReplication in the setting of the promise. For each: the witness that its repair ends,
and the configuration that plants a bug in it."""


@pytest.mark.parametrize("name", REPAIRS)
def test_a_repair_in_the_setting_of_the_promise_ends_and_finds_a_bug_within_the_same_bounds(name):
    witness, planted_name = REPAIRS[name]
    config = read_config(HOME / f"PartitionReplication/{name}.cfg")
    planted = read_config(HOME / f"PartitionReplication/{planted_name}.cfg")

    assert f"PartitionReplication/{name}" in COUNTS
    assert (len(config.constants["Replicas"]), config.constants["MinIsr"]) == (3, 2)
    assert witness in config.witnesses
    assert planted.expect == "CandidateCompleteness"
    assert evolve(planted, constants=planted.constants | {"Bug": "none"}, expect=None) == config


@pytest.mark.parametrize("records", [1, 2])
def test_the_later_initial_states_of_the_large_configuration_are_reachable(records):
    spec = spec_of("PartitionReplication/large")
    leader = spec.evaluate("First")
    labels = [("Produce", (leader, number + 1)) for number in range(records)]
    for follower in spec.config.constants["Replicas"] - {leader}:
        labels += [("Answer", (follower, leader, 0, 0, records)), ("Flush", (follower, records))]
        labels += [("Fetch", (follower, leader))]
    labels += [("Flush", (leader, records)), ("AdvanceHw", (leader, 1)), ("Tell", (leader, 1))]

    assert spec.run_labels(spec.initial()[0], labels) == [spec.initial()[records]]


@pytest.mark.parametrize(("module", "action", "text", "config", "breaks"), GUARDS[:FIRST_GUARDS])
def test_without_this_guard_of_the_cluster_something_breaks(module, action, text, config, breaks):
    parsed = parse_file(HOME / f"{module}.tla")
    guard = next(
        each_guard
        for each_guard in mutate.guards(spec_of(config, parsed))
        if (each_guard.operator.definition.name, each_guard.text) == (action, text)
    )
    result = bfs.check(spec_of(config, mutate.deleted(parsed, guard)), None)

    assert result.found is not None
    assert result.found.what == breaks


def test_a_hand_over_loses_records_without_any_of_its_guards():
    parsed = parse_file(HOME / "HandOver.tla")
    guards = [guard for guard in mutate.guards(spec_of("HandOver", parsed)) if not guard.defensive]
    found = [
        (guard.text, bfs.check(spec_of("HandOver", mutate.deleted(parsed, guard)), None).found) for guard in guards
    ]

    assert len(guards) == 13
    assert [text for text, violation in found if violation is None or violation.what != "NoSilentLoss"] == []


def test_a_guard_of_kraft_is_needed_or_says_why_it_is_there():
    found = [guard for guard in mutate.guards(spec_of("KRaft")) if not guard.defensive]
    bugs = {read_config(HOME / f"{config}.cfg").constants["Bug"] for config in PLANTED if config.startswith("KRaft/")}
    planted = {guard.text for guard in found if bugs.intersection(mutate.PLANTED.findall(guard.text))}
    listed = {(action, text) for module, action, text, _, _ in GUARDS if module == "KRaft"}

    assert {(guard.operator.definition.name, guard.text) for guard in found if guard.text not in planted} == listed


@pytest.mark.parametrize(("sync", "leaders"), [(True, {1}), (False, {1, 2})])
def test_another_replica_may_lead_in_place_of_the_last_leader_only_without_sync(sync, leaders):
    spec = Spec.load(HOME / "Elr.tla", constants={"Sync": sync, "None": 0})
    partition = {"leader": 0, "isr": set(), "elr": set(), "last": {1}}

    assert spec.evaluate("Leaders", args=(partition, set(), {1, 2}, set(), {1, 2})) == leaders
