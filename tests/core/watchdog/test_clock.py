"""No single clock deletes data."""

import pytest

from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.errors import ErrorCode
from odradek.core.records.build import Record, build
from odradek.core.watchdog.clock import COMPARISON_MS
from odradek.core.wire.producers import InitProducerIdRequest
from tests.support import lab as lab_module
from tests.support.bad_machines import YEAR_MS, BadMachines, state_of
from tests.support.exchanges import (
    batch,
    commit,
    committed,
    committing,
    coordinating,
    create,
    find,
    offset_fetching,
    produce,
    production,
    read_all,
)
from tests.support.lab import Lab

OFTEN = {"log.retention.check.interval.ms": "500", "offsets.retention.check.interval.ms": "500"}
APPEND_TIME = {"message.timestamp.type": "LogAppendTime"}


def starts(cluster, topic):
    """Return the log start offset of each replica."""
    replicas = [replica for lab in cluster.labs.values() for replica in lab.node.broker.replicas.by_log.values()]
    return [replica.log.start for replica in replicas if replica.name == topic]


@pytest.mark.parametrize("error_ms", [YEAR_MS, -YEAR_MS])
@pytest.mark.parametrize("bad", [1, 2, 3])
def test_a_clock_that_jumps_costs_no_record_and_no_offset(bad, error_ms):
    cluster = BadMachines(offsets_topic_num_partitions="1", **OFTEN)
    cluster.create("t", [1, 2, 3], **APPEND_TIME)
    coordinator = cluster.request(1, coordinating("group", 3), 3).node_id
    cluster.run(500)

    cluster.labs[bad].wall += error_ms
    assert cluster.write("t")
    cluster.request(coordinator, committing("group", "t", 1), 8)
    cluster.run(5000)
    assert cluster.faults(1, 2, 3) == {(bad, "wrong-clock")}
    cluster.heal()
    cluster.run(5000)

    assert starts(cluster, "t") == [0, 0, 0]
    offsets = cluster.request(cluster.partition(OFFSETS_TOPIC).leader, offset_fetching("group", "t", 0), 9)
    assert offsets.groups[0].topics[0].partitions[0].committed_offset == 1


@pytest.mark.parametrize(("machines", "follows"), [((1, 2, 3, 1, 2, 3), False), ((1, 2, 3, 4, 5, 6), True)])
def test_two_peers_outvote_a_clock_only_if_they_run_on_different_machines(machines, follows):
    settings = {node: {"broker.machine": str(machine)} for node, machine in enumerate(machines, 1)}
    cluster = BadMachines(len(machines), roles=dict.fromkeys((4, 5, 6), "broker"), own=settings)
    for node in (1, 4):  # The other peers of node 2 are the nodes 3 and 6.
        cluster.kill(node)
    cluster.run(5000)

    for node in (3, 6):
        cluster.labs[node].wall -= YEAR_MS
    cluster.run(5000)

    assert ((2, "wrong-clock") in cluster.faults(2)) == follows


def test_a_clock_that_is_wrong_from_the_start_deletes_only_by_size(monkeypatch):
    cluster = BadMachines(**OFTEN)
    cluster.create("aged", [1])
    cluster.create("sized", [1], **{"retention.bytes": "0"})
    assert cluster.write("aged")
    for node in (1, 3):
        cluster.kill(node)

    with monkeypatch.context() as patch:
        patch.setattr(lab_module, "START_WALL_MS", lab_module.START_WALL_MS + YEAR_MS)
        cluster.up(1)
    cluster.run(20_000)
    assert cluster.faults(1, 2) == {(1, "wrong-clock")}
    cluster.up(3)
    assert cluster.write("sized")
    cluster.run(5000)

    assert (starts(cluster, "aged"), starts(cluster, "sized")) == ([0], [1])


def jumped_cluster(wait_ms, by_ms=YEAR_MS, nodes=(1, 2, 3)):
    """Return a cluster that has a record in the topic t, after the clocks of these nodes have jumped."""
    cluster = BadMachines(**OFTEN, **{"clock.jump.wait.ms": str(wait_ms)})
    cluster.create("t", [1, 2, 3])
    assert cluster.write("t")
    for node in nodes:
        cluster.labs[node].wall += by_ms
    return cluster


@pytest.mark.parametrize("wait_ms", [0, 20_000])
def test_when_all_clocks_jump_the_nodes_warn_and_delete_only_after_the_wait(wait_ms):
    cluster = jumped_cluster(wait_ms)
    if wait_ms:
        cluster.run(wait_ms - 100)
        assert starts(cluster, "t") == [0, 0, 0]
        assert cluster.faults(1, 2, 3) == {(node, "clock-jump") for node in (1, 2, 3)}

    cluster.run(4000)

    assert starts(cluster, "t") == [1, 1, 1]
    assert not cluster.faults(1, 2, 3)
    assert cluster.partition("t").partition_epoch == 0


@pytest.mark.parametrize("nodes", [(1, 2, 3), (1, 2), (2, 3)])
def test_a_jump_of_the_majority_that_is_corrected_in_time_costs_no_record(nodes):
    cluster = jumped_cluster(10_000, nodes=nodes)
    cluster.run(9000)
    for node in nodes:
        cluster.labs[node].wall -= YEAR_MS

    cluster.run(20_000)

    assert starts(cluster, "t") == [0, 0, 0]


