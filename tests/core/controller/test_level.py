"""The level of `odradek.version`: what every node of a cluster can read."""

import pytest

from odradek.core.controller.state import level
from odradek.core.controller.state.image import Image
from odradek.core.controller.state.records import FeatureLevelRecord
from odradek.core.errors import ErrorCode, Refused
from odradek.core.limits import Limits
from odradek.core.metadata.metadata_log import LEVEL_RAISED
from odradek.core.metadata.snapshots import encode, file_of
from odradek.core.raft.ports import SnapshotId
from odradek.core.raft.voters import Endpoint, ReplicaKey, Voter, voter_set
from odradek.core.types import NodeId
from odradek.core.wire.features import FeatureUpdateKey, UpdateFeaturesRequest, UpdateFeaturesResponse
from tests.support.lab_cluster import CONTROLLERS, LabCluster


def raised(cluster: LabCluster, by: int) -> ErrorCode:
    """What comes of `odradek cluster upgrade`, asked of one node."""
    key = FeatureUpdateKey(feature=level.FEATURE, max_version_level=level.NEWEST)
    answer = cluster.request(by, UpdateFeaturesRequest(feature_updates=(key,)))
    assert isinstance(answer, UpdateFeaturesResponse)
    return ErrorCode(answer.error_code)


def levels(cluster: LabCluster) -> set[int]:
    """The level as the nodes know it."""
    return {level.current(lab.node.broker.metadata.image) for lab in cluster.labs.values()}


def restart(cluster: LabCluster, node: int) -> None:
    cluster.stop(node)
    assert cluster.run(60_000, lambda: cluster.labs[node].halted is not None)
    cluster.kill(node)
    assert cluster.run(30_000, lambda: cluster.controller)
    lab = cluster.up(node)
    assert cluster.run(30_000, lambda: lab.noted("ready")), lab.halted


def test_something_new_waits_for_the_level_that_has_it() -> None:
    image = Image("a-cluster")
    image.apply(FeatureLevelRecord(name=level.FEATURE, feature_level=level.OLDEST))
    assert not level.reached(image, level.NEWEST)
    with pytest.raises(Refused, match=f"a new thing needs level {level.NEWEST} of odradek"):
        level.require(image, level.NEWEST, "a new thing")

    image.apply(FeatureLevelRecord(name=level.FEATURE, feature_level=level.NEWEST))

    assert level.reached(image, level.NEWEST)
    level.require(image, level.NEWEST, "a new thing")


def test_a_new_cluster_has_the_newest_level() -> None:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    assert levels(cluster) == {level.NEWEST}


def test_a_cluster_gets_a_level_when_its_last_node_supports_it_and_not_before() -> None:
    cluster = LabCluster(3, older=(1, 2, 3))
    assert cluster.run(10_000, lambda: cluster.ready)
    for node in (3, 2, 1):
        assert raised(cluster, by=node) is ErrorCode.INVALID_UPDATE_VERSION
        cluster.older.remove(node)
        restart(cluster, node)
    assert levels(cluster) == {level.OLDEST}

    assert raised(cluster, by=1) is ErrorCode.NONE

    assert cluster.run(5_000, lambda: levels(cluster) == {level.NEWEST})


def test_a_cluster_can_go_back_to_the_older_release_until_its_level_is_raised() -> None:
    cluster = LabCluster(3, older=(1, 2, 3))
    assert cluster.run(10_000, lambda: cluster.ready)
    cluster.older.clear()
    for node in (1, 2, 3):
        restart(cluster, node)
    cluster.older.update((1, 2, 3))
    for node in (1, 2, 3):
        restart(cluster, node)
    assert levels(cluster) == {level.OLDEST}


@pytest.mark.parametrize("role", ["broker", "controller"])
def test_a_node_of_an_older_release_cannot_join_a_cluster_that_has_a_newer_level(role: str) -> None:
    cluster = LabCluster(4, roles={4: role})
    assert cluster.run(10_000, lambda: cluster.ready)
    cluster.kill(4)
    cluster.older.add(4)
    lab = cluster.up(4)
    assert cluster.run(10_000, lambda: lab.halted is not None)
    assert lab.halted.startswith(f"the controller refuses this {role} (UNSUPPORTED_VERSION): ")
    assert "install their release" in lab.halted


