"""A request that waits for others gives its frame back, and the bound on requests slows only clients that add to it."""

from random import Random

import pytest

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.config.memory import POSITION_BYTES
from odradek.core.connections.backlog import MEDIUM_FRAME_BYTES_MAX, Backlog
from odradek.core.errors import ErrorCode
from odradek.core.limits import KIB, Limits
from odradek.core.wire.frames import encode_request, payload
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.membership import SyncGroupRequestAssignment
from odradek.core.wire.registry import APIS
from odradek.sim.clients.scripted import requests
from tests.support.exchanges import (
    batch,
    booted,
    create,
    fetch,
    fetched,
    fetching,
    find,
    join_alone,
    joining,
    produce,
    production,
    values,
)
from tests.support.lab_cluster import LabCluster
from tests.support.secured import grant, revoking, secured
from tests.support.transacting import Transactor, create_assigned, with_remote_leader

BOUND_BYTES = 300 * KIB
LIMITS = Limits(queued_request_bytes=BOUND_BYTES)
LARGE = bytes(100 * KIB)
FILLING = BOUND_BYTES // len(LARGE)
"""The number of requests with `LARGE` that fill the bound."""
LONG_MS = 30_000


def frame_of(key, version, request):
    return bytearray(payload(encode_request(key, version, 1, "lab", request)))


def is_kept(client, key, version, request):
    """Send a request that must wait, and return whether the node still refers to its frame."""
    frame = frame_of(key, version, request)
    client.lab.feed(ev.Received(client.conn, memoryview(frame)))
    assert not client.responses_waiting()
    try:
        frame.clear()
    except BufferError:
        return True
    return False


def admits_large(lab, request, key=ApiKey.PRODUCE, version=9):
    """Whether the driver would give a large frame with this request a buffer."""
    backlog = lab.node.broker.backlog
    return not backlog.is_full(backlog.pool_of_frame(frame_of(key, version, request), len(LARGE)))


def without_followers():
    """Return the last node of three. Writes to "busy" wait for the others, and "own" has no followers."""
    cluster = LabCluster(limits=LIMITS)
    assert cluster.run(20_000, lambda: cluster.ready)
    create_assigned(cluster, {"busy": (1, 2, 3), "own": (1,)})
    cluster.kill(2)
    cluster.kill(3)
    return cluster


def waiting_production(topic="busy"):
    return production(topic, batch(LARGE), timeout_ms=LONG_MS)


def test_a_waiting_produce_gives_its_frame_back_on_both_paths():
    client = without_followers().client(1)

    assert [is_kept(client, ApiKey.PRODUCE, 9, waiting_production()) for _ in range(2)] == [False, False]
    assert client.lab.node.broker.sessions[client.conn].decoded_produces == 1


def test_a_denied_topic_does_not_keep_the_frame_of_a_waiting_produce():
    lab, root, app = secured("denied")
    create(root, "allowed", durability="interval")
    grant(root, "WRITE TOPIC allowed")
    request = waiting_production("allowed")
    request.topic_data += waiting_production("denied").topic_data
    lab.hold = lambda effect: isinstance(effect, ef.Append)

    assert not is_kept(app, ApiKey.PRODUCE, 9, request)


def test_behind_a_slow_sync_batches_are_kept_for_the_journal_only_up_to_the_bound_and_their_files_are_synced():
    lab, admin = booted(limits=LIMITS)
    names = [f"t{number}" for number in range(2 * FILLING)]
    for name in ("first", *names):
        create(admin, name, durability="sync")
        produce(admin, name, batch(b"opens the segment"))
    lab.sleep(1_000)
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    admin.send(waiting_production("first"), 9)
    producers = {name: lab.connect() for name in names}

    kept = [name for name in names if is_kept(producers[name], ApiKey.PRODUCE, 9, waiting_production(name))]
    lab.syncs.clear()
    lab.hold = lambda effect: False
    lab.release()

    assert kept == names[: FILLING - 1]
    assert [name for name in names if lab.node.broker.leader_of(name, 0).log.active.file not in lab.syncs] == kept
    assert all(producer.responses_waiting() for producer in producers.values())


def test_waiting_produces_slow_their_own_producers_and_no_other_client():
    cluster = without_followers()
    lab, innocent = cluster.labs[1], cluster.client(1)
    producers = [cluster.client(1) for _ in range(FILLING + 1)]
    for producer in producers:
        producer.send(waiting_production(), 9)

    for offset in range(3):
        assert produce(innocent, "own", batch(LARGE)).base_offset == offset
        assert values(fetch(innocent, "own", offset)) == [LARGE]
        assert innocent.conn not in lab.paused
    assert admits_large(lab, waiting_production("own"))
    assert producers[-1].conn in lab.paused

    assert cluster.run(LONG_MS + 1_000, producers[-1].responses_waiting)
    assert not lab.paused


def test_a_producer_has_many_requests_in_flight_until_they_fill_the_bound():
    cluster = without_followers()
    producer, paused = cluster.client(1), []
    for _ in range(FILLING):
        producer.send(waiting_production(), 9)
        paused.append(producer.conn in producer.lab.paused)

    assert paused == [False] * (FILLING - 1) + [True]


