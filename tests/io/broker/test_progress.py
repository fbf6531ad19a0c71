"""A connection is judged by the bytes that it moves. The hub runs in the test's thread, and the test is its clock."""

import socket
from collections import deque
from contextlib import ExitStack, closing, suppress
from itertools import count

import pytest

from odradek.core import effects as do
from odradek.core import events as ev
from odradek.core.base.notes import NODE_CLAIMED, NODE_CONNECTED
from odradek.core.connections.backlog import Backlog
from odradek.core.limits import KIB, MIB, Limits
from odradek.core.types import MS
from odradek.io.base.binding import bind
from odradek.io.broker import driver
from odradek.io.broker.network.net import CLOSED_FOR_MEMORY
from tests.io.broker.toy_node import ToyNode

STALL_S = 30


def framed(verb, size=8):
    return size.to_bytes(4, "big") + verb.encode().ljust(size)


class Peer:
    """A client that never blocks. `conn` is its id in the node."""

    def __init__(self, bench):
        self.bench = bench
        self.sock = bench.stack.enter_context(socket.create_connection(bench.address))
        self.sock.setblocking(False)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.unsent = b""
        bench.peers.append(self)
        bench.run()
        self.conn = bench.hub.net.last_id

    def send(self, data):
        self.unsent += data
        self.bench.run()
        return self

    def push(self):
        with suppress(OSError):
            self.unsent = self.unsent[self.sock.send(self.unsent) :]

    def read(self, size):
        """Read what has arrived, up to `size` bytes, and return the number of bytes."""
        received = 0
        with suppress(BlockingIOError):
            while received < size and (data := self.sock.recv(size - received)):
                received += len(data)
        return received

    @property
    def is_open(self):
        return self.conn in self.bench.hub.net.by_id

    @property
    def frames(self):
        """The sizes of the frames of this client that the node has got."""
        events = self.bench.node.seen
        return [len(event.frame) for event in events if isinstance(event, ev.Received) and event.conn == self.conn]


class Bench:
    """A hub with a toy node, whose rounds and checks run only when the test calls for them."""

    def __init__(self, stack, directory, limits):
        self.stack = stack
        self.node = ToyNode()
        self.notes = []
        self.peers = []
        self.hub = driver.Hub(self.node, str(directory), limits, tell=self.log, on_ready=lambda: None)
        for part in (self.hub.bell, self.hub.disk, self.hub.net):
            stack.enter_context(closing(part))
        listener = bind("127.0.0.1", 0)
        self.address = listener.getsockname()
        self.hub.listen(listener)
        self.hub._round([], ev.Started())
        self.seconds = count(1)

    def log(self, text, **fields):
        self.notes.append(text)

    def run(self):
        """Run rounds until no byte moves."""
        for _ in range(10_000):
            for peer in self.peers:
                if peer.unsent:
                    peer.push()
            ready = self.hub.net.poller.poll(0)
            if not ready and not self.hub.deferred:
                return
            self.hub._round(ready)
        raise AssertionError("the hub does not come to rest")

    def wait(self, seconds=1):
        for _ in range(seconds):
            self.run()
            self.hub.net.expire(next(self.seconds) * 1000 * MS)
            self.hub._round([])
        self.run()


@pytest.fixture
def start(tmp_path):
    with ExitStack() as stack:
        yield lambda **limits: Bench(stack, tmp_path, Limits(**limits))


def test_a_request_may_trickle_but_not_fall_silent_however_much_of_it_has_arrived(start):
    bench = start()
    silent, trickling = (Peer(bench).send(framed("note", MIB)[:900_000]) for _ in range(2))

    bench.wait(STALL_S)
    assert silent.is_open
    for _ in range(10):
        trickling.send(b" ")
        bench.wait(STALL_S - 1)

    assert (silent.is_open, trickling.is_open) == (False, True)
    assert ev.Transferring([trickling.conn]) in bench.node.seen