def test_a_node_that_starts_during_the_wait_waits_with_its_peers(monkeypatch):
    cluster = BadMachines(**OFTEN, **{"clock.jump.wait.ms": "30000"})
    cluster.create("t", [1])
    assert cluster.write("t")
    cluster.kill(1)
    for node in (2, 3):
        cluster.labs[node].wall += YEAR_MS
    cluster.run(3000)
    monkeypatch.setattr(lab_module, "START_WALL_MS", lab_module.START_WALL_MS + YEAR_MS)

    cluster.up(1)
    cluster.run(20_000)
    assert (cluster.partition("t").leader, starts(cluster, "t")) == (1, [0])

    cluster.run(10_000)
    assert starts(cluster, "t") == [1]


def test_an_unsteady_clock_does_not_stop_the_retention_of_other_nodes():
    cluster = BadMachines(**OFTEN)
    cluster.create("t", [1, 2], **{"retention.ms": "8000"}, **APPEND_TIME)
    assert cluster.write("t")
    cluster.labs[3].wall += YEAR_MS
    cluster.run(1000)
    cluster.labs[3].wall -= YEAR_MS

    cluster.run(12_000)

    assert starts(cluster, "t") == [1, 1]
    assert not cluster.faults(1, 2, 3)


@pytest.mark.parametrize(("steps", "start"), [(1, 1), (2, 0)])
def test_small_steps_of_a_clock_add_up_to_a_jump(steps, start):
    lab = Lab(config=OFTEN).boot()
    client = lab.connect()
    create(client, "t", **{"retention.ms": str(steps * 200_000)})
    produce(client, "t", batch(b"x", ts=lab.wall))

    for _ in range(steps):
        lab.wall += 240_000
        lab.sleep(40_000)

    assert lab.node.broker.leader_of("t", 0).log.start == start


def test_a_single_node_whose_clock_jumps_warns_and_deletes_only_after_the_wait():
    settings = {
        "clock.jump.wait.ms": "60000",
        "offsets.retention.minutes": "10080",
        "transactional.id.expiration.ms": "30000",
        "log.cleaner.backoff.ms": "1000",
    }
    lab = Lab(config=OFTEN | settings | {"offsets.topic.num.partitions": "1"}).boot(cleans=True)
    client = lab.connect()
    create(client, "t")
    create(client, "table", **{"cleanup.policy": "compact", "max.compaction.lag.ms": "1000"})
    produce(client, "t", batch(b"x", ts=lab.wall))
    produce(client, "table", batch(None, ts=lab.wall))
    produce(client, "table", batch(b"y", key=b"other", ts=lab.wall))
    find(client, "group")
    commit(client, "group", "t", 1)
    client.request(coordinating("id", 3, kind=1), 3)
    client.request(InitProducerIdRequest(transactional_id="id", transaction_timeout_ms=1000), 4)
    lab.sleep(5000)

    def kept():
        return [
            lab.node.broker.leader_of("t", 0).log.start == 0,
            None in read_all(client, "table"),
            committed(client, "group", "t").committed_offset == 1,
            not lab.noted("transactional id expired"),
        ]

    lab.wall += YEAR_MS
    lab.sleep(59_000)
    assert all(kept())
    (warning,) = state_of(client).observations
    assert "jumped 365 days ahead, and deletes nothing by age for 60 s" in warning.detail

    lab.sleep(15_000)
    assert kept() == [False] * 4
    assert not state_of(client).observations


NIGHT_MS = 8 * 3_600_000


def send_record(client, timestamp):
    client.send(production("t", bytes(build([Record(0, timestamp, None, b"x")])), timeout_ms=30_000), 12)


def result_of(cluster, client, within_ms=1000):
    assert cluster.run(within_ms, client.responses_waiting)
    return client.take().responses[0].partition_responses[0]


@pytest.mark.parametrize("settings", [{}, APPEND_TIME])
def test_a_cluster_that_wakes_up_stores_the_first_records_in_order_and_with_the_new_time(settings):
    cluster = BadMachines()
    cluster.create("t", [1, 2, 3], **settings)
    client = cluster.client(1)
    for _ in range(5):  # The connection reaches the fast path.
        send_record(client, cluster.labs[1].wall)
        result_of(cluster, client)

    for lab in cluster.labs.values():
        lab.wall += NIGHT_MS
    morning = cluster.labs[1].wall
    for _ in range(3):
        send_record(client, morning)

    results = [result_of(cluster, client) for _ in range(3)]
    assert [(result.error_code, result.base_offset) for result in results] == [(0, 5), (0, 6), (0, 7)]
    assert not settings or results[0].log_append_time_ms >= morning


def test_a_record_from_the_future_is_rejected_although_the_leaders_clock_has_jumped_there():
    cluster = BadMachines()
    cluster.create("t", [1])
    client = cluster.client(1)

    cluster.labs[1].wall += NIGHT_MS
    send_record(client, cluster.labs[1].wall)

    assert result_of(cluster, client).error_code == ErrorCode.INVALID_TIMESTAMP


def test_requests_wait_only_briefly_for_peers_that_do_not_report_their_time():
    cluster = BadMachines()
    cluster.create("t", [1])
    client = cluster.client(1)
    cluster.kill(2)
    cluster.kill(3)

    cluster.labs[1].wall += NIGHT_MS
    send_record(client, cluster.labs[1].wall - NIGHT_MS)

    assert not cluster.run(COMPARISON_MS - 500, client.responses_waiting)
    assert cluster.run(1000, client.responses_waiting)