def test_a_node_does_not_start_on_metadata_of_a_newer_level(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = LabCluster(1)
    assert cluster.run(10_000, lambda: cluster.ready)
    cluster.kill(1)
    monkeypatch.setattr(level, "NEWEST", level.NEWEST - 1)
    lab = cluster.up(1)
    assert f"level {level.NEWEST + 1} of odradek.version, and this release supports up to {level.NEWEST}: start" in str(
        lab.halted
    )


@pytest.mark.parametrize("role", ["broker,controller", "controller"])
def test_a_level_waits_for_a_voter_that_never_registered_and_is_logged_once(role: str) -> None:
    cluster = LabCluster(3, roles={3: role}, older=(1, 2, 3))
    cluster.kill(3)
    assert cluster.run(30_000, lambda: cluster.ready)
    cluster.older.clear()
    for node in (1, 2):
        cluster.kill(node)
        cluster.up(node)
    assert cluster.run(60_000, lambda: cluster.ready)

    key = FeatureUpdateKey(feature=level.FEATURE, max_version_level=level.NEWEST)
    response = cluster.request(1, UpdateFeaturesRequest(feature_updates=(key,)))
    assert response.error_code == ErrorCode.INVALID_UPDATE_VERSION
    assert "Voter 3 is not registered, so its release is unknown: start it" in response.error_message
    assert not any(lab.noted(LEVEL_RAISED) for lab in cluster.labs.values())

    cluster.up(3)
    assert cluster.run(30_000, lambda: cluster.ready)
    cluster.run(2_000)
    assert raised(cluster, by=1) is ErrorCode.NONE
    (note,) = [note for lab in cluster.labs.values() for note in lab.notes if note.text == LEVEL_RAISED]
    assert dict(note.fields) == {
        "level": "warning",
        "feature": level.FEATURE,
        "before": level.OLDEST,
        "after": level.NEWEST,
    }


def start_on_formatted_disk(cluster: LabCluster, node: int) -> None:
    """Replace a node's disk by one as `odradek format --initial-controllers` leaves it, with all nodes as voters."""
    voters = [
        Voter(
            ReplicaKey(NodeId(voter), b"directory of %3d" % voter),
            (Endpoint("CONTROLLER", "127.0.0.1", CONTROLLERS + voter),),
        )
        for voter in cluster.roles
    ]
    beginning = SnapshotId(0, 0)
    cluster.kill(node)
    cluster.files[node] = {file_of(beginning): bytearray(encode(beginning, voter_set(*voters), 1, ()))}
    cluster.up(node)


def test_formatted_controllers_have_the_newest_level_before_a_broker_registers() -> None:
    cluster = LabCluster(3, roles=dict.fromkeys((1, 2, 3), "controller"), dynamic=True)
    for node in (1, 2, 3):
        start_on_formatted_disk(cluster, node)

    assert cluster.run(30_000, lambda: levels(cluster) == {level.NEWEST})
    assert not any(lab.noted(LEVEL_RAISED) for lab in cluster.labs.values())


def test_a_voter_that_is_formatted_again_leads_with_the_levels_of_its_cluster() -> None:
    cluster = LabCluster(3, dynamic=True, limits=Limits(level_max=level.OLDEST))
    for node in (1, 2, 3):
        start_on_formatted_disk(cluster, node)
    assert cluster.run(30_000, lambda: cluster.ready)
    before = dict(cluster.labs[1].node.broker.metadata.image.features)

    cluster.limits = None
    for node in (1, 2, 3):
        start_on_formatted_disk(cluster, node)
        assert cluster.run(60_000, lambda: cluster.ready and cluster.controller)

    assert levels(cluster) == {level.OLDEST}
    assert all(lab.node.broker.metadata.image.features == before for lab in cluster.labs.values())
