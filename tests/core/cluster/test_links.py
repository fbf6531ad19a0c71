"""Requests to other nodes: each ends once, whatever the network and the other node do."""

from collections import deque
from random import Random
from typing import Any

import attrs
import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule, run_state_machine_as_test

from odradek.core.base.machine import Out
from odradek.core.cluster.links import Links, LinkStage, RequestFailure
from odradek.core.effects import Close, Dial, Note, Send
from odradek.core.errors import ErrorCode
from odradek.core.limits import Limits
from odradek.core.types import MS, Now
from odradek.core.wire.frames import Request, decode_request, encode_response
from odradek.core.wire.groups import DescribeGroupsRequest
from odradek.core.wire.membership import HeartbeatRequest, HeartbeatResponse
from odradek.core.wire.versions import ApiVersion, ApiVersionsResponse

HEARTBEAT, GREETING = 12, 18
EVERYTHING = {HEARTBEAT: (0, 4), GREETING: (0, 4)}
SMALL = Limits(link_requests_in_flight=2, link_requests_waiting=3, links_max=4)


class Asked:
    """Sends a request, and keeps its answer."""

    def __init__(self, bench: Bench, number: int) -> None:
        self.bench = bench
        self.number = number
        self.asks = 0
        self.ends: list[Any] = []
        self.again = False

    def on_response(self, body: Any, now: Now, out: Out) -> None:
        assert not self.bench.asking, "an ask ended inside `ask`"
        assert body.throttle_time_ms == self.number, "the answer to somebody else's request"
        self.ends.append(body)

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        assert not self.bench.asking, "an ask ended inside `ask`"
        self.ends.append(why)
        if self.again:
            self.again = False
            self.bench.ask(self)


class Peer:
    """The other end of one connection: it takes requests in, and answers when it is told to."""

    def __init__(self, dial: Dial) -> None:
        self.dial = dial
        self.requests: deque[Request] = deque()
        self.open = True

    def take(self, send: Send) -> None:
        frame = b"".join(bytes(chunk) for chunk in send.chunks)  # type: ignore[arg-type]
        assert int.from_bytes(frame[:4], "big") == len(frame) - 4
        self.requests.append(decode_request(memoryview(frame)[4:]))

    def answer(self, ranges: dict[int, tuple[int, int]], oldest: int = 4) -> memoryview:
        """The right answer to the oldest request.  ApiVersions is understood up to version `oldest`."""
        request = self.requests.popleft()
        version = request.api_version
        if request.api_key != GREETING:
            return whole(request, HeartbeatResponse(throttle_time_ms=request.body.generation_id), version)
        rows = tuple(ApiVersion(api_key=key, min_version=low, max_version=high) for key, (low, high) in ranges.items())
        if version > oldest:
            refusal = ApiVersionsResponse(error_code=ErrorCode.UNSUPPORTED_VERSION, api_keys=rows)
            return whole(request, refusal, 0)
        return whole(request, ApiVersionsResponse(api_keys=rows), version)


def whole(request: Request, body: Any, version: int) -> memoryview:
    chunks = encode_response(request.api_key, version, request.correlation_id, body)
    return memoryview(b"".join(bytes(chunk) for chunk in chunks))[4:]  # type: ignore[arg-type]


