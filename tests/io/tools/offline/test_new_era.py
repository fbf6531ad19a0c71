"""`log fork` makes disks a cluster of their own, and a new era elects by the logs that its brokers have."""

from copy import deepcopy

import pytest

from odradek.core.config.node import parse_voters
from odradek.core.config.values import parse_broker
from odradek.core.controller.partitions.leaders import UNCLEAN
from odradek.core.controller.state.era import Era
from odradek.core.controller.state.image import NO_LEADER, Image
from odradek.core.errors import Unusable
from odradek.core.metadata import snapshots
from odradek.core.offline.fork import Fork
from odradek.core.offline.quorum import QuorumRecovery
from odradek.core.raft.election_store import ELECTION_FILE
from odradek.core.raft.ports import SnapshotId
from odradek.core.raft.voters import VoterSet
from odradek.core.wire.placement import ElectLeadersRequest
from odradek.core.wire.topics import CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest
from odradek.io.main import main
from tests.support.copies import CopyingCluster
from tests.support.exchanges import batch, production
from tests.support.lab_cluster import BOTH
from tests.support.lab_cluster import settings as node_settings

STAGING = (4, 5, 6)


def fork(cluster, machine, root, era_id=b"c" * 16, voters=()):
    return cluster.offline(machine, root / str(machine), lambda survey, config: Fork(survey, era_id, config, voters))


def copies_of_three_moments(root, **settings):
    """Return a cluster with forked copies. Only the last one has the topic "later", and all three records."""
    cluster = CopyingCluster(**settings)
    for node, machine in enumerate(STAGING, 1):
        if node == 3:
            cluster.create("later")
        cluster.write()
        cluster.copy(node, machine, STAGING)
        fork(cluster, machine, root)
    return cluster


@pytest.mark.parametrize(("dynamic", "durability"), [(False, "replicated"), (True, "sync")])
def test_a_copy_has_the_newest_metadata_and_records_of_its_disks(tmp_path, dynamic, durability):
    cluster = copies_of_three_moments(tmp_path, dynamic=dynamic, durability=durability)
    for _ in ("the first start", "a restart"):
        for machine in STAGING:
            cluster.up(machine)
            cluster.run(3_000)
        assert cluster.run(30_000, lambda: cluster.is_in_sync(*STAGING))
        cluster.write()
        assert [cluster.log_end(machine) for machine in STAGING] == [3, 3, 3]
        assert "later" in cluster.image(4).topics
        assert not cluster.observed(1, 2, 3)
        for machine in STAGING:
            cluster.kill(machine)


def test_a_copy_begins_without_an_absent_disk_which_joins_later(tmp_path):
    cluster = copies_of_three_moments(tmp_path)
    cluster.up(4)
    cluster.up(5)
    assert cluster.run(40_000, lambda: cluster.is_in_sync(4, 5))
    cluster.up(6)
    assert cluster.run(30_000, lambda: cluster.is_in_sync(*STAGING))
    assert cluster.image(6) == cluster.image(4)
    assert cluster.log_end(6) == 2


def test_one_disk_of_three_becomes_a_single_node(tmp_path):
    cluster = CopyingCluster(dynamic=True)
    cluster.write()
    cluster.copy(1, 4, (4,))
    fork(cluster, 4, tmp_path)
    cluster.up(4)
    assert cluster.run(20_000, lambda: cluster.is_in_sync(4))
    assert cluster.log_end(4) == 1
    cluster.kill(4)
    with pytest.raises(Unusable, match="has already run with the id"):
        fork(cluster, 4, tmp_path / "again")


def test_a_disk_with_a_wrong_id_is_refused_until_that_is_corrected(tmp_path):
    cluster = copies_of_three_moments(tmp_path)
    fork(cluster, 4, tmp_path / "wrong", b"x" * 16)
    wrong, *_ = [cluster.up(machine) for machine in STAGING]
    assert cluster.run(40_000, lambda: cluster.is_in_sync(5, 6))
    assert "another history" in wrong.halted
    cluster.kill(4)
    fork(cluster, 4, tmp_path / "right")
    cluster.up(4)
    assert cluster.run(30_000, lambda: cluster.is_in_sync(*STAGING))


@pytest.mark.parametrize("servers", [(5, 4, 6), (4, 5)])
def test_bootstrap_servers_that_do_not_show_the_voters_need_an_option(tmp_path, servers):
    cluster = CopyingCluster(dynamic=True)
    cluster.copy(1, 4, servers)
    with pytest.raises(Unusable, match="--voters"):
        fork(cluster, 4, tmp_path)
    rows = fork(cluster, 4, tmp_path, voters=parse_voters("--voters", ["2@b:1", "1@a:1"]))
    assert rows[-1]["voters"] == "1@a:1,2@b:1"


def test_two_recoveries_of_one_quorum_do_not_merge(tmp_path):
    cluster = CopyingCluster(dynamic=True)
    for node in (1, 2, 3):
        cluster.kill(node)
    for node in (1, 2):
        cluster.offline(node, tmp_path / str(node), QuorumRecovery)
    for node in (1, 2, 3):
        cluster.up(node)
    assert cluster.run(30_000, lambda: cluster.ready)
    joined, other = (1, 2) if cluster.image(3).era == cluster.image(1).era else (2, 1)
    cluster.kill(joined)
    assert cluster.run(20_000, lambda: (3, "other-history") in cluster.observed(other))
    assert cluster.image(3).era.id != cluster.image(other).era.id
    assert cluster.labs[3].halted is None


