"""A request with several partitions gets the same bytes on the fast path as on the general one."""

from collections import Counter, defaultdict
from random import Random

import pytest

from odradek.core.base.machine import Out
from odradek.core.effects import Append
from odradek.core.errors import ErrorCode
from odradek.core.events import Woke
from odradek.core.records.batch import LZ4
from odradek.core.requests.produce.fast import BATCH_WORK
from odradek.core.wire.produce import PartitionProduceData
from tests.core.requests.test_produce_run import Crowd
from tests.support.exchanges import batch, production
from tests.support.secured import acl, granting, limiting, revoking

VERSIONS = (7, 13, 9, 12)
"""The version of each client of a `Crowd`."""

SHAPES = ((0, 1), (1, 0), (0, 1), (1,), (0, 1, 0), (1, 1, 0, 0))


def send(crowd, number, batches):
    request = production("t", b"", topic_id=crowd.topic_id, **crowd.terms[number])
    request.topic_data[0].partition_data = tuple(PartitionProduceData(index=at, records=data) for at, data in batches)
    crowd.clients[number].send(request, VERSIONS[number])


def outcomes(crowd, number):
    """For each response that a client has got, the base offset or the name of the error of each partition."""
    client = crowd.clients[number]
    responses = [client.take().responses[0].partition_responses for _ in range(client.responses_waiting())]
    return [
        [
            ErrorCode(partition_response.error_code).name
            if partition_response.error_code
            else partition_response.base_offset
            for partition_response in all
        ]
        for all in responses
    ]


def decoded(crowd, number):
    """The number of a client's requests that were decoded, without its first."""
    return crowd.broker.sessions[crowd.clients[number].conn].decoded_produces - 1


def idempotent(sequence):
    return batch(b"v", producer_id=1, producer_epoch=0, base_sequence=sequence)


def test_requests_share_an_append_and_a_wait_for_each_partition():
    crowd = Crowd()
    for number in (0, 0, 1):
        send(crowd, number, [(0, batch(b"v")), (1, batch(b"v"))])

    assert crowd.offer() == [2, 1]
    assert [len(effect.chunks) for effect in crowd.effects if isinstance(effect, Append)] == [3, 3]
    assert [len(crowd.broker.leader_of("t", index).high_watermark_waits) for index in (0, 1)] == [1, 1]
    crowd.lab.feed()
    assert (outcomes(crowd, 0), outcomes(crowd, 1)) == ([[2, 0], [3, 1]], [[4, 2]])


@pytest.mark.parametrize("slow", [0, 1])
def test_a_slow_partition_delays_only_its_own_requests_and_times_out_alone(slow):
    crowd = Crowd(({"timeout_ms": 3000},) * 2)
    name = crowd.broker.leader_of("t", slow).log.name
    crowd.lab.hold = lambda effect: isinstance(effect, Append) and effect.file.startswith(name)
    send(crowd, 0, [(0, batch(b"v")), (1, batch(b"v"))])
    send(crowd, 1, [(1 - slow, batch(b"v"))])
    crowd.offer()

    crowd.lab.sleep(2999)
    assert (outcomes(crowd, 0), outcomes(crowd, 1)) == ([], [[(1, 3)[slow]]])
    crowd.lab.sleep(1)
    assert outcomes(crowd, 0) == [(["REQUEST_TIMED_OUT", 0], [2, "REQUEST_TIMED_OUT"])[slow]]
    assert not crowd.broker.parked


def test_the_general_path_continues_a_request_from_a_refused_sequence_on():
    crowd = Crowd()
    send(crowd, 0, [(0, idempotent(0)), (1, idempotent(0))])
    send(crowd, 0, [(0, idempotent(1)), (1, idempotent(5)), (0, idempotent(2))])

    assert crowd.offer() == [2]
    crowd.lab.feed()
    assert outcomes(crowd, 0) == [[2, 0], [3, "OUT_OF_ORDER_SEQUENCE_NUMBER", 4]]


def test_a_request_that_exceeds_the_work_of_a_turn_takes_turns_and_is_not_overtaken():
    per_turn = 10
    crowd = Crowd(work_per_turn=per_turn * BATCH_WORK)
    log = crowd.broker.leader_of("t", 1).log
    crowd.lab.mono += 1
    send(crowd, 0, [(1, batch(b"v"))] * 3 * per_turn)
    send(crowd, 0, [(1, batch(b"last"))])

    assert crowd.offer() == [1]
    assert per_turn // 2 < log.end <= per_turn + 2
    assert crowd.offer() == [0]
    crowd.receive([1])
    for _ in range(3 * per_turn):
        crowd.lab.mono += 1
        crowd.lab.feed(Woke())
    assert outcomes(crowd, 0) == [list(range(3 * per_turn)), [3 * per_turn]]


