"""Produce requests that are offered together: they share an append, and each gets what it would get alone."""

from collections import defaultdict
from random import Random

import pytest

from odradek.core.effects import Append, Sync, Taken
from odradek.core.errors import ErrorCode
from odradek.core.events import Offered, Received
from odradek.core.limits import Limits
from odradek.core.requests.produce.runs import RUN_BYTES_MAX
from odradek.core.types import Now
from odradek.core.wire.metadata import MetadataRequest
from tests.support.exchanges import batch, create, produced, production
from tests.support.secured import acl, as_user, grant, granting, limiting, revoking, secured


class Crowd:
    """A node and its producers, one for each of `terms`.  After their first request, their frames wait in `frames`."""

    def __init__(self, terms=({}, {}), short=True, segment_bytes=1 << 20, **limits):
        self.lab, self.root, _ = secured(limits=Limits(**limits))
        self.broker = self.lab.node.broker
        self.topic_id = create(self.root, "t", 2, segment_bytes=str(segment_bytes))
        grant(self.root, "ALL TOPIC t")
        for served in () if short else self.broker.handlers_by_listener[0].values():
            served.original = None
        self.terms = terms
        self.frames = defaultdict(list)
        self.clients = [as_user(self.lab.connect()) for _ in terms]
        for number, client in enumerate(self.clients):
            self.send(number)
            client.take()
            client.raw = lambda frame, conn=client.conn: self.frames[conn].append(memoryview(bytearray(frame)))

    def send(self, *numbers, data=None, index=0):
        for number in numbers:
            request = production("t", data or batch(b"v"), index, topic_id=self.topic_id, **self.terms[number])
            self.clients[number].send(request, (7, 13, 9, 12)[number])

    def offer(self):
        """Returns how many frames of each connection were taken.  No completion is fed yet."""
        self.effects = self.lab.node.step(Offered(self.frames), Now(self.lab.mono, self.lab.wall))
        for effect in self.effects:
            self.lab.perform(effect)
        ((counts,),) = [effect for effect in self.effects if isinstance(effect, Taken)]
        for frames, count in zip(self.frames.values(), counts, strict=True):
            del frames[:count]
        return counts

    def receive(self, counts):
        """The same, with a step for each of so many frames."""
        for (conn, frames), count in zip(self.frames.items(), counts, strict=True):
            for _ in range(count):
                for effect in self.lab.node.step(Received(conn, frames.pop(0)), Now(self.lab.mono, self.lab.wall)):
                    self.lab.perform(effect)

    def results(self, number):
        self.lab.feed()
        client = self.clients[number]
        found = [produced(client.take()) for _ in range(client.responses_waiting())]
        return [
            ErrorCode(partition_response.error_code).name
            if partition_response.error_code
            else partition_response.base_offset
            for partition_response in found
        ]

    def stall(self):
        self.lab.hold = lambda effect: isinstance(effect, Sync)


def test_requests_for_one_partition_share_an_append_and_a_wait():
    crowd = Crowd()
    crowd.send(0, 0, 1)

    assert crowd.offer() == [2, 1]
    assert [len(effect.chunks) for effect in crowd.effects if isinstance(effect, Append)] == [3]
    assert len(crowd.broker.leader_of("t", 0).high_watermark_waits) == 1
    assert (crowd.results(0), crowd.results(1)) == ([2, 3], [4])


def test_large_requests_do_not_wait_for_one_another():
    crowd = Crowd()
    crowd.send(0, 0, data=batch(bytes(RUN_BYTES_MAX // 2)))
    crowd.offer()

    assert len(crowd.broker.leader_of("t", 0).high_watermark_waits) == 2


def test_no_frame_overtakes_one_that_was_not_taken():
    crowd = Crowd()
    crowd.send(0)
    crowd.clients[0].send(MetadataRequest(topics=()))
    crowd.send(0, 1)

    assert crowd.offer() == [1, 1]


@pytest.mark.parametrize(("bound", "counts"), [("requests_in_flight_per_conn", [4, 1]), ("parked_requests", [4, 0])])
def test_frames_beyond_a_bound_are_not_taken(bound, counts):
    crowd = Crowd(**{bound: 4})
    crowd.send(*[0] * 6, 1)

    assert crowd.offer() == counts
    assert crowd.offer() == [0, 0]


@pytest.mark.parametrize("state", ["pending_login", "closing"])
def test_nothing_is_taken_from_a_connection_that_must_log_in_or_closes(state):
    crowd = Crowd()
    crowd.send(0, 1)
    setattr(crowd.broker.sessions[crowd.clients[0].conn], state, True)

    assert crowd.offer() == [0, 1]


def test_the_timer_of_a_run_lasts_until_its_last_connection_closes():
    crowd = Crowd()
    crowd.stall()
    crowd.send(0, 0, 1)
    crowd.offer()
    (run,) = set(crowd.broker.parked.values())

    crowd.clients[0].close()
    assert run in crowd.broker.timers
    crowd.clients[1].close()
    assert run not in crowd.broker.timers
    crowd.lab.release()
    assert crowd.results(0) == crowd.results(1) == []


def test_a_disk_that_is_full_after_a_roll_fails_only_the_requests_of_the_new_segment():
    crowd = Crowd(segment_bytes=1024)
    crowd.lab.fail = lambda effect: "ENOSPC" if isinstance(effect, Append) and effect.file.endswith("04.log") else None
    crowd.send(0, 0, 0, 1, data=batch(bytes(300)))
    crowd.offer()

    assert crowd.results(0) + crowd.results(1) == [2, 3, "KAFKA_STORAGE_ERROR", "KAFKA_STORAGE_ERROR"]


def lived(seed, taken, short):
    """What is sent and stored in 60 rounds.  The short way notes in `taken` the order that the general one follows."""
    rng = Random(seed)
    crowd = Crowd(({}, {}, {"acks": 1}, {"timeout_ms": 3000}), short, segment_bytes=4096)
    changes = {20: revoking(), 22: granting(acl("ALL TOPIC t")), 50: limiting({"user": "app"}, producer_byte_rate=500)}
    sequences = defaultdict(int)
    for turn in range(60):
        if turn in changes:
            crowd.root.request(changes[turn])
        for _ in range(rng.randrange(20)):
            key = number, index = rng.randrange(4), rng.choice((0, 0, 0, 1))
            sequences[key] += rng.random() < 0.85
            more = {"producer_id": turn // 5 * 4 + number, "producer_epoch": 0, "base_sequence": sequences[key]}
            data = batch(rng.randbytes(rng.randrange(200)), **more if number else {})
            crowd.send(number, data=data if rng.random() < 0.98 else b"no batch", index=index)
        if turn % 10 in (4, 7):
            crowd.stall()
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
    stored = [(crowd.lab.files[segment.file], segment.written) for log in logs for segment in log.segments]
    return crowd.lab.sent, stored, len(crowd.broker.parked), crowd.broker.backlog.bytes


@pytest.mark.parametrize("seed", range(8))
def test_offered_frames_send_and_store_the_same_as_single_ones_on_the_general_way(seed):
    taken = []

    assert lived(seed, taken, short=True) == lived(seed, taken, short=False)
    assert sum(map(sum, taken)) > 250
