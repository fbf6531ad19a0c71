"""Nodes of different histories never merge, and a second process never displaces a live node."""

from random import Random

import pytest

from odradek.core.cluster.introduction import AdmissionResult, Introduction, read_introduction
from odradek.core.cluster.links import versions_request
from odradek.core.controller.state.era import LINEAGE_MAX, Era, Origin, era_record, have_one_history
from odradek.core.limits import Limits
from odradek.core.metadata.admission import RESTART_PROBE_MS
from odradek.core.metadata.first_election import FOUNDING_WAITS
from odradek.core.wire.structs import encode_struct
from tests.support.copies import CopyingCluster
from tests.support.exchanges import creation
from tests.support.lab_cluster import CONTROLLERS, LabCluster

FOUNDED = Era(0, b"f" * 16, Origin.FOUNDING)
OTHER = Era(0, b"o" * 16, Origin.FOUNDING)


def recovered(parent, letter=b"r"):
    return parent.child(letter * 16, Origin.RECOVERY, (1, 1))


def copied(parent):
    return parent.child(b"c" * 16, Origin.COPY, (1, 1))


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        (FOUNDED, recovered(recovered(FOUNDED), b"s"), True),
        (copied(FOUNDED), recovered(copied(FOUNDED)), True),
        (Era(), Era(0, b"u" * 16), True),
        (Era(), recovered(Era(2)), True),
        (FOUNDED, OTHER, False),
        (FOUNDED, Era(), False),
        (OTHER, recovered(FOUNDED), False),
        (recovered(FOUNDED), recovered(FOUNDED, b"s"), False),
        (Era(1), recovered(Era()), False),
        (FOUNDED, recovered(copied(FOUNDED)), False),
        (Era(), copied(Era()), False),
        (copied(FOUNDED), copied(OTHER), False),
    ],
)
def test_only_recoveries_continue_a_history(first, second, expected):
    assert have_one_history(first, second) == have_one_history(second, first) == expected


def test_an_ancestor_beyond_the_bounded_lineage_is_a_stranger():
    era = FOUNDED
    for _ in range(LINEAGE_MAX + 1):
        era = recovered(era)
    assert len(era.lineage) == LINEAGE_MAX
    assert not have_one_history(FOUNDED, era)


def test_damaged_introductions_are_read_or_ignored():
    rng = Random(1)
    introduction = Introduction(cluster_id="c", addresses=("host:1",), era=era_record(copied(FOUNDED)))
    data = encode_struct(introduction, 0)
    assert read_introduction(data) == introduction
    for position in range(len(data)):
        assert read_introduction(data[:position]) is None
        changed = data[:position] + rng.randbytes(1) + data[position + 1 :]
        assert isinstance(read_introduction(changed), Introduction | None)


@pytest.mark.parametrize("dynamic", [False, True])
@pytest.mark.parametrize("keeps_advertised_address", [False, True])
def test_a_clone_of_any_node_stops_and_is_reported(dynamic, keeps_advertised_address):
    cluster = CopyingCluster(dynamic, count=4, roles={4: "broker"})
    brokers = dict(cluster.image(1).brokers)
    for node in (1, 2, 3, 4):
        cluster.copy(node, 5)
        if keeps_advertised_address:
            cluster.configs[5]["advertised.listeners"] = cluster.config(node)["listeners"]
        clone = cluster.up(5)
        cluster.run(8_000, lambda clone=clone: clone.halted)
        assert f"node {node} already runs in another process" in clone.halted
        assert (node, "second-process") in cluster.observed(1, 2, 3, 4)
        cluster.kill(5)
    cluster.write()
    assert cluster.image(1).brokers == brokers


