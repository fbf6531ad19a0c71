"""The modules of a cluster: small configurations are checked exhaustively, and each planted bug is found.

A configuration `<Module>_<row>.cfg` that begins with `\\* expect: Name` plants the bug of that row of the table of
known bugs, and the checker must find Name violated.
"""

from pathlib import Path

import pytest

from odradek import specs
from odradek.specs.checker import bfs, mutate
from odradek.specs.checker.config import read_config
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.parse import parse_file
from tests.specs.searches import short_searches

HOME = Path(specs.__path__[0])

COUNTS = {
    "Controller": (11_194, 1839, 11),
    "Controller_compare": (1207, 240, 7),
    "Controller_damage": (43_182, 5553, 7),
    "Controller_depose": (158, 74, 7),
    "Controller_ease": (1705, 314, 9),
    "Controller_failover": (6755, 1063, 11),
    "Controller_force": (519, 161, 7),
    "Controller_leave": (925, 255, 13),
    "Controller_reassign": (5667, 917, 7),
    "Controller_recover": (951, 150, 9),
    "Controller_replace": (17_459, 2046, 9),
    "Controller_return": (22_323, 3082, 12),
    "Controller_shrink": (2358, 341, 5),
    "Controller_withdraw": (25_827, 2388, 7),
    "Elr": (38_577, 3726, 21),
    "Elr_depose_alone": (348, 51, 8),
    "Elr_compare": (2859, 340, 12),
    "Elr_depose": (6488, 557, 12),
    "Elr_force": (3054, 386, 12),
    "Elr_full": (556, 62, 9),
    "Elr_kill": (14_668, 2091, 13),
    "Elr_reconcile": (887, 109, 8),
    "Elr_replace": (38_147, 4315, 18),
    "Elr_rot": (10_971, 1350, 20),
    "Elr_short": (15_870, 1619, 15),
    "Elr_sync": (2467, 459, 15),
    "Elr_three": (5195, 626, 12),
    "HandOver": (7358, 1173, 16),
    "KRaft": (70_850, 6257, 29),
    "KRaft_again": (98_870, 9664, 27),
    "KRaft_back": (16_721, 1568, 15),
    "KRaft_crash": (5496, 860, 19),
    "KRaft_full": (7393, 704, 11),
    "KRaft_long": (5241, 576, 12),
    "KRaft_missed": (1393, 160, 8),
    "KRaft_pair": (20_036, 2250, 19),
    "KRaft_quiet": (42_785, 3168, 14),
    "KRaft_revote": (2681, 268, 9),
    "KRaft_snapshot": (21_137, 1792, 14),
    "KRaft_two": (15_276, 1763, 20),
    "KRaft_wipe": (53_017, 4032, 15),
    "KRaftReconfig": (5043, 2133, 18),
    "KRaftReconfig_convert": (18_745, 6429, 20),
    "KRaftReconfig_crash": (37_407, 4545, 22),
    "KRaftReconfig_hear": (18_418, 4860, 17),
    "KRaftReconfig_lose": (12_245, 3446, 15),
    "KRaftReconfig_recover": (977, 582, 15),
    "KRaftReconfig_remove": (13_173, 4189, 16),
    "KRaftReconfig_snapshot": (60_269, 13_945, 20),
    "KRaftSnapshot": (21_219, 2545, 21),
    "KRaftSnapshot_power": (3846, 347, 17),
    "KRaftSnapshot_recover": (2001, 496, 17),
    "KRaftSnapshot_twice": (13_000, 2553, 20),
    "PartitionReplication": (43_456, 4399, 17),
    "PartitionReplication_damage": (9586, 1109, 18),
    "PartitionReplication_elr": (29_149, 3110, 19),
    "PartitionReplication_kill": (11_385, 1585, 20),
    "PartitionReplication_late": (107_844, 10_390, 23),
    "PartitionReplication_late2": (13_099, 1695, 20),
    "PartitionReplication_operator": (55_619, 5882, 16),
    "PartitionReplication_resign": (8562, 1017, 19),
    "PartitionReplication_shorten": (3082, 433, 17),
    "PartitionReplication_sync": (3352, 535, 13),
    "PartitionReplication_three": (15_161, 1105, 18),
    "PartitionReplication_tier": (3814, 538, 17),
    "PartitionReplication_unclean": (54_437, 6274, 20),
    "PartitionReplication_wipe": (3294, 467, 17),
    "ReplicationRefinement": (9980, 1192, 19),
    "ReplicationRefinement_crash": (11_555, 1808, 18),
    "ReplicationRefinement_elr": (29_372, 3580, 21),
    "ReplicationRefinement_records": (10_234, 1242, 18),
    "ReplicationRefinement_three": (8109, 585, 15),
    "RestoredReplica": (10_023, 2137, 17),
    "RestoredReplica_alone": (10_124, 1620, 15),
    "RestoredReplica_diverged": (3983, 830, 12),
    "RestoredReplica_one": (8681, 1584, 15),
    "RestoredVoter": (4510, 429, 11),
}
"""States generated, distinct states, depth.  specs/README.md says which of them TLC has confirmed."""

