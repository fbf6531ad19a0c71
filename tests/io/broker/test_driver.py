"""The hub with a toy node: events in order, effects performed, one timer."""

import os
import threading

import pytest
import trio

from odradek.core import effects as do
from odradek.core import events as ev
from odradek.core.limits import Limits
from odradek.core.log.commit.fullness import FULL
from odradek.io.broker import driver
from tests.io.broker.toy_node import ToyNode


def kinds(hub):
    return [type(event) for event in hub.node.seen]


def test_the_first_event_of_a_life_is_started(serve):
    hub = serve()
    hub.client().request("echo")

    assert kinds(hub) == [ev.Started, ev.SpaceMeasured, ev.Opened, ev.Received]


def test_a_node_knows_how_much_space_there_is_when_it_is_asked(serve, tmp_path):
    hub = serve()
    hub.client().request("echo")

    (space,) = [event for event in hub.node.seen if isinstance(event, ev.SpaceMeasured)]
    found = os.statvfs(tmp_path)
    assert space.total == found.f_frsize * found.f_blocks
    assert 0 < space.usable <= space.total


def test_a_frame_is_answered(serve):
    assert serve().client().request("echo", b"hello") == b"echo    hello"


def test_a_node_is_told_both_ends_of_a_connection(serve):
    hub = serve()
    client = hub.client()
    client.request("echo")

    (opened,) = [event for event in hub.node.seen if isinstance(event, ev.Opened)]
    assert opened == ev.Opened(1, client.sock.getsockname(), client.sock.getpeername())


def test_a_frame_belongs_to_the_node_and_can_be_written_to(serve):
    hub = serve()
    client = hub.client()
    client.request("echo", b"one")
    client.request("echo", b"two")

    first, second = [event.frame for event in hub.node.seen if isinstance(event, ev.Received)]
    first[:4] = b"ECHO"
    assert (bytes(first), bytes(second)) == (b"ECHO    one", b"echo    two")


def test_answers_of_one_connection_leave_in_order(serve):
    client = serve().client()
    client.send(*(b"echo    %d" % n for n in range(500)))

    assert [client.answer() for _ in range(500)] == [b"echo    %d" % n for n in range(500)]


def test_offered_frames_that_the_node_does_not_take_follow_one_by_one(serve):
    class Choosy(ToyNode):
        def step(self, event, now):
            effects = super().step(event, now)
            if isinstance(event, ev.Offered):
                ((conn, frames),) = event.frames.items()
                return [*self.command(conn, frames[0], now), do.Taken([1])]
            return effects

    hub = serve(Choosy())
    client, frames = hub.client(), [b"echo    %d" % n for n in range(3)]
    client.send(*frames)

    assert [client.answer() for _ in frames] == frames
    assert kinds(hub)[-3:] == [ev.Offered, ev.Received, ev.Received]


def test_an_append_is_answered_and_read_back(serve):
    client = serve().client()

    assert client.request("append", b"hello ") == b"done"
    assert client.request("durable", b"world") == b"done"
    assert client.request("read") == b"hello world"


def test_a_completion_never_arrives_inside_the_step_that_asked_for_it(serve):
    class Watchful(ToyNode):
        inside = False

        def step(self, event, now):
            assert not self.inside
            self.inside = True
            effects = super().step(event, now)
            self.inside = False
            return effects

    hub = serve(Watchful())

    assert hub.client().request("append", b"x") == b"done"
    assert hub.stop() == ""


def test_events_of_one_batch_carry_one_time(serve):
    times = []

    class Clocked(ToyNode):
        def step(self, event, now):
            times.append((type(event), now))
            return super().step(event, now)

    client = serve(Clocked()).client()
    client.request("append", b"x")

    (received,) = [now for kind, now in times if kind is ev.Received]
    (done,) = [now for kind, now in times if kind is ev.Done]
    assert received == done
    assert received.mono > 0
    assert received.wall > 1_600_000_000_000