@pytest.mark.parametrize(
    "later_bytes", [framed("note", KIB)[:100], (2 * MIB).to_bytes(4, "big")], ids=["stalled", "too large"]
)
def test_a_request_gets_its_response_although_the_next_one_cannot_be_read(start, later_bytes):
    bench = start(frame_bytes_max=MIB)
    peer = Peer(bench).send(framed("later   3600000", 15) + later_bytes)
    bench.wait(STALL_S + 1)
    assert bench.node.ended == [peer.conn]
    assert peer.is_open

    bench.hub._round([], ev.Woke())

    assert peer.read(KIB) == len(framed("later", 5))
    assert not peer.is_open


def test_a_request_gets_its_response_although_the_next_one_loses_its_memory(start):
    bench = start(partial_bytes_total=100_000)
    slow = Peer(bench).send(framed("later   3600000", 15) + framed("note", MIB)[:600_000])
    working = Peer(bench).send(framed("note", 200_000))
    bench.wait(4)
    assert (working.frames, CLOSED_FOR_MEMORY in bench.notes) == ([200_000], True)

    bench.hub._round([], ev.Woke())

    assert slow.read(KIB) == len(framed("later", 5))
    assert not slow.is_open


def test_only_further_bytes_of_a_response_are_reported_as_its_progress(start):
    bench = start()
    server = bench.stack.enter_context(socket.create_server(("127.0.0.1", 0)))
    Peer(bench).send(framed(f"dial    127.0.0.1 {server.getsockname()[1]}", 23))
    leader = bench.stack.enter_context(server.accept()[0])
    leader.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    for piece in (framed("note", MIB)[:100], bytes(700)):
        leader.sendall(piece)
        bench.wait(3)

    (measured,) = [event for event in bench.node.seen if isinstance(event, ev.TrafficMeasured)]
    assert list(measured.arriving.values()) == [700]
    assert 800 <= measured.moved_bytes < 1000


def test_a_slow_reader_stays_although_its_socket_does_not_become_writable_and_a_silent_one_goes(start):
    bench = start()
    silent, slow = (Peer(bench).send(b"\0\0\0\x0aflood   20") for _ in range(2))

    for _ in range(3 * STALL_S):
        assert slow.read(16 * KIB)
        bench.hub.net.expire(next(bench.seconds) * 1000 * MS)  # No round runs, so nothing more is sent.

    assert (silent.is_open, slow.is_open) == (False, True)


def test_a_pause_that_the_node_imposes_is_no_silence(start):
    bench = start()
    paused = Peer(bench).send(framed("pause") + framed("note", 100)[:50])

    bench.wait(3 * STALL_S)
    Peer(bench).send(framed("resume"))
    bench.wait(STALL_S - 1)
    assert paused.is_open

    bench.wait(2)
    assert not paused.is_open


def test_the_time_in_which_the_node_was_suspended_is_no_silence(start):
    bench = start()
    peer = Peer(bench).send(framed("note", 100)[:50])
    bench.wait(2)

    bench.hub.net.expire(3600 * 1000 * MS)

    assert peer.is_open


@pytest.mark.parametrize("bytes_per_s", [0, 1, 10 * KIB])
def test_slow_requests_give_their_memory_to_a_working_one(start, bytes_per_s):
    bench = start(partial_bytes_total=8 * MIB)
    steady = Peer(bench).send(framed("note", MIB)[:300_000])
    slow = [Peer(bench).send(framed("note", MIB)[:600_000]) for _ in range(12)]
    working = Peer(bench).send(framed("note", MIB))
    assert not working.frames

    for _ in range(3):
        steady.send(bytes(100_000))
        for peer in slow:
            peer.send(bytes(bytes_per_s))
        bench.wait()

    assert working.frames == [MIB]
    assert steady.is_open
    assert 0 < bench.notes.count(CLOSED_FOR_MEMORY) == sum(not peer.is_open for peer in slow) < len(slow)


def test_slow_requests_keep_memory_that_nobody_needs(start):
    bench = start(partial_bytes_total=100_000)
    slow = Peer(bench).send(framed("note", MIB)[:600_000])

    bench.wait(STALL_S - 1)

    assert slow.is_open