GUARDS = [
    ("Controller", "Go", "\\A r \\in Live(Draft) : seen[r] >= HandOver(b)", "Controller_leave", "NobodyIsMissed"),
    (
        "Elr",
        "Depose",
        "Successors(ctl, Replicas, Replicas \\ fenced) # {}",
        "Elr_depose_alone",
        "CandidateCompleteness",
    ),
    ("Elr", "AlterIsr", "isr \\intersect fenced = {}", "Elr_three", "FencedNotInIsr"),
    (
        "Elr",
        "AlterIsr",
        "\\A f \\in isr \\ ctl.isr : f \\notin mute /\\ has[l] \\subseteq pos[l][f]",
        "Elr_three",
        "CandidateCompleteness",
    ),
    ("Elr", "GiveUp", "r \\in up /\\ r \\in rot", "Elr_three", "MinIsrRecoveryQuorum"),
    ("Elr", "Copy", "Leads(l) /\\ ctl.leader = l /\\ seen[l].epoch = ctl.epoch", "Elr", "CandidateCompleteness"),
    ("Elr", "Commit", "x \\in (IF Sync THEN safe[l] ELSE has[l])", "Elr_sync", "CandidateCompleteness"),
    ("Elr", "Commit", "\\A f \\in seen[l].isr \\ {l} : x \\in pos[l][f]", "Elr_three", "CandidateCompleteness"),
    ("Elr", "Mend", "r \\notin ctl.isr", "Elr_rot", "CandidateCompleteness"),
    ("Elr", "Mend", 'r \\notin ctl.elr \\/ Bug = "stale"', "Elr_rot", "CandidateCompleteness"),
    ("KRaft", "Timeout", 'role[v] \\in {"unattached", "follower", "candidate"}', "KRaft_two", "AllowedTransitions"),
    ("KRaft", "GiveUp", 'role[v] \\in {"follower", "prospective", "candidate"}', "KRaft_long", "AllowedTransitions"),
    ("KRaft", "Campaign", 'role[v] = "prospective"', "KRaft_full", "AllowedTransitions"),
    ("KRaft", "Campaign", "\\A u \\in yes : u = v \\/ WouldVote(u, v)", "KRaft_missed", "NoDisruption"),
    ("KRaft", "Campaign", "Majority(yes)", "KRaft_missed", "NoDisruption"),
    ("KRaft", "Learn", "vote[u].epoch > vote[v].epoch", "KRaft_long", "AllowedTransitions"),
    (
        "KRaft",
        "Grant",
        "\\/ vote[c].epoch > vote[v].epoch "
        "\\/ vote[c].epoch = vote[v].epoch /\\ vote[v].voted = None /\\ vote[v].leader = None ",
        "KRaft_two",
        "VotePersistedBeforeReply",
    ),
    ("KRaft", "Grant", "NotBehind(c, v)", "KRaft_missed", "LeaderCompleteness"),
    ("KRaft", "ReceiveVote", "m.to = v", "KRaft_two", "ElectionSafety"),
    ("KRaft", "BecomeLeader", "Majority(polled[v])", "KRaft_missed", "LeaderCompleteness"),
    ("KRaft", "Attend", "l \\notin {None, v}", "KRaft_missed", "ValidRoles"),
    (
        "KRaft",
        "Attend",
        "\\/ vote[u].epoch > vote[v].epoch "
        '\\/ vote[u].epoch = vote[v].epoch /\\ role[v] # "follower" /\\ vote[v].leader \\in {None, l} ',
        "KRaft_missed",
        "EpochMonotone",
    ),
    ("KRaft", "Resign", 'role[v] = "leader"', "KRaft_long", "ValidRoles"),
    ("KRaft", "Propose", 'role[l] = "leader"', "KRaft_pair", "LogMatching"),
    ("KRaft", "Undo", "n >= disk[v]", "KRaft_full", "HwMajority"),
    ("KRaft", "Undo", "n >= hw[v]", "KRaft_full", "StateMachineSafety"),
    ("KRaft", "Undo", "Unread(v, Max2(n, start[v]))", "KRaft_pair", "LogMatching"),
    ("KRaft", "Fetch", "Agrees(f, l)", "KRaft_pair", "HwMajority"),
    ("KRaft", "Answer", "Follows(f, l)", "KRaft_missed", "LeaderAppendOnly"),
    ("KRaft", "Answer", "k = 0 \\/ Agrees(f, l)", "KRaft_pair", "LogMatching"),
    ("KRaft", "HearHw", "Agrees(f, l)", "KRaft_back", "StateMachineSafety"),
    ("KRaft", "Diverge", "Follows(f, l)", "KRaft_missed", "HwMajority"),
    ("KRaft", "LoadSnapshot", "n <= Len(committed)", "KRaft_snapshot", "StateMachineSafety"),
    ("KRaft", "AdvanceHw", "h > hw[l]", "KRaft_pair", "HwMonotone"),
    ("KRaft", "AdvanceHw", "Majority({v \\in Voters : End(l, v) >= h})", "KRaft_pair", "HwMajority"),
    ("KRaft", "Wipe", "LogIsSpare(v)", "KRaft_wipe", "HwMajority"),
    ("KRaft", "Wipe", "VoteIsSpare(v)", "KRaft_revote", "ElectionSafety"),
    ("KRaft", "Shorten", "LogIsSpare(v)", "KRaft_wipe", "HwMajority"),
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
    ("KRaftReconfig", "Commit", "h > high[l]", "KRaftReconfig_crash", "LeaderCompleteness"),
    ("KRaftReconfig", "Follow", "epoch[f] <= epoch[l]", "KRaftReconfig", "ElectionSafety"),
    (
        "KRaftSnapshot",
        "Elect",
        "2 * Cardinality(yes \\intersect voters) > Cardinality(voters)",
        "KRaftSnapshot_power",
        "LogMatching",
    ),
    ("KRaftSnapshot", "Write", "l \\in leads", "KRaftSnapshot_twice", "LogMatching"),
    ("KRaftSnapshot", "Fetch", 'Answer(f, l) = "records"', "KRaftSnapshot_twice", "StateMachineSafety"),
    ("KRaftSnapshot", "Clean", "to <= End(image[r])", "KRaftSnapshot_twice", "SnapshotAtLogStart"),
    ("PartitionReplication", "LearnLeader", 'phase[r] = "up"', "PartitionReplication_kill", "LogMatching"),
    ("PartitionReplication", "LearnLeader", "seen[r] # ctl", "PartitionReplication", "QuorumSuperset"),
    (
        "PartitionReplication",
        "Settle",
        "l \\in Leaders([Partition EXCEPT !.leader = preferred], isr, Replicas, lost, Replicas \\ out)",
        "PartitionReplication_elr",
        "UncleanHasCause",
    ),
    ("PartitionReplication", "AlterPartition", "Acceptable(ask)", "PartitionReplication", "FencedNotInMultiIsr"),
    ("PartitionReplication", "AdvanceHw", "h > hw[l]", "PartitionReplication", "HwMonotonePerLeader"),
    ("PartitionReplication", "Flush", "n <= Len(log[r])", "PartitionReplication_sync", "DiskWithinLog"),
    ("PartitionReplication", "Recopy", "~MayJoin(r)", "PartitionReplication_damage", "CandidateCompleteness"),
    (
        "PartitionReplication",
        "Recopy",
        "(r \\in ctl.isr \\union reserve.elr) => count.unclean",
        "PartitionReplication_damage",
        "LogMatching",
    ),
    ("PartitionReplication", "GiveUp", "~Leads(r)", "PartitionReplication_sync", "LeaderAppendOnly"),
    ("PartitionReplication", "GiveUp", "n >= disk[r]", "PartitionReplication_sync", "DiskWithinLog"),
    (
        "PartitionReplication",
        "Crash",
        "n >= disk[r] \\/ (~Sync /\\ count.losses < MinIsr - 1)",
        "PartitionReplication_sync",
        "CandidateCompleteness",
    ),
]
"""Module, action, guard; the configuration and the invariant that its deletion breaks."""