class Bench:
    """Links in a world where nothing happens by itself."""

    def __init__(self, limits: Limits = SMALL) -> None:
        self.links = Links(limits, Random(1), "node-1")
        self.limits = limits
        self.mono = 1_000_000_000
        self.peers: dict[int, Peer] = {}
        self.notes: list[str] = []
        self.asking = False
        self.asked: list[Asked] = []

    # What the node does ------------------------------------------------------------------------------------------

    def ask(self, requester: Asked | None = None, port: int = 1, lane: str = "a", timeout_ms: int = 1000) -> Asked:
        if requester is None:
            requester = Asked(self, len(self.asked))
            self.asked.append(requester)
        requester.asks += 1
        body = HeartbeatRequest(group_id="g", generation_id=requester.number, member_id="m")
        outer, self.asking = self.asking, True
        self.do("send_request", lane, "there", port, body, timeout_ms, requester)
        self.asking = outer
        return requester

    def do(self, method: str, *arguments: Any) -> None:
        out = Out()
        getattr(self.links, method)(*arguments, Now(self.mono, 0), out)
        for effect in out.effects:
            match effect:
                case Dial(conn):
                    assert conn < 0 and conn not in self.peers, "a number is used once"
                    self.peers[conn] = Peer(effect)
                case Send(conn):
                    assert self.peers[conn].open
                    self.peers[conn].take(effect)
                case Close(conn):
                    assert self.peers[conn].open
                    self.peers[conn].open = False
                case Note(text):
                    self.notes.append(text)

    def sleep(self, ms: int) -> None:
        """Let time pass; the node is woken whenever it wants."""
        until = self.mono + ms * MS
        for _ in range(1000):
            deadline = self.links.deadline
            if deadline is None or deadline > until:
                self.mono = until
                return
            self.mono = max(self.mono, deadline)
            self.do("wake")
        raise AssertionError("the links want to be woken for ever")

    # What the other node does ------------------------------------------------------------------------------------

    @property
    def last(self) -> int:
        return min(self.peers)

    def accept(self, conn: int | None = None) -> int:
        """A dial succeeds."""
        conn = self.last if conn is None else conn
        self.do("opened", conn)
        return conn

    def answer(self, conn: int, ranges: dict[int, tuple[int, int]] | None = None, oldest: int = 4) -> None:
        self.do("received", conn, self.peers[conn].answer(EVERYTHING if ranges is None else ranges, oldest))

    def connect(self) -> int:
        """The last dial succeeds, and the versions are known."""
        conn = self.accept()
        self.answer(conn)
        return conn

    def breaks(self, conn: int) -> None:
        self.peers[conn].open = False
        self.do("closed", conn)


def test_a_request_is_sent_once_the_versions_are_known_and_its_answer_comes_back() -> None:
    bench = Bench()
    asked = bench.ask()
    conn = bench.accept()
    assert bench.peers[conn].dial == Dial(conn, "there", 1)
    assert [request.api_key for request in bench.peers[conn].requests] == [GREETING]

    bench.answer(conn)
    request = bench.peers[conn].requests[0]
    assert (request.api_key, request.api_version, request.client_id) == (HEARTBEAT, 4, "node-1")
    bench.answer(conn)

    assert len(asked.ends) == 1


def test_a_lane_uses_one_connection_and_two_lanes_use_two() -> None:
    bench = Bench()
    for lane in "aabb":
        bench.ask(lane=lane)
    assert len(bench.peers) == 2


@pytest.mark.parametrize(("theirs", "used"), [((0, 2), 2), ((3, 9), 4), ((0, 4), 4), ((4, 4), 4)])
def test_the_highest_version_that_both_know_is_used(theirs: tuple[int, int], used: int) -> None:
    bench = Bench()
    bench.ask()
    conn = bench.accept()
    bench.answer(conn, {HEARTBEAT: theirs})
    assert bench.peers[conn].requests[0].api_version == used


@pytest.mark.parametrize("ranges", [{}, {HEARTBEAT: (5, 9)}, {HEARTBEAT: (0, -1)}])
def test_a_request_that_the_other_node_does_not_know_ends_and_the_connection_stays(ranges: Any) -> None:
    bench = Bench()
    asked = bench.ask()
    conn = bench.accept()
    bench.answer(conn, ranges)
    bench.sleep(0)
    assert asked.ends == [RequestFailure.UNSUPPORTED]
    assert bench.peers[conn].open
    assert "another node does not know a request" in bench.notes


def test_a_request_that_the_agreed_version_cannot_carry_ends_alone() -> None:
    bench = Bench()
    asked, other = Asked(bench, 0), bench.ask()
    body = DescribeGroupsRequest(groups=("g",), include_authorized_operations=True)
    bench.do("send_request", "a", "there", 1, body, 1000, asked)
    conn = bench.accept()
    bench.answer(conn, {15: (0, 0), HEARTBEAT: (0, 4)})
    bench.answer(conn)
    bench.sleep(0)
    assert asked.ends == [RequestFailure.UNSUPPORTED]
    assert len(other.ends) == 1 and other.ends[0] is not RequestFailure.UNSUPPORTED
    assert "a request cannot be encoded in a version" in bench.notes


@pytest.mark.parametrize("oldest", [3, 2, 0])
def test_an_older_node_is_asked_for_its_versions_in_a_form_it_understands(oldest: int) -> None:
    """KIP-511: the answer to a version that is not known has the form of version 0, and says what would be."""
    bench = Bench()
    asked = bench.ask()
    conn = bench.accept()
    older = {GREETING: (0, oldest)}
    bench.answer(conn, older, oldest)
    assert bench.peers[conn].requests[0].api_version == oldest
    bench.answer(conn, EVERYTHING, oldest)
    bench.answer(conn)
    assert len(asked.ends) == 1
    assert "another node is older" in bench.notes