IMPATIENT = Limits(dial_ms_max=RESTART_PROBE_MS // 2)
"""With these limits, a node waits less long for its admission than a probe usually may take."""


class FirewalledCluster(CopyingCluster):
    """The attempts of the node `firewalled` to connect get no response. Other nodes can still connect to it."""

    firewalled = None

    def _connect(self, node, lab, dial):
        if node != self.firewalled:
            super()._connect(node, lab, dial)


@pytest.mark.parametrize("limits", [Limits(), IMPATIENT], ids=["default", "impatient"])
def test_a_controller_that_cannot_connect_admits_a_voter_with_another_address(limits):
    cluster = FirewalledCluster(dynamic=True, limits=limits)
    cluster.firewalled = cluster.controller
    cluster.kill(2)
    cluster.copy(2, 5, (1, 5, 3))

    moved = cluster.up(5)

    assert cluster.run(30_000, lambda: moved.noted("ready"))


def test_an_impatient_clone_is_refused():
    cluster = CopyingCluster(limits=IMPATIENT)
    cluster.copy(2, 5)

    clone = cluster.up(5)

    assert cluster.run(8_000, lambda: clone.halted)
    assert "node 2 already runs in another process" in clone.halted


def test_one_voter_moves_to_a_new_address():
    cluster = CopyingCluster(dynamic=True)
    cluster.kill(2)
    cluster.copy(2, 5, (1, 5, 3))
    cluster.up(5)
    raft = cluster.labs[1].node.broker.metadata.raft
    assert cluster.run(20_000, lambda: raft.voters.endpoints_of(2)[0].port == CONTROLLERS + 5)
    assert cluster.run(20_000, lambda: cluster.is_in_sync(1, 5, 3))
    assert not cluster.observed(1, 5, 3)


@pytest.mark.parametrize("dynamic", [False, True])
def test_copies_of_all_disks_stop_and_name_the_command(dynamic):
    cluster = CopyingCluster(dynamic)
    brokers = dict(cluster.image(1).brokers)
    for node in (1, 2, 3):
        cluster.copy(node, node + 3, (4, 5, 6))
    copies = [cluster.up(machine) for machine in (4, 5, 6)]
    cluster.run(5_000, lambda: all(lab.halted for lab in copies))
    assert all("odradek log fork" in lab.halted for lab in copies)
    assert cluster.image(1).brokers == brokers


def test_the_disk_of_a_single_node_is_refused_as_one_of_three_voters():
    single = LabCluster(1)
    assert single.run(5_000, lambda: single.ready)
    single.request(1, creation("t"))
    cluster = LabCluster()
    cluster.kill(1)
    cluster.files[1] = single.files[1]
    assert "has the voters [1], but controller.quorum.voters names [1, 2, 3]" in cluster.up(1).halted


def with_two_new_disks(**settings):
    cluster = CopyingCluster(**settings)
    cluster.write()
    for node in (1, 2, 3):
        cluster.kill(node)
    for node in (1, 2):
        cluster.files[node] = {}
        cluster.up(node)
    cluster.run(12_000, lambda: cluster.ready)
    return cluster


def test_a_second_founding_leaves_the_disk_of_the_first_alone():
    cluster = with_two_new_disks()
    survivor = cluster.up(3)
    assert cluster.run(15_000, lambda: survivor.halted)
    assert "most voters have another history" in survivor.halted
    assert any(b"record" in data for data in cluster.files[3].values())
    assert (3, "other-history") in cluster.observed(1, 2)


def test_empty_voters_can_be_made_to_wait_for_the_one_that_has_the_data():
    cluster = with_two_new_disks(controller_quorum_founding_requires_all_voters="true")
    assert cluster.labs[1].noted(FOUNDING_WAITS)
    assert not cluster.controller
    cluster.up(3)
    assert cluster.run(30_000, lambda: cluster.is_in_sync(1, 2, 3))
    assert [cluster.log_end(node) for node in (1, 2, 3)] == [1, 1, 1]


def test_requests_of_other_histories_stop_no_node():
    cluster = CopyingCluster()
    for node in (1, 2, 3):
        stranger = Introduction(cluster_id="town", node_id=node, has_history=True, era=era_record(recovered(OTHER)))
        response = cluster.request(1, versions_request(encode_struct(stranger, 0)), 4)
        assert read_introduction(response.introduction).verdict == AdmissionResult.OTHER_HISTORY
    cluster.write()
    assert cluster.is_in_sync(1, 2, 3)