FIRST_GUARDS = 8
"""The number of `GUARDS` that are deleted here.  `long/models/test_cluster_modules.py` deletes the others."""


def spec_of(config, module=None):
    path = HOME / f"{config.partition('_')[0]}.tla"
    return Spec(module or parse_file(path), (HOME,), read_config(HOME / f"{config}.cfg"))


UNFINISHED = {"PartitionReplication_R3", "PartitionReplication_large", "ReplicationRefinement_large"}
"""A test visits only the first states of these configurations.  `specs/README.md` has a command that goes on."""

MODULES = sorted({name.partition("_")[0] for name in COUNTS})
PLANTED = sorted(
    path.stem
    for module in MODULES
    for path in HOME.glob(f"{module}_*.cfg")
    if read_config(path).expect is not None and path.stem not in UNFINISHED
)
DISTINCT_STATES = {config: distinct for config, (_, distinct, _) in COUNTS.items()} | {
    "KRaft_Q2": 6286,
    "KRaftReconfig_Q9": 4941,
    "KRaftReconfig_Q10": 6627,
    "PartitionReplication_R2": 2565,
    "PartitionReplication_R4": 8535,
    "PartitionReplication_R8": 4289,
    "PartitionReplication_R15L": 10_498,
    "PartitionReplication_R16": 3694,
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
    found = {path.stem for path in HOME.glob("*.cfg") if path.stem.partition("_")[0] in MODULES}

    assert found == set(COUNTS) | set(PLANTED) | UNFINISHED


@pytest.mark.parametrize("config", sorted(UNFINISHED))
def test_an_unfinished_configuration_holds_in_its_first_states(config):
    result = bfs.check(spec_of(config), 10)

    assert result.found is None
    assert result.distinct > 10


def test_replication_has_a_configuration_in_the_shape_of_production():
    constants = read_config(HOME / "PartitionReplication_large.cfg").constants

    assert (len(constants["Replicas"]), constants["MinIsr"], constants["MaxRecords"]) == (3, 2, 2)
    assert constants["MaxCrashes"] > 0
    assert constants["Acts"] >= {"isr", "lag"}


@pytest.mark.parametrize("records", [1, 2])
def test_the_later_initial_states_of_the_large_configuration_are_reachable(records):
    spec = spec_of("PartitionReplication_large")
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
        one
        for one in mutate.guards(spec_of(config, parsed))
        if (one.operator.definition.name, one.text) == (action, text)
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

    assert len(guards) == 11
    assert [text for text, violation in found if violation is None or violation.what != "NoSilentLoss"] == []


def test_a_guard_of_kraft_is_needed_or_says_why_it_is_there():
    found = [one for one in mutate.guards(spec_of("KRaft")) if not one.defensive]
    planted = {one.text for one in found for row in mutate.PLANTED.findall(one.text) if f"KRaft_{row}" in PLANTED}
    listed = {(action, text) for module, action, text, _, _ in GUARDS if module == "KRaft"}

    assert {(one.operator.definition.name, one.text) for one in found if one.text not in planted} == listed


@pytest.mark.parametrize(("sync", "leaders"), [(True, {1}), (False, {1, 2})])
def test_another_replica_may_lead_in_place_of_the_last_leader_only_without_sync(sync, leaders):
    spec = Spec.load(HOME / "Elr.tla", constants={"Sync": sync, "None": 0})
    partition = {"leader": 0, "isr": set(), "elr": set(), "last": {1}}

    assert spec.evaluate("Leaders", args=(partition, set(), {1, 2}, set(), {1, 2})) == leaders