def test_a_node_that_refuses_every_version_is_given_up() -> None:
    bench = Bench()
    asked = bench.ask()
    conn = bench.accept()
    for _ in range(5):
        bench.answer(conn, {GREETING: (0, 9)}, oldest=-1)
    assert asked.ends == [RequestFailure.UNREACHABLE]
    assert not bench.peers[conn].open


def test_a_node_that_never_says_its_versions_is_given_up() -> None:
    bench = Bench()
    asked = bench.ask(timeout_ms=60_000)
    conn = bench.accept()
    bench.sleep(bench.limits.dial_ms_max)
    assert asked.ends == [RequestFailure.UNREACHABLE]
    assert not bench.peers[conn].open
    assert "another node did not report its versions" in bench.notes


def late_after_slow_connecting():
    bench = Bench()
    first = bench.ask(timeout_ms=1000)
    bench.sleep(700)
    conn = bench.connect()
    bench.sleep(300)
    assert first.ends == [RequestFailure.TIMED_OUT]
    return bench, first, conn


def test_a_retry_uses_the_connection_on_which_the_first_attempt_has_spent_its_time():
    bench, first, conn = late_after_slow_connecting()

    retry = bench.ask()
    for _ in range(2):
        bench.do("received", conn, bench.peers[conn].answer(EVERYTHING))

    assert first.ends == [RequestFailure.TIMED_OUT]
    assert [type(end) for end in retry.ends] == [HeartbeatResponse]
    assert list(bench.peers) == [conn]


def test_that_connection_is_closed_when_the_request_has_been_in_flight_for_its_whole_timeout():
    bench, first, conn = late_after_slow_connecting()

    bench.sleep(699)
    assert bench.peers[conn].open
    bench.sleep(1)

    assert not bench.peers[conn].open
    assert first.ends == [RequestFailure.TIMED_OUT]


def test_a_request_that_has_ended_does_not_keep_its_link_from_being_disconnected():
    bench, first, conn = late_after_slow_connecting()
    out = Out()

    bench.links.disconnect("a", "there", 1, out)
    bench.sleep(1000)

    assert out.effects == [Close(conn)]
    assert first.ends == [RequestFailure.TIMED_OUT]


def test_a_late_answer_ends_the_connection_and_all_that_waited_for_it() -> None:
    bench = Bench()
    slow, quick, waiting = (bench.ask(timeout_ms=ms) for ms in (5000, 1000, 5000))
    conn = bench.connect()

    bench.sleep(1000)

    assert [call.ends for call in (slow, quick, waiting)] == [
        [RequestFailure.DISCONNECTED],
        [RequestFailure.TIMED_OUT],
        [RequestFailure.UNREACHABLE],
    ]
    assert [call.ends[0].may_have_arrived for call in (slow, quick, waiting)] == [True, True, False]
    assert not bench.peers[conn].open
    bench.do("closed", conn)
    assert "another node did not answer in time" in bench.notes


def test_a_request_that_was_never_sent_ends_alone_when_its_time_is_over() -> None:
    bench = Bench()
    dialling = bench.ask(timeout_ms=10)
    bench.sleep(10)
    assert dialling.ends == [RequestFailure.UNREACHABLE]

    sent = [bench.ask() for _ in range(2)]
    conn = bench.connect()
    behind = bench.ask(timeout_ms=10)
    bench.sleep(10)
    assert behind.ends == [RequestFailure.QUEUE_FULL]
    assert bench.peers[conn].open and not any(call.ends for call in sent)


def test_at_most_so_many_requests_are_in_flight_and_so_many_wait() -> None:
    bench = Bench()
    first = bench.ask()
    conn = bench.connect()
    more = [bench.ask() for _ in range(5)]
    assert len(bench.peers[conn].requests) == 2
    bench.sleep(0)
    assert [call.ends for call in more] == [[], [], [], [], [RequestFailure.QUEUE_FULL]]
    for _ in range(5):
        bench.answer(conn)
    assert all(len(call.ends) == 1 for call in (first, *more))


def test_only_so_many_lanes_are_opened() -> None:
    bench = Bench()
    asked = [bench.ask(port=port) for port in range(5)]
    bench.sleep(0)
    assert [call.ends for call in asked] == [[], [], [], [], [RequestFailure.QUEUE_FULL]]
    assert "too many lanes to other nodes" in bench.notes