def test_working_requests_wait_for_each_other_and_none_is_closed(start):
    bench = start(partial_bytes_total=MIB)
    frame = framed("note", 2 * MIB)
    peers = [Peer(bench).send(frame[:100_000]) for _ in range(6)]

    for at in range(100_000, len(frame), 150_000):
        for peer in peers:
            peer.send(frame[at : at + 150_000])
        bench.wait()

    assert [peer.frames for peer in peers] == [[2 * MIB]] * 6


def test_requests_that_the_node_has_paused_stay_and_others_pass_them(start):
    bench = start(partial_bytes_total=MIB)
    frame = framed("note", MIB)
    paused = [Peer(bench).send(frame[:600_000]) for _ in range(3)]
    for peer in paused:
        bench.hub.net.pause(do.Pause(peer.conn))

    assert Peer(bench).send(framed("note", 100_000)).frames == [100_000]

    bench.wait(2 * STALL_S)
    Peer(bench).send(framed("resume"))
    for peer in paused:
        peer.send(frame[600_000:])
    assert [peer.frames for peer in paused] == [[MIB]] * 3


def test_a_request_that_waits_for_memory_is_neither_slow_nor_silent(start):
    bench = start(partial_bytes_total=100_000)
    frame = framed("note", 200_000)
    first = Peer(bench).send(frame[:20_000])
    second = Peer(bench).send(frame[:90_000])
    waiting = Peer(bench).send(frame)
    backlog = bench.hub.net.receiver.budget.backlog
    backlog.add(backlog.pool_of_frame(b"note", 200_000), 1)

    for _ in range(2 * STALL_S):
        first.send(b" ")
        second.send(b" ")
        bench.wait()

    assert (waiting.is_open, waiting.frames, first.is_open, second.is_open) == (True, [], True, True)


@pytest.mark.parametrize(("announced", "sent"), [(100 * MIB, 20_000), (MIB, 20_000), (MIB, 600_000)])
def test_a_working_request_does_not_wait_until_each_trickling_one_has_had_its_turn(start, announced, sent):
    bench = start(partial_bytes_total=2 * MIB)
    trickling = [Peer(bench).send(announced.to_bytes(4) + bytes(sent)) for _ in range(40)]
    for peer in trickling:
        peer.send(b" ")
    working = Peer(bench).send(framed("note", MIB))

    for _ in range(6):
        bench.wait()
        for peer in trickling:
            peer.send(b" ")

    assert working.frames == [MIB]


def test_a_request_is_not_slow_because_the_node_had_no_time_to_read_it(start):
    bench = start(partial_bytes_total=100_000)
    first = Peer(bench).send(framed("note", MIB)[:600_000])
    assert not Peer(bench).send(framed("note", MIB)).frames
    first.sock.sendall(bytes(30_000))

    for _ in range(3):
        bench.hub.net.expire(next(bench.seconds) * 1000 * MS)  # No round runs, so nothing is read.

    assert first.is_open


def test_large_requests_of_clients_wait_while_the_node_has_too_many_of_their_kind_in_progress(start):
    bench = start()
    backlog = bench.hub.net.receiver.budget.backlog = Backlog(MIB)
    pool = backlog.pool_of_frame(b"note", 100_000)
    backlog.add(pool, MIB)
    large, medium, small = (Peer(bench).send(framed("note", size)) for size in (100_000, 50_000, 10_000))
    assert (large.frames, medium.frames, small.frames) == ([], [50_000], [10_000])

    backlog.add(pool, -MIB)
    bench.wait()
    assert large.frames == [100_000]


