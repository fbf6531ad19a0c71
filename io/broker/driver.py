"""The hub is the one trio task that feeds events to a node and performs the node's effects.

The hub works in rounds.  A round reads the sockets that are ready, steps the node, writes the resulting appends, feeds
their completions and sends the responses.  Requests that arrive together therefore share writes and syncs.  The hub has
its own poller for all sockets, and waits in trio only when it is idle, because a wake-up through trio costs as much as
a small request.

Invariant: no completion reaches the node within the step that requested it.  A round has no await and one `Now`, and at
its end everything that can be done is done.
"""

import os
import socket
import time
from collections.abc import Callable, Sized
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Protocol

import trio

from odradek.core.base.notes import JOINING_QUORUM, READY
from odradek.core.connections.throttling import MEASURE
from odradek.core.effects import Clean, Effect, Halt, Note, StopCleaning, Taken
from odradek.core.events import AllDone, Event, Offered, Received, SpaceMeasured, Started, Stopping, Woke
from odradek.core.limits import Limits
from odradek.core.types import MS, ConnId, Instant, Now, made
from odradek.io.base import heap
from odradek.io.base.clock import now as look
from odradek.io.base.system import system
from odradek.io.broker.disk import Disk
from odradek.io.broker.net import BROKEN, READ, WRITE, Connection, Network
from odradek.io.broker.request_time import RequestTime

if TYPE_CHECKING:
    from odradek.io.broker.cleaning import Cleaning
    from odradek.io.broker.objects.transfers import Transfers

ROUNDS_PER_TURN = 8
"""After this many rounds (iterations of the event loop) without a pause, the loop checks its timers. It then also
yields to the other trio tasks, if they have waited for `TURN_MS`."""

LINGER_MS = 3
"""While requests follow one another within this time, the event loop blocks in its own poller for the next request,
instead of yielding to trio. The reason is that a wake-up through trio costs as much as a small request."""

TURN_MS = 5
"""How long the event loop (`Hub`) may work, or block in its own poller, before it yields to the other trio tasks, which
cannot run meanwhile."""

GATHERED_MAX = 64
"""Once this many frames have been read, they are delivered to the node before another connection is read."""

LARGE_APPEND_BYTES = 8 << 10
"""After an append of at least this size, the node delays its next commit while more requests can be read
(`Limits.large_append_bytes`). That needs a driver that wakes the node promptly, and the `Hub` does: it checks timers as
soon as it has nothing to read.

The size is half of the Java client's `batch.size`.  A producer that fills its batches has further requests in flight,
and a commit costs about as much processor time as one of them."""

SPACE_MEASURED_MS = 1_000
"""Maximum age of the node's information about free disk space when a request arrives."""


class Node(Protocol):
    """The interface of a node that the driver uses."""

    @property
    def deadline(self) -> Instant | None: ...

    def step(self, event: Event, now: Now) -> list[Effect]: ...