def test_a_refused_connection_is_retried_after_growing_pauses_and_requests_fail_meanwhile() -> None:
    bench = Bench()
    first = bench.ask()
    pauses = []
    for dials in range(1, 8):
        bench.breaks(bench.last)
        since, refused = bench.mono, []
        while len(bench.peers) == dials:
            refused.append(bench.ask())
            bench.sleep(1)
        assert all(call.ends == [RequestFailure.UNREACHABLE] for call in refused[:-1])
        pauses.append((bench.mono - since) // MS)
    assert first.ends == [RequestFailure.UNREACHABLE]
    for pause, meant in zip(pauses, [50, 100, 200, 400, 500, 500, 500], strict=True):
        assert meant * 4 // 5 <= pause <= meant * 6 // 5 + 2
    assert len(set(pauses[-3:])) == 3, "two nodes that lost the same one do not dial it in step"
    assert bench.notes.count("connection to another node lost") == 1


def test_a_connection_that_brought_an_answer_resets_the_pause() -> None:
    bench = Bench()
    for _ in range(4):
        bench.ask()
        bench.answer(bench.connect())
        bench.breaks(bench.last)
        bench.sleep(61)
    assert len(bench.peers) == 4


def test_a_request_repeated_from_its_failure_is_sent_later() -> None:
    bench = Bench()
    bench.ask()
    bench.breaks(bench.last)
    asked = bench.ask()
    asked.again = True
    bench.do("wake")
    bench.do("wake")
    assert asked.ends == [RequestFailure.UNREACHABLE] * 2


def test_an_unused_lane_is_closed_and_forgotten() -> None:
    bench = Bench()
    bench.ask()
    conn = bench.connect()
    bench.answer(conn)
    bench.sleep(bench.limits.link_idle_ms_max - 1)
    assert bench.peers[conn].open
    bench.sleep(1)
    assert not bench.peers[conn].open
    bench.do("closed", conn)
    assert not bench.links.links and bench.links.deadline is None


def test_an_abandoned_link_fails_its_waiting_request_and_is_closed() -> None:
    bench = Bench()
    requester = bench.ask()
    conn = bench.connect()

    bench.do("abandon", "a", "there", 1)

    assert requester.ends == [RequestFailure.DISCONNECTED]
    assert not bench.peers[conn].open


def test_a_link_without_a_waiting_request_is_not_abandoned() -> None:
    bench = Bench()
    bench.ask()
    conn = bench.connect()
    bench.answer(conn)

    bench.do("abandon", "a", "there", 1)

    assert bench.peers[conn].open


def test_a_lane_with_a_long_poll_is_in_use() -> None:
    bench = Bench()
    asked = bench.ask(timeout_ms=3 * bench.limits.link_idle_ms_max)
    conn = bench.connect()
    bench.sleep(2 * bench.limits.link_idle_ms_max)
    bench.answer(conn)
    assert len(asked.ends) == 1 and bench.peers[conn].open


def test_an_unexpected_frame_closes_the_connection() -> None:
    bench = Bench()
    bench.ask()
    conn = bench.connect()
    bench.answer(conn)
    bench.do("received", conn, memoryview(b"\0\0\0\1\0\0\0\0\0\0"))
    assert not bench.peers[conn].open


def test_an_answer_to_another_request_ends_the_connection() -> None:
    bench = Bench()
    asked = [bench.ask(), bench.ask()]
    conn = bench.connect()
    bench.peers[conn].requests.popleft()
    bench.answer(conn)
    assert [call.ends for call in asked] == [[RequestFailure.MALFORMED_RESPONSE], [RequestFailure.DISCONNECTED]]
    assert "another node sent a response that cannot be decoded" in bench.notes


def test_versions_that_come_with_an_error_are_none() -> None:
    bench = Bench()
    asked = bench.ask()
    conn = bench.accept()
    request = bench.peers[conn].requests.popleft()
    bench.do("received", conn, whole(request, ApiVersionsResponse(error_code=ErrorCode.INVALID_REQUEST), 4))
    assert asked.ends == [RequestFailure.UNREACHABLE]


class Network(RuleBasedStateMachine):
    """Anything may happen to any connection, at any time."""

    def __init__(self) -> None:
        super().__init__()
        self.bench = Bench(attrs.evolve(SMALL, link_idle_ms_max=5000, dial_ms_max=700))

    def connections(self, *stages: LinkStage) -> list[int]:
        links = self.bench.links.links.values()
        return [link.conn for link in links if link.stage in stages]

    @rule(port=st.integers(1, 3), lane=st.sampled_from("ab"), ms=st.integers(0, 2000), again=st.booleans())
    def ask(self, port: int, lane: str, ms: int, again: bool) -> None:
        self.bench.ask(port=port, lane=lane, timeout_ms=ms).again = again

    @rule(which=st.integers(0, 9), ready=st.booleans())
    def accept(self, which: int, ready: bool) -> None:
        dialling = self.connections(LinkStage.DIALLING)
        if dialling:
            conn = self.bench.accept(dialling[which % len(dialling)])
            if ready:
                self.bench.answer(conn)

    @rule(which=st.integers(0, 9), count=st.integers(1, 3), oldest=st.sampled_from([4, 4, 4, 3, 0, -1]))
    def answer(self, which: int, count: int, oldest: int) -> None:
        waiting = self.waiting()
        if waiting:
            conn = waiting[which % len(waiting)]
            for _ in range(min(count, len(self.bench.peers[conn].requests))):
                self.bench.answer(conn, EVERYTHING if which else {GREETING: (0, 4)}, oldest)

    def waiting(self) -> list[int]:
        """Connections whose other end owes an answer."""
        return [
            conn for conn in self.connections(LinkStage.GREETING, LinkStage.READY) if self.bench.peers[conn].requests
        ]

    @rule(which=st.integers(0, 9), at=st.integers(0, 30), put=st.binary(max_size=6), cut=st.booleans())
    def garble(self, which: int, at: int, put: bytes, cut: bool) -> None:
        """An answer with other bytes in it, or an end too early."""
        waiting = self.waiting()
        if waiting:
            conn = waiting[which % len(waiting)]
            request = self.bench.peers[conn].requests[0]
            frame = bytearray(self.bench.peers[conn].answer(EVERYTHING))
            frame[at : len(frame) if cut else at + len(put)] = put
            if request.api_key == HEARTBEAT and len(frame) == 12 and frame[5:9] != bytes(4):
                frame[5:9] = request.body.generation_id.to_bytes(
                    4, "big"
                )  # Well formed: then it must be the right one.
            self.bench.do("received", conn, memoryview(frame))

    @rule(which=st.integers(0, 9))
    def breaks(self, which: int) -> None:
        connected = self.connections(LinkStage.DIALLING, LinkStage.GREETING, LinkStage.READY)
        if connected:
            self.bench.breaks(connected[which % len(connected)])

    @rule()
    def hear(self) -> None:
        """The driver reports that connections closed which the node had closed; frames that were on their way come
        first."""
        for conn, peer in self.bench.peers.items():
            if not peer.open:
                self.bench.do("received", conn, memoryview(b"\0" * 12))
                self.bench.do("closed", conn)

    @rule(ms=st.sampled_from([0, 1, 20, 100, 600, 6000]))
    def sleep(self, ms: int) -> None:
        self.bench.sleep(ms)

    @invariant()
    def bounds_hold(self) -> None:
        limits = self.bench.limits
        links = self.bench.links.links
        assert len(links) <= limits.links_max
        for link in links.values():
            assert len(link.sent) <= limits.link_requests_in_flight
            assert len(link.queued) <= limits.link_requests_waiting
            assert link.stage is not LinkStage.CLOSED or not (link.sent or link.queued)

    @invariant()
    def the_node_knows_which_connections_it_has(self) -> None:
        known = self.connections(LinkStage.DIALLING, LinkStage.GREETING, LinkStage.READY)
        assert sorted(known) == sorted(conn for conn, peer in self.bench.peers.items() if peer.open)

    @invariant()
    def nobody_is_told_twice(self) -> None:
        assert all(len(asked.ends) <= asked.asks for asked in self.bench.asked)

    def teardown(self) -> None:
        self.bench.sleep(10_000)
        assert all(len(asked.ends) == asked.asks for asked in self.bench.asked)
        for conn in self.connections(LinkStage.DIALLING):
            self.bench.breaks(conn)
        self.bench.sleep(20_000)
        assert not self.bench.links.links and self.bench.links.deadline is None


def test_every_ask_ends_once_whatever_the_network_and_the_other_node_do() -> None:
    run_state_machine_as_test(Network, settings=settings(max_examples=150, stateful_step_count=50, deadline=None))