def test_batches_that_wait_for_their_coordinator_delay_only_large_batches_of_transactions():
    cluster, first = with_remote_leader(v2=True, **{"queued.max.request.bytes": str(BOUND_BYTES)})
    producers = [first] + [Transactor(cluster.client(1), f"x{number}", True, cluster) for number in range(FILLING)]
    assert not any(producer.init() for producer in producers[1:])
    lab, backlog = cluster.labs[2], cluster.labs[2].node.broker.backlog
    request, version = first.producing(b"small")
    assert admits_large(lab, request, version=version)

    for producer in producers:
        cluster.client(2).send(*producer.producing(LARGE))

    assert not admits_large(lab, request, version=version)
    assert not backlog.is_full(backlog.pool_of_frame(frame_of(ApiKey.PRODUCE, version, request), 50_000))
    assert admits_large(lab, waiting_production())
    assert admits_large(lab, joining("g"), ApiKey.JOIN_GROUP, 5)
    assert cluster.run(10_000, lambda: not lab.paused)
    assert admits_large(lab, request, version=version)


def large_fetch(lab):
    """Send a fetch that would wait for long, on a new connection. Its padding is ignored, but counts."""
    client = lab.connect()
    client.pending.append((ApiKey.FETCH, 12, 1))
    client.raw(frame_of(ApiKey.FETCH, 12, fetching("t", (0, 0), wait_ms=LONG_MS)) + LARGE)
    return client


def test_beyond_the_bound_the_connection_of_a_large_fetch_waits_in_its_place():
    lab, producer = booted(limits=LIMITS)
    create(producer, "t")
    *waiting, last = (large_fetch(lab) for _ in range(FILLING))
    small = lab.connect()
    small.send(fetching("t", (0, 0), wait_ms=LONG_MS), 12)

    response = last.take()
    assert (response.throttle_time_ms, fetched(response).error_code, values(fetched(response))) == (0, 0, [])
    assert not any(client.responses_waiting() for client in (*waiting, small))
    lab.sleep(LIMITS.fetch_muted_ms_max - 1)
    assert lab.paused == {last.conn}
    lab.sleep(1)
    assert not lab.paused

    assert admits_large(lab, waiting_production("t"))
    produce(producer, "t", batch(LARGE))
    assert [values(fetched(client.take())) for client in (*waiting, small)] == [[LARGE]] * FILLING


def test_a_waiting_fetch_without_a_session_counts_with_the_memory_of_its_partitions():
    lab, producer = booted(limits=LIMITS)
    partitions = BOUND_BYTES // POSITION_BYTES // 2 + 1  # Two such fetches fill the bound; their requests would not.
    create(producer, "t", partitions=partitions)
    first, second = lab.connect(), lab.connect()

    for client in first, second:
        client.send(fetching("t", *((index, 0) for index in range(partitions)), wait_ms=LONG_MS), 12)

    assert not first.responses_waiting()
    assert second.responses_waiting()


def test_members_that_wait_for_a_rebalance_count_as_the_state_of_their_group():
    lab, leader = booted(limits=LIMITS)
    find(leader, "g")
    leader_id, _ = join_alone(leader, "g")
    members = [lab.connect() for _ in range(2 * FILLING)]
    for member in members:
        member.send(requests.group_join("g", {"range": b"", "sticky": LARGE}, session_timeout_ms=10_000), 3)

    assert not any(member.responses_waiting() for member in members)
    assert lab.node.broker.backlog.bytes < len(members) * KIB
    assert not lab.paused

    joined = leader.request(joining("g", leader_id), 3)
    for member in members:
        request = requests.classic_sync("g", member.take(), b"")
        request.assignments = (SyncGroupRequestAssignment(member_id="ignored", assignment=LARGE),)
        member.send(request, 3)
    assert lab.node.broker.backlog.bytes < len(members) * KIB

    assert leader.request(requests.classic_sync("g", joined, b"mine"), 3).error_code == 0
    assert [member.take().error_code for member in members] == [0] * len(members)
    assert lab.node.broker.backlog.bytes == 0


def test_a_member_that_loses_its_right_while_it_waits_is_still_refused():
    lab, root, app = secured()
    grant(root, "READ GROUP g")
    join_alone(root, "g")
    app.send(joining("g"), 3)
    assert not app.responses_waiting()

    root.request(revoking())
    lab.sleep(LONG_MS)

    assert app.take().error_code == ErrorCode.GROUP_AUTHORIZATION_FAILED


@pytest.mark.parametrize("version", range(APIS[ApiKey.PRODUCE].lowest, APIS[ApiKey.PRODUCE].highest + 1))
@pytest.mark.parametrize("client_id", [None, "", "producer"])
def test_the_head_of_a_produce_shows_whether_it_is_transactional(version, client_id):
    backlog, pools = Backlog(1), []
    for transactional_id in (None, "id"):
        request = production("t", batch(b""))
        request.transactional_id = transactional_id
        frame = payload(encode_request(ApiKey.PRODUCE, version, 1, client_id, request))
        pools.append(backlog.pool_of_frame(frame, MEDIUM_FRAME_BYTES_MAX + 1))

    assert tuple(pools) == backlog.large_produces


def test_any_bytes_have_a_pool_that_their_start_decides():
    random, backlog = Random(1), Backlog(1)
    for _ in range(2_000):
        head = bytes([0, random.choice((0, 0, 11, 200))]) + random.randbytes(random.choice((0, 3, 9, 2 * KIB)))
        pool = backlog.pool_of_frame(head, len(LARGE))
        assert len(head) < KIB or pool is backlog.pool_of_frame(head[:KIB] + b"\xff" * 40_000, len(LARGE))