def test_the_node_is_woken_at_its_deadline_and_not_before(serve):
    woken = []

    class Sleepy(ToyNode):
        def step(self, event, now):
            if isinstance(event, ev.Woke):
                woken.append((self.deadline, now.mono))
            return super().step(event, now)

    hub = serve(Sleepy())

    assert hub.client().request("later", b"30") == b"later"
    ((deadline, mono),) = woken
    assert mono >= deadline


@pytest.mark.interpreted
def test_a_hub_that_never_rests_wakes_the_node_all_the_same(serve):
    hub = serve()
    client = hub.client()
    whole = hub.hub._round
    hub.hub._round = lambda ready, *events: (whole(ready, *events), hub.hub.ring())
    client.request("echo")

    assert client.request("later", b"30") == b"later"


def test_a_node_that_wants_to_be_woken_over_and_over_can_still_be_stopped(serve):
    class Restless(ToyNode):
        deadline = property(lambda self: 1, lambda self, when: None)

    hub = serve(Restless())
    hub.client().request("echo")

    assert hub.stop() == ""


@pytest.mark.interpreted
def test_an_idle_hub_takes_no_rounds(serve):
    hub = serve()
    hub.client().request("echo")
    rounds = []
    whole = hub.hub._round
    hub.hub._round = lambda ready, *events: (rounds.append(ready), whole(ready, *events))

    threading.Event().wait(0.3)

    assert rounds == []


def test_a_stopping_node_that_halts_ends_the_run_cleanly(serve):
    hub = serve()
    client = hub.client()
    client.request("echo")

    assert hub.stop() == ""
    assert kinds(hub)[-1] is ev.Stopping
    assert client.answer() is None


def test_a_node_that_does_not_stop_is_given_up(serve):
    class Stubborn(ToyNode):
        def step(self, event, now):
            return [] if isinstance(event, ev.Stopping) else super().step(event, now)

    assert serve(Stubborn(), stop_ms_max=20).stop() == "not stopped within 20 ms"


def test_a_fault_of_the_node_ends_the_run_with_its_reason(serve):
    hub = serve()
    hub.client().request("halt", b"disk on fire")

    assert hub.join() == "disk on fire"


def test_a_bug_of_the_node_ends_the_run_with_its_exception(serve):
    hub = serve()
    hub.client().request("break")

    assert isinstance(hub.join(), AssertionError)


def test_nothing_stays_open_when_the_hub_has_ended(serve):
    before = sorted(os.listdir("/dev/fd"))
    hub = serve()
    client = hub.client()
    client.request("durable", b"x")
    hub.stop()
    client.sock.close()

    assert sorted(os.listdir("/dev/fd")) == before


def test_clients_that_come_before_the_node_is_ready_are_served_when_it_is(serve):
    class Slow(ToyNode):
        def step(self, event, now):
            if isinstance(event, ev.Started):
                self.deadline = now.mono + 50_000_000
                return []
            if isinstance(event, ev.Woke):
                assert not any(isinstance(event, ev.Opened) for event in self.seen)
                self.deadline = None
                return [do.note("ready")]
            return super().step(event, now)

    assert serve(Slow()).client().request("echo") == b"echo    "


@pytest.mark.parametrize("busy_poll_us", [0, 50])
def test_many_connections_are_served_at_once(serve, busy_poll_us):
    hub = serve(busy_poll_us=busy_poll_us)
    clients = [hub.client() for _ in range(50)]
    for n, client in enumerate(clients):
        client.send(b"echo    %d" % n)

    assert [client.answer() for client in clients] == [b"echo    %d" % n for n in range(50)]


def test_each_connection_is_closed_exactly_once(serve):
    hub = serve()
    clients = [hub.client() for _ in range(5)]
    for client in clients:
        client.request("echo")
    clients[0].request("bye")
    clients[1].send(b"bye     ")
    clients[1].sock.close()
    clients[2].sock.close()
    hub.client().request("echo")
    while len([event for event in hub.node.seen if isinstance(event, ev.Closed)]) < 3:
        hub.client().request("echo")

    closed = [event.conn for event in hub.node.seen if isinstance(event, ev.Closed)]
    assert sorted(closed[:3]) == [1, 2, 3]
    assert len(closed) == len(dict.fromkeys(closed))