def test_a_recovery_elects_the_newest_log_although_its_broker_starts_last(tmp_path):
    cluster = CopyingCluster()
    cluster.write()
    cluster.kill(1)
    cluster.run(15_000)
    cluster.write()
    cluster.kill(2)
    cluster.kill(3)
    [metadata] = cluster.offline(1, tmp_path, QuorumRecovery)
    assert metadata["age_seconds"] >= 0
    cluster.up(1)
    cluster.run(7_000)
    assert cluster.partition(1).leader == NO_LEADER
    cluster.up(2)
    assert cluster.run(30_000, lambda: cluster.is_in_sync(1, 2))
    assert cluster.log_end(1) == 2


def test_conflicting_logs_hold_their_partition_until_an_unclean_election(tmp_path):
    cluster = CopyingCluster(count=5, roles={4: "broker", 5: "broker"}, min_insync_replicas="1")
    assignment = CreatableReplicaAssignment(partition_index=0, broker_ids=(4, 5))
    topic = CreatableTopic(name="u", num_partitions=-1, replication_factor=-1, assignments=(assignment,))
    cluster.request(1, CreateTopicsRequest(topics=(topic,), timeout_ms=5_000))
    cluster.excuses.allow_unclean_elections()
    election = ElectLeadersRequest(election_type=UNCLEAN, topic_partitions=None)
    old_metadata = deepcopy(cluster.files[1])
    for broker in (4, 5):
        cluster.kill(broker)
    for broker in (4, 5):  # Each commits a record of its own at offset 0.
        cluster.up(broker)
        cluster.run(10_000)
        cluster.request(1, election)
        cluster.request(broker, production("u", batch(b"record")), 9)
        cluster.run(10_000)
        cluster.kill(broker)
    for voter in (1, 2, 3):
        cluster.kill(voter)
    cluster.files[1] = old_metadata
    cluster.offline(1, tmp_path, QuorumRecovery)
    for node in (1, 4, 5):
        cluster.up(node)

    cluster.run(20_000)
    assert cluster.ready
    assert cluster.image(1).topics["u"].partitions[0].leader == NO_LEADER
    cluster.request(1, election)
    assert cluster.image(1).topics["u"].partitions[0].leader == 5


def test_a_recovery_by_an_earlier_release_has_a_number_but_writes_no_record():
    stored = snapshots.encode(SnapshotId(2_000_000_040, 200_003), VoterSet(), 1, ())
    image = Image("cluster")
    for record in snapshots.decode(stored)[1].records:
        image.apply(record)
    assert image.era == Era(number=2)
    assert list(image.records()) == []


@pytest.mark.parametrize("options", [["--id", "staging"], ["--id", "A" * 22], ["--id", "Q" * 22, "--voters", "a:1"]])
def test_the_command_names_a_wrong_option(tmp_path, capsys, options):
    assert main(["log", "fork", str(tmp_path), *options]) == 2
    assert options[-2] in capsys.readouterr().err


ONE_VOTER = parse_voters("--voters", ["1@127.0.0.1:9191"])


@pytest.mark.parametrize(
    ("config", "voters", "complaint"),
    [
        (None, (), "one of several"),
        ({"node.id": "2"}, (), "belongs to node 1"),
        (node_settings(1, {1: BOTH}, dynamic=False), ONE_VOTER, "leave out --voters"),
        ({"node.id": "1"}, ONE_VOTER, "controller.listener.names"),
        (node_settings(1, {1: "broker"}, dynamic=True), ONE_VOTER, "is no controller"),
    ],
)
def test_a_fork_refuses_settings_that_do_not_fit_the_disk_or_the_voters(tmp_path, config, voters, complaint):
    parsed = None if config is None else parse_broker(config)
    with pytest.raises(Unusable, match=complaint):
        CopyingCluster().offline(1, tmp_path, lambda survey, _: Fork(survey, b"c" * 16, parsed, voters))


@pytest.mark.parametrize(
    ("files", "complaint"),
    [({}, "has no metadata"), ({snapshots.file_of(SnapshotId(5, 1)): b"damaged"}, "cannot be read")],
)
def test_a_disk_without_readable_metadata_is_not_forked(tmp_path, files, complaint):
    cluster = CopyingCluster()
    cluster.files[1] = files
    (tmp_path / "1").mkdir()
    with pytest.raises(Unusable, match=complaint):
        fork(cluster, 1, tmp_path)


def test_a_damaged_vote_file_stops_a_recovery_before_any_change_until_it_is_removed(tmp_path):
    cluster = CopyingCluster(dynamic=True)
    cluster.write()
    for node in (1, 2, 3):
        cluster.kill(node)
    files = cluster.files[1]
    files[ELECTION_FILE][5] ^= 1

    with pytest.raises(Unusable, match="remove it from"):
        cluster.offline(1, tmp_path / "refused", QuorumRecovery)

    assert {name: (tmp_path / "refused" / name).read_bytes() for name in files} == files
    del files[ELECTION_FILE]
    cluster.offline(1, tmp_path / "again", QuorumRecovery)
    cluster.up(1)
    assert cluster.run(30_000, lambda: cluster.is_in_sync(1))
    assert cluster.log_end(1) == 1