@pytest.mark.parametrize("code", [ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.KAFKA_STORAGE_ERROR])
def test_a_leader_that_fails_takes_only_its_own_partition_with_it(code):
    crowd = Crowd()
    crowd.stall()
    send(crowd, 0, [(0, batch(b"v")), (1, batch(b"v")), (1, batch(b"v"))])
    crowd.offer()
    crowd.lab.feed()

    crowd.broker.leader_of("t", 1).fail(code, Out())
    assert len(crowd.broker.parked) == 1
    crowd.lab.release()
    assert outcomes(crowd, 0) == [[2, code.name, code.name]]


def test_a_later_partition_below_its_min_isr_gets_no_batch():
    crowd = Crowd()
    leader = crowd.broker.leader_of("t", 1)
    leader.under_min_isr = True
    send(crowd, 0, [(0, batch(b"v")), (1, batch(b"v"))])

    assert crowd.offer() == [1]
    crowd.lab.feed()
    assert (outcomes(crowd, 0), leader.log.end) == ([[2, "NOT_ENOUGH_REPLICAS"]], 0)


def test_compressed_batches_with_keys_are_not_decoded():
    crowd = Crowd()
    send(crowd, 1, [(index, batch(bytes(500), bytes(500), compression=LZ4)) for index in (0, 1)])
    crowd.receive([1])
    crowd.lab.feed()

    assert (outcomes(crowd, 1), decoded(crowd, 1)) == ([[2, 0]], 0)


def lived(seed, taken, short):
    """Return what is sent and stored in 60 rounds with retries, skipped sequences, bad batches, partitions that are
    unknown or named twice, new segments, timeouts, a closed connection, changes of rights and quotas, and a full disk.
    The fast path notes in `taken` the order that the general one follows."""
    rng = Random(seed)
    crowd = Crowd(({}, {}, {"acks": 1}, {"timeout_ms": 3000}), short, segment_bytes=4096)
    changes = {20: revoking(), 22: granting(acl("ALL TOPIC t")), 50: limiting({"user": "app"}, producer_byte_rate=900)}
    sequences = defaultdict(int)
    for turn in range(60):
        if turn in changes and (turn < 50 or seed % 3 == 0):
            crowd.root.request(changes[turn])
        for _ in range(rng.randrange(12)):
            number, batches = rng.randrange(4), []
            for index in rng.choice(SHAPES):
                key = producer_id, _ = turn // 5 * 4 + number, index
                sequences[key] += rng.choice([1] * 26 + [0, 0, 0, 2])
                producer = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": sequences[key]}
                value = rng.randbytes(rng.randrange(200))
                data = batch(value, compression=rng.choice((0, 0, LZ4)), **producer if number else {})
                batches.append(rng.choice([(index, data)] * 98 + [(index, b"no batch"), (2, data)]))
            send(crowd, number, batches)
        if turn % 10 in (4, 7):
            crowd.stall()
        if turn == 58:
            full = crowd.broker.leader_of("t", seed % 2).log.name
            crowd.lab.fail = lambda effect, full=full: (
                "ENOSPC" if isinstance(effect, Append) and effect.cumulative and effect.file.startswith(full) else None
            )
        if short:
            taken.append(crowd.offer())
        else:
            crowd.receive(taken[turn])
        crowd.receive([len(frames) for frames in crowd.frames.values()])
        crowd.lab.feed()
        if turn == (44, 47)[seed % 2]:
            crowd.clients[0].close()
        crowd.lab.sleep(1100 if turn % 10 == 7 else 1)
        crowd.lab.hold = lambda effect: False
        crowd.lab.release()
    logs = [crowd.broker.leader_of("t", index).log for index in (0, 1)]
    stored = [(crowd.lab.files.get(segment.file), segment.written) for log in logs for segment in log.segments]
    sent = {conn: list(frames) for conn, frames in crowd.lab.sent.items()}
    left = len(crowd.broker.parked), crowd.broker.backlog.bytes, crowd.broker.topics["t"].traffic.produces
    errors = Counter(
        partition_response
        for number in (1, 2, 3)
        for response in outcomes(crowd, number)
        for partition_response in response
    )
    return sent, stored, left, {error for error in errors if isinstance(error, str)}


def test_both_paths_send_and_store_the_same():
    errors = set()
    for seed in range(12):
        taken = []
        fast = lived(seed, taken, short=True)

        assert fast == lived(seed, taken, short=False), f"seed {seed}"
        assert sum(map(sum, taken)) > 150
        errors |= fast[-1]

    assert errors == {
        "INVALID_RECORD",
        "KAFKA_STORAGE_ERROR",
        "OUT_OF_ORDER_SEQUENCE_NUMBER",
        "REQUEST_TIMED_OUT",
        "TOPIC_AUTHORIZATION_FAILED",
        "UNKNOWN_TOPIC_OR_PARTITION",
    }
