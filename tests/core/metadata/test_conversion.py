"""`kraft.version=1` converts fixed voters into a dynamic quorum while it runs."""

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.limits import Limits
from odradek.core.raft.voters import NO_DIRECTORY, ReplicaKey
from odradek.core.wire.features import FeatureUpdateKey, UpdateFeaturesRequest
from odradek.core.wire.quorum import RemoveRaftVoterRequest
from tests.support.exchanges import creation
from tests.support.lab_cluster import CONTROLLERS, LabCluster

NODES = (1, 2, 3)
SAFE_DOWNGRADE = 2


def started(**options):
    cluster = LabCluster(**options)
    assert cluster.run(20_000, lambda: cluster.ready)
    cluster.run(1_000)
    return cluster


def raft(cluster, node):
    return cluster.labs[node].node.broker.metadata.raft


def followers(cluster):
    return [node for node in NODES if node != cluster.controller]


def upgrade(to=1, validate_only=False, **more):
    update = FeatureUpdateKey(feature="kraft.version", max_version_level=to, **more)
    return UpdateFeaturesRequest(feature_updates=(update,), validate_only=validate_only)


def removal(node, directory):
    return RemoveRaftVoterRequest(cluster_id=None, voter_id=node, voter_directory_id=directory)


def versions(cluster):
    return {raft(cluster, node).history.kraft_version for node in cluster.labs}


def test_converted_voters_have_their_directories_and_addresses_and_can_be_removed():
    cluster = started()
    leader, (asked, removed) = cluster.controller, followers(cluster)
    fixed = raft(cluster, leader).voters

    assert cluster.request(asked, upgrade()).error_code == 0

    assert versions(cluster) == {1}
    assert raft(cluster, asked).voters.voters == tuple(
        voter._replace(key=ReplicaKey(voter.key.id, cluster.directory_id(voter.key.id))) for voter in fixed.voters
    )
    assert cluster.request(asked, removal(removed, cluster.directory_id(removed))).error_code == 0
    assert (cluster.controller, raft(cluster, leader).voters.ids) == (leader, tuple(sorted((leader, asked))))


@pytest.mark.parametrize("snapshot_bytes", [500, 1 << 20])
@pytest.mark.parametrize("keeps_setting", [False, True])
def test_the_conversion_survives_a_restart_of_all_nodes(keeps_setting, snapshot_bytes):
    cluster = started(limits=Limits(metadata_snapshot_bytes=snapshot_bytes))
    assert cluster.request(1, upgrade()).error_code == 0
    assert cluster.request(1, creation("before")).topics[0].error_code == 0
    converted = raft(cluster, 1).voters
    if not keeps_setting:
        cluster.dynamic = True
        cluster.more["controller.quorum.bootstrap.servers"] = ",".join(f"127.0.0.1:{CONTROLLERS + n}" for n in NODES)

    for node in NODES:
        cluster.kill(node)
    for node in NODES:
        cluster.up(node)

    assert cluster.run(60_000, lambda: cluster.ready)
    assert {raft(cluster, node).voters for node in NODES} == {converted}
    assert cluster.request(1, creation("before")).topics[0].error_code == ErrorCode.TOPIC_ALREADY_EXISTS


def test_a_second_conversion_and_a_dry_run_write_nothing():
    cluster = started()
    log = raft(cluster, cluster.controller).log
    end = log.end

    assert (cluster.request(1, upgrade(validate_only=True)).error_code, log.end) == (0, end)
    assert cluster.request(1, upgrade()).error_code == 0
    assert (cluster.request(1, upgrade()).error_code, log.end) == (0, end + 2)


def test_the_response_waits_for_the_commit_and_an_uncommitted_conversion_is_undone():
    cluster = started()
    leader = cluster.controller
    cluster.cut = {pair for other in followers(cluster) for pair in ((leader, other), (other, leader))}

    assert cluster.request(leader, upgrade(), among_nodes=True).error_code == ErrorCode.NOT_CONTROLLER
    assert raft(cluster, leader).history.kraft_version == 1
    assert cluster.run(20_000, lambda: cluster.controller)
    cluster.cut = set()

    assert cluster.run(20_000, lambda: versions(cluster) == {0})


@pytest.mark.parametrize("validate_only", [False, True])
def test_the_conversion_names_a_voter_that_is_down(validate_only):
    cluster = started()
    running, down = followers(cluster)
    cluster.kill(down)
    cluster.run(3_000)

    response = cluster.request(running, upgrade(validate_only=validate_only))

    assert (response.error_code, versions(cluster)) == (ErrorCode.INVALID_UPDATE_VERSION, {0})
    assert f"voter {down}" in response.error_message


def test_only_an_upgrade_from_0_to_1_is_possible():
    cluster = started()
    for request in (upgrade(2), upgrade(-1), upgrade(1, upgrade_type=SAFE_DOWNGRADE)):
        assert cluster.request(1, request).error_code == ErrorCode.INVALID_UPDATE_VERSION
    assert versions(cluster) == {0}

    assert cluster.request(1, upgrade()).error_code == 0
    assert cluster.request(1, upgrade(0, upgrade_type=SAFE_DOWNGRADE)).error_code == ErrorCode.INVALID_UPDATE_VERSION


def test_a_disk_that_is_replaced_before_the_conversion_votes_and_one_after_it_does_not():
    cluster = started()
    before, after = followers(cluster)
    directories = {node: cluster.directory_id(node) for node in NODES}
    cluster.directory_id = directories.get

    def replace_disk(node):
        cluster.kill(node)
        cluster.files[node] = {}
        directories[node] = b"the next disk %2d" % node
        cluster.up(node)
        assert cluster.run(60_000, lambda: cluster.ready)
        cluster.run(3_000)

    replace_disk(before)
    assert cluster.request(before, upgrade()).error_code == 0
    replace_disk(after)

    assert (raft(cluster, before).is_voter, raft(cluster, after).is_voter) == (True, False)


def test_the_removal_of_a_fixed_voter_names_the_conversion():
    cluster = started()

    response = cluster.request(1, removal(3, NO_DIRECTORY))

    assert response.error_code == ErrorCode.UNSUPPORTED_VERSION
    assert "kraft.version=1" in response.error_message
