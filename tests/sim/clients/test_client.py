"""A client finds the responsible broker, and reports unknown outcomes as unknown."""

from collections.abc import Callable
from typing import Any

import pytest

from odradek.core.types import MS
from odradek.core.wire.frames import decode_request, encode_response
from odradek.core.wire.membership import Coordinator, FindCoordinatorResponse
from odradek.core.wire.metadata import (
    MetadataRequest,
    MetadataResponse,
    MetadataResponseBroker,
    MetadataResponsePartition,
    MetadataResponseTopic,
)
from odradek.core.wire.offsets import ListOffsetsRequest, ListOffsetsResponse
from odradek.sim.clients import messages
from odradek.sim.clients.client import Client, SendRequests, Sleep
from odradek.sim.clients.history import History
from odradek.sim.clients.metadata_cache import CachedLeader, MetadataCache
from odradek.sim.plans.plan import PORT, ClientPlan
from odradek.sim.world import World
from odradek.sim.world.net import Conn, Net

T0, T1 = ("t", 0), ("t", 1)


class Broker:
    """A node of the network that answers as it is told; None: not at all."""

    def __init__(self, net: Net, name: str, answer: Callable[[Any], Any]) -> None:
        self.answer = answer
        self.asked: list[str] = []
        net.listeners[name, PORT] = self

    def accepts(self, port: int) -> bool:
        return True

    def opened(self, conn: Conn) -> Broker:
        return self

    def arrived(self, conn: Conn, data: bytes) -> None:
        request = decode_request(memoryview(data)[4:])
        self.asked.append(type(request.body).__name__)
        body = self.answer(request.body)
        if body is not None:
            chunks = encode_response(request.api_key, request.api_version, request.correlation_id, body)
            conn.send(False, b"".join(map(bytes, chunks)))

    def broke(self, conn: Conn) -> None: ...


def told(*leaders: int, epoch: int = 3) -> MetadataResponse:
    """Metadata of one topic whose partitions these nodes lead."""
    parts = [
        MetadataResponsePartition(partition_index=n, leader_id=id, leader_epoch=epoch) for n, id in enumerate(leaders)
    ]
    return MetadataResponse(
        brokers=tuple(MetadataResponseBroker(node_id=n, host=f"n{n}", port=PORT) for n in (1, 2)),
        topics=(MetadataResponseTopic(name="t", topic_id=b"t" * 16, partitions=tuple(parts)),),
    )


class Lab:
    """Two brokers and a client that runs a program; `end` is what it came to."""

    def __init__(self, first: Callable[[Any], Any], second: Callable[[Any], Any]) -> None:
        self.world = World("1")
        self.net = Net(self.world, {"delay_us_min": 20, "delay_us_max": 1000, "cuts": False})
        self.brokers = (Broker(self.net, "n1", first), Broker(self.net, "n2", second))
        plan = ClientPlan(name="c", kind="", start_ms=0, ops=1, gap_ms=1, options={})
        self.client = Client(self.world, self.net, plan, ("n1",), History(self.world))
        self.end: Any = None

    def run(self, program: Any) -> Any:
        def whole():
            self.end = yield from program

        self.client.begin(whole())
        while not self.client.done:
            self.world.pop()
        return self.end


def of_leaders(*leaders: int) -> Callable[[Any], Any]:
    return lambda body: told(*leaders) if isinstance(body, MetadataRequest) else ListOffsetsResponse()


def test_a_client_asks_whom_metadata_names_as_the_leader():
    lab = Lab(of_leaders(2, 1), of_leaders(2, 1))

    assert lab.run(lab.client.leader(T0)) == "n2"
    assert lab.client.metadata.epoch(T0) == 3
    assert lab.brokers[0].asked == ["MetadataRequest"]


def test_a_client_that_backs_off_retries_quickly_again_in_its_next_operation():
    client = Lab(of_leaders(), of_leaders()).client
    assert max(client.pause().ms for _ in range(50)) <= 200

    client.backs_off = True
    delays = [client.pause().ms for _ in range(50)]
    client.more()

    assert max(*delays[:20], client.pause().ms) <= 200 < min(delays[25:]) <= max(delays) <= 6400


def test_questions_to_two_nodes_are_answered_each_in_its_place():
    lab = Lab(of_leaders(1, 2), of_leaders(1, 2))

    def program():
        second = yield from lab.client.leader(T1)
        first = yield from lab.client.leader(T0)
        return (
            yield SendRequests(
                ((second, messages.list_offsets([T1], messages.LATEST)), (first, MetadataRequest())), 1000
            )
        )

    assert [type(answer).__name__ for answer in lab.run(program())] == ["ListOffsetsResponse", "MetadataResponse"]
    assert lab.brokers[1].asked == [ListOffsetsRequest.__name__]


def test_a_question_that_takes_too_long_is_answered_with_none_and_its_connection_closed():
    lab = Lab(lambda body: None, lambda body: None)

    def program():
        answer = yield from lab.client.request(MetadataRequest(), 500)
        return answer, list(lab.client.channels)

    assert lab.run(program()) == (None, [])
    assert lab.world.now >= 500 * MS


def test_when_one_connection_breaks_the_others_answer_still_counts():
    lab = Lab(of_leaders(1, 2), lambda body: None)

    def program():
        for node in ("n1", "n2"):
            assert (yield from lab.client.reached(node))
        lab.world.after(20 * MS, "test", lambda: lab.client.channels["n2"].conn.reset(0))
        return (yield SendRequests((("n2", MetadataRequest()), ("n1", MetadataRequest())), 1000))

    nothing, answer = lab.run(program())

    assert nothing is None
    assert answer == told(1, 2)
    assert lab.world.now < 500 * MS


def test_the_coordinator_is_looked_for_until_somebody_knows():
    answers = [FindCoordinatorResponse(coordinators=(Coordinator(key="g", error_code=15),))]
    known = FindCoordinatorResponse(coordinators=(Coordinator(key="g", node_id=2, host="n2", port=PORT),))
    lab = Lab(lambda body: answers.pop() if answers else known, lambda body: None)

    assert lab.run(lab.client.coordinator("g")) == "n2"
    assert len(lab.brokers[0].asked) == 2


def test_a_leader_epoch_never_goes_back_whoever_tells_of_it():
    guide = MetadataCache()
    guide.update(told(1, epoch=5), "n1")
    guide.forget(T0)

    guide.update(told(2, epoch=4), "n2")
    assert T0 not in guide.leaders

    guide.update(told(2, epoch=5), "n1")
    assert guide.leaders[T0] == CachedLeader("n2", 5)


def test_only_what_a_leader_says_of_itself_is_passed_on():
    heard = []
    guide = MetadataCache()
    guide.on_leader = lambda place, lead: heard.append((place, lead))

    guide.update(told(1, 2), "n1")

    assert heard == [(T0, CachedLeader("n1", 3))]


@pytest.mark.parametrize("ms", [1, 400])
def test_a_program_sleeps_as_long_as_it_wishes(ms):
    lab = Lab(lambda body: None, lambda body: None)

    def program():
        yield Sleep(ms)
        return lab.world.now

    assert lab.run(program()) == ms * MS