class Hub:
    """A `Hub` runs one node with one data directory.

    `on_ready()` is called when the node can serve for the first time; from then on connections are accepted (until then
    the kernel queues them).  `tell(text, **fields)` logs a note.  `busy_poll_us` trades processor time for latency: it
    is how long the hub polls for more work before it sleeps.
    """

    def __init__(
        self,
        node: Node,
        data_dir: str,
        limits: Limits,
        *,
        tell: Callable[..., None],
        on_ready: Callable[[], None],
        busy_poll_us: int = 0,
    ) -> None:
        self.node = node
        self.limits = limits
        self.tell = tell
        self.on_ready = on_ready
        self.busy_poll_us = busy_poll_us
        self.rounds_per_turn = ROUNDS_PER_TURN
        """How many rounds (iterations of the event loop) a busy hub runs before it gives other trio tasks a chance to
        run. A task that must run often lowers this number while it is active."""
        self.after_round: Callable[[Instant], None] | None = None
        """A hook that is called at the end of each round, with the instant at which the round began."""
        self.after_frames: Callable[[Instant, int], None] | None = None
        """A hook that is called after the node has processed an event with frames from the network. Its arguments are
        the time at which the processing began, and the number of frames."""
        self.timed: Sized = ()
        """The requests whose durations are being measured. `after_frames` is called only if there are any after the
        step."""
        self.request_time: RequestTime | None = None
        self.on_note: dict[str, Callable[[dict[str, Any]], None]] = {}
        """Maps the text of a note (a log message of the node) to a function that is called with the note's fields
        whenever the node logs it."""
        self.bell = system.bell()
        self.ring = self.bell.ring
        """Wakes the hub.  Can be called from any thread."""
        self.disk = Disk(data_dir, self.ring, limits.open_files)
        self.net = Network(limits, self.disk, tell, self.ring)
        self.net.poller.register(self.bell.fd, READ)
        self.now = look()
        self.why: str | None = None
        """The reason for the halt: None while the node runs, '' after a clean stop."""
        self.ready = False
        self.stop_by: Instant | None = None
        """The deadline for a stop that was requested."""
        self.measure_from: Instant = 0
        """When the free disk space is to be measured again."""
        self.timer = trio.CancelScope()
        self.armed: Instant | None = None
        """The instant for which `timer` is set."""
        self.cleaning: Cleaning | None = None
        self.transfers: Transfers | None = None
        """The transfers to and from the object store. The caller sets this for a node with a bucket."""
        self.gathered: dict[ConnId, list[memoryview]] = {}
        """The frames of each connection that were read in this round of the event loop, and are not yet delivered to
        the node."""
        self.gathered_count = 0
        self.taken: list[int] = []
        """The node's reply to the last `Offered` event, which offers it the frames of several connections at once: for
        each of these connections, how many frames the node accepted."""
        self.acts: dict[type, Callable[[Any], None]] = {
            **self.disk.acts,
            **self.net.acts,
            Clean: self._clean,
            StopCleaning: self._stop_cleaning,
            Taken: self._taken,
            Note: self._note,
            Halt: self._halt,
        }
        """The function that performs each type of effect."""

    def listen(self, sock: socket.socket, quorum: bool = False, name: str = "") -> None:
        """Take ownership of a bound socket, which the hub will close.

        A client listener accepts connections once the node is ready. With `quorum`, the listener is for other nodes of
        the quorum, and accepts connections once the node joins the quorum.
        """
        self.net.listeners.add(sock, quorum, name)

    async def run(self) -> str:
        """Run until the node halts; returns the reason, '' after a clean stop.  The hub cannot be used again."""
        try:
            self._round([], Started(system.boot_id(), cleans=True, links=True))
            while self.why is None:
                with trio.CancelScope() as self.timer:
                    self.armed = None
                    await self._run_rounds()
            self.net.flush(self.now.mono)
            return self.why
        finally:
            if self.cleaning is not None:
                self.cleaning.close()
            if self.transfers is not None:
                self.transfers.close()
            self.net.close()
            self.disk.close()
            self.bell.close()

    def stop(self) -> None:
        """Begin to stop the node; `run` returns when it has stopped, or after `limits.stop_ms_max`."""
        if self.stop_by is None and self.why is None:
            self.stop_by = time.monotonic_ns() + self.limits.stop_ms_max * MS
            self.net.listeners.no_more_clients()
            self._round([], Stopping())
            self.ring()

    async def _run_rounds(self) -> None:
        """Run rounds as long as there is work, and sleep when there is none.  Timers are checked before sleeping or, if
        there is always work, every few rounds."""
        poll = self.net.poller.poll
        rounds = linger_until = 0
        while self.why is None:
            ready = poll(0)
            if not ready and self.busy_poll_us and rounds:
                ready = self._busy_poll()
            if ready:
                self._round(ready)
                rounds += 1
                if rounds < self.rounds_per_turn:
                    continue
            due, mono = self._deadline(), time.monotonic_ns()
            if due is not None and due <= mono:
                self._expire()
                rounds += 1
            elif not ready:
                wait_ns = LINGER_MS * MS if due is None else min(LINGER_MS * MS, due - mono)
                if mono < linger_until and (ready := poll(wait_ns / 1e9)):
                    self._round(ready)
                    rounds = 1
                else:
                    linger_until = await self._sleep(due, mono)
                    rounds = 0
            if rounds >= self.rounds_per_turn:
                rounds = 0
                if mono >= linger_until:
                    await trio.lowlevel.checkpoint()
                    linger_until = self._turn_end(time.monotonic_ns())

    async def _sleep(self, due: Instant | None, idle_since: Instant) -> Instant:
        """Yield to other trio tasks until the hub has work. Returns the time until which the hub may then wait for
        events without yielding again."""
        self._arm(due)
        await trio.lowlevel.wait_readable(self.net.poller.fileno())
        mono = time.monotonic_ns()
        return self._turn_end(mono) if mono - idle_since < LINGER_MS * MS else 0

    def _turn_end(self, began: Instant) -> Instant:
        """Return the instant until which a busy hub may run without yielding to other tasks."""
        return began + TURN_MS * MS if self.rounds_per_turn == ROUNDS_PER_TURN else 0

    def _round(self, ready: list[tuple[int, int]], *events: Event) -> None:
        """Run one iteration of the event loop: pass `events` to the node, serve the descriptors that the poller
        reported as `ready`, and send the responses."""
        self.now = look()
        mono = self.now.mono
        for event in events:
            self._feed(event)
        if mono >= self.measure_from:
            self._measure_disk_space(mono)
        by_fd = self.net.by_fd
        for fd, mask in ready:
            conn = by_fd.get(fd)
            if conn is not None:
                self._serve_socket(conn, mask, mono)
                if self.request_time is not None:
                    self._deliver()
                    self.request_time.served(conn.id, mono)
                elif self.gathered_count >= GATHERED_MAX:
                    self._deliver()
            elif fd == self.bell.fd:
                self.bell.hear()
                self.disk.collect()
                while self.cleaning is not None and self.cleaning.events:
                    self.disk.events.append(self.cleaning.events.popleft())
                if self.transfers is not None:
                    self.disk.events.extend(self.transfers.collect())
                self.net.collect(mono)
            elif fd in self.net.listeners.open:
                self.net.accept(self.net.listeners.open[fd], mono)
            else:
                self.net.ready(fd, mono)
        if self.gathered:
            self._deliver()
        self._settle(mono)
        if self.request_time is not None and (spent := self.request_time.round_ended(mono)):
            for event in spent:
                self._feed(event)
            self._settle(mono)

    def _measure_disk_space(self, mono: Instant) -> None:
        """Report the free disk space to the node.  If it cannot be determined, a write will fail with the reason."""
        self.measure_from = mono + SPACE_MEASURED_MS * MS
        with suppress(OSError):
            space = os.statvfs(self.disk.root)
            self._feed(SpaceMeasured(space.f_frsize * space.f_blocks, space.f_frsize * space.f_bavail))

    def _serve_socket(self, conn: Connection, mask: int, mono: Instant) -> None:
        """Read from a connection that is ready.  Its frames wait in `gathered`."""
        if mask & conn.interest & READ:
            frames = self.net.receive(conn, mono)
            if frames:
                self.gathered[conn.id] = frames
                self.gathered_count += len(frames)
            if conn.inbox.gone:
                self._deliver()
                self.net.drop(conn, conn.inbox.gone)
                return
        elif mask & BROKEN:
            self.net.drop(conn, "reset")
            return
        if mask & WRITE:
            self.net.touched[conn] = None

    def _deliver(self) -> None:
        """Deliver the gathered frames to the node. Several frames are first offered together, and those that the node
        does not accept that way are then fed to it one by one."""
        gathered, self.gathered = self.gathered, {}
        count, self.gathered_count = self.gathered_count, 0
        if count > 1:
            self.taken = []
            self._feed_frames(made(Offered, (gathered,)))
            if sum(self.taken) == count:
                return
            for frames, taken in zip(gathered.values(), self.taken, strict=False):
                del frames[:taken]
        for conn_id, frames in gathered.items():
            conn = self.net.by_id[conn_id]
            for frame in frames:
                if conn.paused or conn.closing or conn.outbox.size > conn.full:
                    conn.backlog.append(frame)
                else:
                    self._feed_frames(made(Received, (conn_id, frame)))

    def _taken(self, effect: Taken) -> None:
        self.taken = effect.counts

    def _settle(self, mono: Instant) -> None:
        """Flush the disk and the network, and pass the resulting completion events to the node. This is repeated until
        the node causes no further work that can be done at once."""
        disk, net = self.disk, self.net
        while True:
            disk.flush()
            if disk.events:
                events, disk.events = disk.events, []
                cumulated, disk.cumulated = disk.cumulated, 0
                if cumulated > 1 and cumulated == len(events):
                    events = [made(AllDone, (events,))]
            elif net.events:
                events, net.events = net.events, []
            elif net.resumed:
                self._feed_backlog(net.resumed.popitem()[0])
                continue
            elif net.touched:
                net.flush(mono)
                continue
            else:
                break
            for event in events:
                self._feed(event)
        if self.after_round is not None:
            self.after_round(mono)

    def _feed(self, event: Event) -> None:
        acts = self.acts
        for effect in self.node.step(event, self.now):
            acts[type(effect)](effect)

    def _feed_frames(self, event: Received | Offered) -> None:
        acts, after = self.acts, self.after_frames
        began = 0 if after is None else time.monotonic_ns()
        for effect in self.node.step(event, self.now):
            acts[type(effect)](effect)
        if after is not None and self.timed:
            after(began, sum(self.taken) if isinstance(event, Offered) else 1)

    def _feed_backlog(self, conn: Connection) -> None:
        """Feed the node the frames of a connection that had to wait, because the node had paused it or the peer had not
        read earlier responses."""
        while conn.backlog and not conn.paused and not conn.closing and conn.outbox.size <= conn.full:
            self._feed_frames(Received(conn.id, conn.backlog.popleft()))
        if conn in self.net.unread and not conn.backlog:
            self._serve_socket(conn, READ, self.now.mono)
            self._deliver()
        self.net.touched[conn] = None

    def _deadline(self) -> Instant | None:
        earliest = self.node.deadline
        network_deadline = self.net.deadline
        if network_deadline is not None and (earliest is None or network_deadline < earliest):
            earliest = network_deadline
        if self.stop_by is not None and (earliest is None or self.stop_by < earliest):
            earliest = self.stop_by
        return earliest

    def _expire(self) -> None:
        """Run a round for all deadlines that have passed."""
        self.now = look()
        mono = self.now.mono
        self.net.expire(mono)
        deadline = self.node.deadline
        if deadline is not None and deadline <= mono:
            self._feed(Woke())
        if self.stop_by is not None and self.stop_by <= mono:
            self._halt(Halt(f"not stopped within {self.limits.stop_ms_max} ms"))
        self._settle(mono)

    def _arm(self, due: Instant | None) -> None:
        """Set the hub's single timer to `due`, unless it is already set earlier: an early wake-up costs less than
        moving the timer."""
        if due is not None and (self.armed is None or due < self.armed):
            self.armed = due
            self.timer.deadline = trio.current_time() + max(0, due - time.monotonic_ns()) / 1e9

    def _busy_poll(self) -> list[tuple[int, int]]:
        poll, end = self.net.poller.poll, time.monotonic_ns() + self.busy_poll_us * 1000
        ready = poll(0)
        while not ready and time.monotonic_ns() < end:
            os.sched_yield()
            ready = poll(0)
        return ready

    def _clean(self, effect: Clean) -> None:
        if self.cleaning is None:
            from odradek.io.broker.cleaning import Cleaning  # noqa: PLC0415 (start-up must not pay for it)

            self.cleaning = Cleaning(self.disk.root, self.ring)
        self.cleaning.begin(effect)

    def _stop_cleaning(self, effect: StopCleaning) -> None:
        assert self.cleaning is not None
        self.cleaning.stop()

    def _note(self, note: Note) -> None:
        try:
            if note.text == JOINING_QUORUM:
                self.net.listeners.join()
            elif note.text == MEASURE:
                self.request_time = RequestTime() if note.fields["wanted"] else None
            elif note.text == READY and not self.ready:
                self.ready = True
                if self.stop_by is None:
                    self.net.listeners.serve()
                if note.fields.get("clean") is False:
                    heap.trim()  # Recovery held the whole journal in memory.
                self.on_ready()
        except OSError as error:
            self._halt(Halt(f"cannot listen: {error.strerror}"))
        if note.text in self.on_note:
            self.on_note[note.text](note.fields)
        self.tell(note.text, **note.fields)

    def _halt(self, halt: Halt) -> None:
        if self.why is None:
            self.why = halt.why