def on_slow_lines(bench, count):
    """Return peers that have begun requests of half a MiB."""
    return [Peer(bench).send(framed("note", MIB // 2)[:150_000]) for _ in range(count)]


def advance(bench, peers):
    """Let a second pass, in which these peers send enough not to be slow."""
    for peer in peers:
        peer.send(bytes(50_000))
    bench.wait()


@pytest.mark.parametrize("first_bytes", [20_000, 50_004], ids=["in two parts", "at once"])
def test_a_request_that_has_arrived_passes_those_that_have_not(start, first_bytes):
    bench = start(partial_bytes_total=2 * MIB)
    slow = on_slow_lines(bench, 8)
    frame = framed("note", 50_000)
    arrived, incomplete = (Peer(bench).send(frame[:first_bytes][:end]) for end in (None, -1))

    arrived.send(frame[first_bytes:])
    advance(bench, slow)

    assert (arrived.frames, incomplete.frames) == ([50_000], [])
    assert CLOSED_FOR_MEMORY not in bench.notes
    assert bench.hub.net.by_id[incomplete.conn].inbox.body is None


@pytest.mark.parametrize(("spare_bytes", "receiving"), [(0, 5), (-MIB, 5), (MIB, 7), (100 * MIB, 8)])
def test_requests_on_slow_lines_get_the_memory_that_the_node_can_spare(start, spare_bytes, receiving):
    """Four requests fit into the budget, and one has the overdraft. `spare_bytes` is what is left beyond the budget."""
    bench = start(partial_bytes_total=2 * MIB)
    bench.hub.net.spare_bytes = lambda: spare_bytes - bench.hub.net.receiver.partial_bytes + 2 * MIB
    slow = on_slow_lines(bench, 8)

    for _ in range(4):
        advance(bench, slow)

    assert len(slow) - len(bench.hub.net.starving) == receiving
    assert CLOSED_FOR_MEMORY not in bench.notes


def test_a_connection_counts_as_a_slow_line_until_a_request_arrives_quickly(start):
    bench = start()
    (peer,) = on_slow_lines(bench, 1)
    inbox = bench.hub.net.by_id[peer.conn].inbox
    for _ in range(2):
        advance(bench, [peer])
    peer.send(bytes(inbox.missing_bytes))
    assert inbox.is_on_slow_line

    peer.send(framed("note", MIB))
    assert (len(peer.frames), inbox.is_on_slow_line) == (2, False)


def test_senders_that_have_stopped_get_no_spare_memory(start):
    bench = start(partial_bytes_total=2 * MIB)
    bench.hub.net.spare_bytes = lambda: 100 * MIB
    on_slow_lines(bench, 8)

    bench.wait(2)

    assert bench.hub.net.receiver.budget.extra_bytes == 0
    assert CLOSED_FOR_MEMORY in bench.notes


def test_appends_are_written_within_a_round_and_large_produces_wait_while_that_is_impossible(start):
    bench = start()
    hub, backlog = bench.hub, Backlog(MIB)
    hub.net.receiver.budget.backlog = backlog
    hub.disk.append(do.Append("free", (bytes(MIB),), None, False))
    hub._bound_unwritten()
    assert hub.disk.dirty

    backlog.add(backlog.released, MIB)
    hub._bound_unwritten()
    assert not hub.disk.dirty

    hub.disk.held["held"] = deque([do.Append("held", (bytes(MIB),), None, False)])
    bench.wait()
    produce, other = (Peer(bench).send(framed(verb, 100_000)) for verb in ("\0\0", "note"))
    assert (produce.frames, other.frames, len(hub.net.starving)) == ([], [100_000], 1)

    del hub.disk.held["held"]
    hub.node.step = lambda event, now: hub.node.seen.append(event) or []
    bench.wait()
    assert produce.frames == [100_000]


def test_requests_that_were_read_before_a_pause_count_until_the_node_gets_them(start):
    bench = start()
    budget = bench.hub.net.receiver.budget
    resumed, closed = (Peer(bench).send(framed("pause") + framed("note", 10_000) * 3) for _ in range(2))
    assert budget.used_bytes == 60_000

    bench.hub.net.drop(bench.hub.net.by_id[closed.conn], "reset")
    Peer(bench).send(framed("resume"))
    assert (resumed.frames, budget.used_bytes) == ([8, 10_000, 10_000, 10_000], 0)


def test_small_requests_never_wait_for_memory_also_after_a_large_one_did(start):
    bench = start(partial_bytes_total=100_000)
    first = Peer(bench).send(framed("note", MIB)[:600_000])
    working = Peer(bench).send(framed("note", 30_000))
    first.send(bytes(MIB + 4 - 600_000))
    Peer(bench).send(framed("note", MIB)[:600_000])

    assert working.send(framed("note")).frames == [30_000, 8]


def test_unread_responses_give_their_memory_to_those_of_a_working_client(start):
    bench = start(send_bytes_total=30 * MIB)
    silent = Peer(bench).send(b"\0\0\0\x0aflood   28")
    bench.wait(3)

    working = Peer(bench).send(b"\0\0\0\x0aflood   20")

    assert (silent.is_open, working.is_open) == (False, True)
    assert CLOSED_FOR_MEMORY in bench.notes


@pytest.mark.parametrize("note", [NODE_CLAIMED, NODE_CONNECTED])
@pytest.mark.parametrize("logs_in_afterwards", [False, True])
def test_the_request_of_a_node_does_not_wait_for_the_memory_of_clients(start, note, logs_in_afterwards):
    bench = start(partial_bytes_total=100_000)
    Peer(bench).send(framed("note", MIB)[:600_000])
    client, node = Peer(bench), Peer(bench)
    bench.hub.acts[do.Note](do.note(note, conn=node.conn))
    if logs_in_afterwards:
        bench.hub.net.admit(node.conn)

    assert [peer.send(framed("note", 100_000)).frames for peer in (client, node)] == [[], [100_000]]


def test_a_claim_to_be_a_node_takes_no_memory_from_nodes(start):
    bench = start(partial_bytes_total=100_000)
    claimant, node = Peer(bench), Peer(bench)
    bench.hub.net.admit_claimant(claimant.conn)
    bench.hub.net.admit_node(node.conn)
    claimant.send(framed("note", MIB)[:600_000])

    assert node.send(framed("note", 100_000)).frames == [100_000]


def test_a_node_is_closed_for_unread_responses_only_after_all_clients(start):
    bench = start(send_bytes_total=30 * MIB)
    node = Peer(bench).send(b"\0\0\0\x0aflood   28")
    bench.hub.net.admit_node(node.conn)
    bench.wait(3)

    client = Peer(bench).send(b"\0\0\0\x0aflood   20")

    assert (node.is_open, client.is_open) == (True, False)


def test_connections_beyond_the_limit_reach_the_node_up_to_the_headroom(start):
    bench = start(connections_max=2)
    bench.hub.net.headroom = 3
    for _ in range(9):
        Peer(bench)

    assert len(bench.hub.net.by_id) == 5


@pytest.fixture
def slow_steps(monkeypatch):
    """Let each look at the hub's clock take a millisecond, so that a connection's share is a few frames."""

    class Clock:
        ticks = count(0, MS)
        monotonic_ns = ticks.__next__

    monkeypatch.setattr(driver, "time", Clock)


@pytest.mark.interpreted
def test_a_flood_of_one_connection_is_spread_over_rounds_in_which_others_are_served(start, slow_steps):
    bench = start()
    flooding, other = Peer(bench), Peer(bench)
    sizes = list(range(8, 208))
    flooding.sock.sendall(b"".join(framed("note", size) for size in sizes))

    for rounds in range(1, 6):
        other.sock.sendall(framed("note"))
        bench.hub._round(bench.hub.net.poller.poll(0))
        assert (len(flooding.frames), len(other.frames)) == (rounds * driver.SHARE_MS, rounds)

    bench.run()
    assert flooding.frames == sizes


@pytest.mark.parametrize("verb", ["note", "pause"])
@pytest.mark.interpreted
def test_the_end_of_the_input_follows_all_frames(start, slow_steps, verb):
    bench = start(receive_buffer_bytes=32 * KIB)
    peer = Peer(bench)
    peer.sock.sendall(framed(verb, 8 * KIB - 4) + framed("note", 8 * KIB - 4) * 7)
    peer.sock.shutdown(socket.SHUT_WR)

    bench.run()
    Peer(bench).send(framed("resume"))

    events = [type(event) for event in bench.node.seen if getattr(event, "conn", None) == peer.conn]
    assert events == [ev.Opened, *[ev.Received] * 8, ev.InputEnded, ev.Closed]