def test_other_tasks_run_while_a_client_sends_one_request_after_the_other(serve):
    hub = serve()
    client, ran = hub.client(), threading.Event()
    for _ in range(20):
        client.request("echo")

    hub.token.run_sync_soon(ran.set)

    assert any(client.request("echo") and ran.is_set() for _ in range(2_000))


def test_requests_and_timers_of_the_node_do_not_wake_trio(serve, monkeypatch):
    client = serve().client()
    for _ in range(10):
        client.request("echo")
    runs, run_tasks = [], driver.Guest.run_tasks
    monkeypatch.setattr(driver.Guest, "run_tasks", lambda guest: runs.append(guest) or run_tasks(guest))

    for _ in range(10):
        client.request("later", b"5")

    assert runs == []


def test_the_failure_of_a_task_ends_the_run_with_its_exception(tmp_path):
    async def failing():
        await trio.sleep(0.001)
        raise LookupError

    hub = driver.Hub(ToyNode(), str(tmp_path), Limits(), tell=lambda *_, **__: None, on_ready=lambda: None)

    with pytest.raises(LookupError):
        hub.run(failing)


LARGE_APPEND = b"append  " + bytes(driver.LARGE_APPEND_BYTES)


class Interrupted(ToyNode):
    """While this node handles a frame, it calls the next function of `meanwhile`."""

    def __init__(self):
        super().__init__()
        self.meanwhile = []

    def command(self, conn, frame, now):
        if self.meanwhile:
            self.meanwhile.pop(0)()
        return super().command(conn, frame, now)


@pytest.mark.parametrize(
    ("frame", "limit_ms", "share_a_write"),
    [(LARGE_APPEND, 60_000, True), (LARGE_APPEND, 0, False), (b"append  x", 60_000, False)],
    ids=["large", "out of time", "small"],
)
@pytest.mark.interpreted
def test_a_request_that_arrives_during_a_large_one_shares_its_write(serve, monkeypatch, frame, limit_ms, share_a_write):
    monkeypatch.setattr(driver, "READ_ON_MS_MAX", limit_ms)
    hub = serve(Interrupted())
    client = hub.client()
    hub.node.meanwhile = [lambda: client.send(frame)]

    client.send(frame)

    assert [client.answer(), client.answer()] == [b"done", b"done"]
    events = [kind for kind in kinds(hub) if kind in (ev.Received, ev.Done)]
    assert events[1] is (ev.Received if share_a_write else ev.Done)


@pytest.mark.interpreted
def test_a_connection_that_is_accepted_among_large_requests_is_opened_before_it_is_read(serve, monkeypatch):
    monkeypatch.setattr(driver, "READ_ON_MS_MAX", 60_000)
    hub = serve(Interrupted())
    producer = hub.client()
    newcomers = []

    def connect_and_send():
        newcomers.append(hub.client())
        newcomers[0].send(b"echo    new")
        producer.send(LARGE_APPEND)

    hub.node.meanwhile = [connect_and_send]
    producer.send(LARGE_APPEND)

    assert producer.answer() == b"done"
    assert newcomers[0].answer() == b"echo    new"
    assert [type(event) for event in hub.node.seen if getattr(event, "conn", None) == 2] == [ev.Opened, ev.Received]


@pytest.mark.parametrize(("inodes", "free", "lines"), [(1000, 0, 1), (1000, 500, 0), (0, 0, 0)])
def test_a_full_disk_without_inodes_is_reported_as_such(serve, monkeypatch, inodes, free, lines):
    hub = serve()
    assert hub.stop() == ""
    monkeypatch.setattr(
        os, "statvfs", lambda path: os.statvfs_result((4096, 4096, 9, 9, 9, inodes, free, free, 0, 255))
    )

    hub.hub._note(do.Note(FULL, {}))

    assert [text for text, _ in hub.notes if "inodes" in text] == [driver.NO_INODES] * lines
