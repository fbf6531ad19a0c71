"""This module keeps the node's connections, and decides which of their sockets are read and written. It does not look
into frames.

Invariant: a connection is registered with the poller for exactly what it can use.  It is registered for reading unless
it is paused, frames of it wait for the node, its unfinished frame waits for memory, or the peer does not read its
responses or has ended its input.  It is registered for writing only while responses wait for the socket.  For each
`Opened` there is exactly one `Closed`.
"""

import contextlib
import errno
import socket
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import attrs

from odradek.core.base.notes import CLOSED_FOR_BOUND, CONNECTION_REFUSED, TLS_ON_PLAIN_LISTENER
from odradek.core.effects import Close, Dial, Pause, Resume, Send
from odradek.core.errors import NO_SETTING
from odradek.core.events import Closed, Event, InputEnded, Opened, Transferring, Unreadable
from odradek.core.limits import Limits
from odradek.core.types import MS, ConnId, Instant
from odradek.io.base.clock import now as look
from odradek.io.base.system import system
from odradek.io.broker.network.dialling import Dialler
from odradek.io.broker.network.inbox import ANSWER_BYTES_MIN, END_OF_INPUT, SPEAKS_TLS, Inbox, Receiver
from odradek.io.broker.network.listening import Entrance, Listeners
from odradek.io.broker.network.outbox import Lost, NotCached, NotRead, Outbox, Shelf, Stream
from odradek.io.broker.network.progress import ProgressWatch
from odradek.io.broker.storage.reading import ReadJob

if TYPE_CHECKING:
    from odradek.io.broker.network.tls.handshakes import Greeted, Handshakes

READ: Final = system.READ
WRITE: Final = system.WRITE
BROKEN: Final = system.BROKEN
NEVER: Final[Instant] = 1 << 62
OUT_OF_FILES: Final = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)
CLOSED_FOR_MEMORY: Final = "memory is short, slowest connection closed"
MEMORY_NEEDED: Final = "its memory is needed"

ARRIVAL_CHECK_MS_MIN: Final = 10
"""No poller reports when the rest of a frame that waits for memory has arrived. It is checked at this interval."""
ARRIVAL_CHECKS_PER_MS: Final = 20
"""With many waiting frames, the interval grows so that this rate is kept. Each check takes about two microseconds."""

Address = tuple[str, int]


class Connection:
    """A `Connection` is one socket with its inbox and outbox. Its id is positive if it was accepted, and negative if
    the node opened it."""

    __slots__ = (
        "backlog",
        "claims_node",
        "closing",
        "counted",
        "fed_in",
        "full",
        "id",
        "inbox",
        "interest",
        "is_between_nodes",
        "listener",
        "outbox",
        "paused",
        "peer",
        "receiver",
        "sock",
        "stream",
    )

    def __init__(self, conn: ConnId, sock: socket.socket, peer: Address, receiver: Receiver, limits: Limits) -> None:
        self.id = conn
        self.sock = sock
        self.stream: Stream = sock
        """What is read and written: the socket, or TLS over it."""
        with contextlib.suppress(OSError):  # macOS refuses this when the peer has closed; the next read shows that.
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)  # As in Kafka, with the system's intervals.
        self.peer = peer
        self.listener = ""
        """The name of the listener that has accepted the connection."""
        self.is_between_nodes = conn < 0
        self.claims_node = False
        """Whether the peer has introduced itself as a node, which proves nothing."""
        self.receiver = receiver
        self.full = limits.send_pause_bytes if conn > 0 else NEVER
        """The limit on unsent response bytes: while the outbox holds more than this, no further requests are read from
        the connection."""
        self.inbox = Inbox()
        self.outbox = Outbox(limits.send_piece_bytes)
        self.backlog: deque[memoryview] = deque()
        """Frames that were read, but that the node could not take yet, for example because of a pause."""
        self.interest = READ
        """The events for which the socket is registered with the poller."""
        self.paused = False
        self.closing = False
        self.counted = 0
        """How many bytes of this connection's send queue are currently included in `Network.memory`, the total over all
        connections."""
        self.fed_in: Instant = 0
        """The start of the last round in which this connection has had its share of the hub's time."""

    def unread_bytes(self) -> int:
        """Return how many bytes have arrived that were not read yet. With TLS, their plaintext is a little shorter."""
        stream = self.stream
        return system.unread_bytes(self.sock) + (0 if isinstance(stream, socket.socket) else stream.buffered_bytes)


class Network:
    """A `Network` holds all sockets of one node, and collects their events in `events` for the hub (`driver.py`).

    `tell(text, **fields)` logs a note.  `ring()` wakes the hub.

    The rules for clients do not hold for connections that the node opened.  These are not counted, may be silent, and
    the sender of a request decides how long a frame may take.  They are read even while much waits to be sent:
    otherwise two nodes, each with much to send, would wait for each other.
    """

    def __init__(self, limits: Limits, shelf: Shelf, log: Callable[..., None], ring: Callable[[], None]) -> None:
        self.limits = limits
        self.shelf = shelf
        """The node's disk, as far as the network needs it: it keeps open the files from which responses send byte
        ranges, and frees descriptors for new connections."""
        self.tell = log
        self.poller = system.poller()
        self.receiver = Receiver(limits)
        response_limits = attrs.evolve(limits, frame_bytes_max=limits.answer_frame_bytes_max)
        self.answers = Receiver(response_limits, ANSWER_BYTES_MIN, self.receiver.shared)
        """The receiver for responses, on the connections that this node opened."""
        node_limits = attrs.evolve(limits, partial_bytes_total=limits.partial_bytes_total // 4)
        self.node_receiver = Receiver(node_limits, shared=self.receiver.shared)
        """The receiver for the requests of other nodes. It has a memory budget that clients cannot use up."""
        self.claimant_receiver = Receiver(node_limits, shared=self.receiver.shared)
        """The receiver for connections that claim to be those of nodes. The first fetch of a follower proves that
        claim, and can be large. It must not wait for the requests of producers, because these wait for it."""
        self.dialler = Dialler(self.poller, limits, ring, self._dialled, self._dial_failed, self.tell)
        self.events: list[Event] = []
        self.listeners = Listeners(self.poller)
        self.entrances: dict[int, Entrance] = {}
        """The listeners with TLS or SASL, by port."""
        self.handshakes: Handshakes | None = None
        self.unread: dict[Connection, None] = {}
        """The TLS connections for which OpenSSL holds received bytes that have not been read yet."""
        self.by_fd: dict[int, Connection] = {}
        self.by_id: dict[ConnId, Connection] = {}
        self.clients_max = limits.connections_max
        """The most connections of clients that the node can ever want, whatever its dynamic settings are."""
        self.host_clients_max = limits.connections_per_host
        """The same for the connections from one host."""
        self.headroom = 0
        """How many connections are accepted beyond the limits for clients, because only the node can find out whose
        they are (see `core/connections/reserve.py`)."""
        self.clients = 0
        self.hosts: dict[str, int] = {}
        """The number of accepted connections from each host."""
        self.touched: dict[Connection, None] = {}
        """Connections for which `flush` must send data or update the registration."""
        self.starving: dict[Inbox, Connection] = {}
        """The connections that are not read because their unfinished frames wait for memory, by their inboxes."""
        self.next_arrival_check: Instant = 0
        self.spare_bytes: Callable[[], int] = lambda: 0
        """Returns how much more memory the node can take within its target, which may be negative."""
        self.resumed: dict[Connection, None] = {}
        """The connections that can be served again, and that have input which no poller will report: frames that were
        read earlier, or bytes that TLS has already decrypted. The event loop feeds that input to the node."""
        self.progress = ProgressWatch(limits)
        self.last_id = 0
        self.memory = 0
        """The bytes of unsent responses that are in memory, over all connections."""
        self.acts: dict[type, Callable[[Any], None]] = {
            Dial: self.dial,
            Send: self.send,
            Close: self.close_gently,
            Pause: self.pause,
            Resume: self.resume,
        }

    # Listening ---------------------------------------------------------------------------------------------------

    def accept(self, listener: socket.socket, now: Instant) -> None:
        """Accept waiting clients, at most `limits.accepts_per_round` in one call. A connection that exceeds the limits
        on the number of connections by more than `headroom` is closed at once."""
        limits = self.limits
        name, receiver = self.entrances.get(listener.getsockname()[1], ("", self.receiver))
        for _ in range(limits.accepts_per_round):
            if self.handshakes is not None and not self.handshakes.make_way(name, now):
                self.listeners.rest(now)
                return
            if not self.shelf.make_way(self.clients + 1):
                self.listeners.rest(now)  # Files are being closed to free a descriptor.
                return
            try:
                sock, peer = listener.accept()
            except BlockingIOError:
                return
            except OSError as error:
                if error.errno in OUT_OF_FILES:
                    self.listeners.rest(now)
                    if self.handshakes is not None and self.handshakes.end_overdue(None, now):
                        return
                    self.tell("no file left for a connection", level="error", error=error.strerror)
                    return
                continue  # The client closed the connection while it waited.
            if not peer:  # macOS has no address for a client that has closed the connection.
                sock.close()
                continue
            host, port = str(peer[0]), int(peer[1])
            if not self._has_slot_for(host, now):
                sock.close()
                self.tell(CONNECTION_REFUSED, level="warning", peer=host, limit="ulimit -n", bound=self.clients)
                continue
            sock.settimeout(0)  # Non-blocking.
            self.clients += 1
            self.hosts[host] = self.hosts.get(host, 0) + 1
            self.last_id += 1
            conn = Connection(ConnId(self.last_id), sock, (host, port), receiver, limits)
            conn.listener = self.listeners.names.get(listener, "")
            self._connected(conn, name, None, now)

    def _has_slot_for(self, host: str, now: Instant) -> bool:
        """Return whether a further connection from this host may stay. An overdue TLS handshake makes way for it."""
        is_host_full = self.hosts.get(host, 0) >= self.host_clients_max + self.headroom
        if not is_host_full and self.clients < self.clients_max + self.headroom:
            return True
        return self.handshakes is not None and self.handshakes.end_overdue(host if is_host_full else None, now)

    def _connected(self, conn: Connection, listener: str, dialled: str | None, now: Instant) -> None:
        """Start the TLS handshake of a new connection, or report the connection to the node at once if its listener has
        no TLS."""
        if self.handshakes is not None and listener in self.handshakes.listeners:
            self.handshakes.begin(conn, listener, dialled, partial(self._handshake_ended, conn), now)
        else:
            self._opened(conn, None)

    def _handshake_ended(self, conn: Connection, handshake: Greeted | None, now: Instant) -> None:
        if handshake is not None:
            conn.stream = handshake.stream
            handshake.stream.on_unread = partial(self._has_unread, conn)
            self._has_unread(conn, handshake.stream.unread)
            self._opened(conn, handshake.subject)
            return
        conn.sock.close()
        if conn.id > 0:
            self._uncount(conn)
        else:
            self.events.append(Closed(conn.id))

    def _uncount(self, conn: Connection) -> None:
        host = conn.peer[0]
        self.clients -= 1
        self.shelf.make_way(self.clients)
        self.hosts[host] -= 1
        if not self.hosts[host]:
            del self.hosts[host]

    def admit(self, conn_id: ConnId) -> None:
        """Allow frames of the full size on a connection whose client has authenticated."""
        conn = self.by_id.get(conn_id)
        if conn is not None and not conn.is_between_nodes:
            self._change_receiver(conn, self.claimant_receiver if conn.claims_node else self.receiver)

    def admit_claimant(self, conn_id: ConnId) -> None:
        """Let a connection that claims to be another node's use the memory for such claims, after its login."""
        conn = self.by_id.get(conn_id)
        if conn is not None:
            conn.claims_node = True
            if conn.receiver is self.receiver:
                self._change_receiver(conn, self.claimant_receiver)

    def admit_node(self, conn_id: ConnId) -> None:
        """Take a connection that has proved to be another node's out of the competition of clients for memory."""
        conn = self.by_id.get(conn_id)
        if conn is not None:
            conn.is_between_nodes = True
            self._change_receiver(conn, self.node_receiver)

    def _change_receiver(self, conn: Connection, receiver: Receiver) -> None:
        conn.receiver.hand_over(conn.inbox, receiver)
        conn.receiver = receiver
        if self.starving.pop(conn.inbox, None) is not None:
            self.touched[conn] = None

    def _opened(self, conn: Connection, subject: str | None) -> None:
        sock = conn.sock
        local = sock.getsockname()
        self.by_fd[sock.fileno()] = conn
        self.by_id[conn.id] = conn
        self.poller.register(sock.fileno(), READ)
        self.events.append(Opened(conn.id, conn.peer, (str(local[0]), int(local[1])), subject, conn.listener))

    # Connecting --------------------------------------------------------------------------------------------------

    def dial(self, effect: Dial) -> None:
        """Connect to another node."""
        self.dialler.begin(effect, look().mono)

    def collect(self, now: Instant) -> None:
        """Continue with the name lookups and handshake steps that threads have finished."""
        self.dialler.collect(now)
        if self.handshakes is not None:
            self.handshakes.collect(now)

    def ready(self, fd: int, now: Instant) -> None:
        """Handle a ready socket that is still connecting, or is in its TLS handshake."""
        if fd in self.dialler.by_fd:
            self.dialler.ready(fd, now)
        elif self.handshakes is not None and fd in self.handshakes.by_fd:
            self.handshakes.ready(fd, now)

    def _dialled(self, dial: Dial, sock: socket.socket, peer: Address, now: Instant) -> None:
        self._connected(Connection(dial.conn, sock, peer, self.answers, self.limits), dial.listener, dial.host, now)

    def _dial_failed(self, dial: Dial, why: str, was_refused: bool) -> None:
        self.events.append(Closed(dial.conn, was_refused))
        self.tell("cannot connect", level="debug", conn=dial.conn, peer=f"{dial.host}:{dial.port}", why=why)

    # Reading -----------------------------------------------------------------------------------------------------

    def receive(self, conn: Connection, now: Instant) -> list[memoryview]:
        """Read from a connection, and return the frames that are now complete."""
        inbox, receiver = conn.inbox, conn.receiver
        if not (inbox.started and inbox.needs_memory) or receiver.request_memory(inbox):
            frames = receiver.receive(inbox, conn.stream, now)
        elif receiver.may_pass(inbox, unread_bytes := conn.unread_bytes()):
            frames = receiver.receive_arrived(inbox, conn.stream)
        else:
            receiver.wait_for_memory(inbox, unread_bytes)
            self.starving[inbox] = conn
            self.touched[conn] = None
            return []
        if inbox.started or conn.outbox.size:
            self.progress.moved[conn] = None
        return frames

    def end_input(self, conn: Connection) -> None:
        """Handle a connection from which nothing more can be read, after its frames were delivered.

        A client still gets the responses to its earlier requests if it has only shut down its sending side, or if its
        next frame is refused. The node then closes that connection.
        """
        inbox = conn.inbox
        self._log_rejected_frame(conn)
        if conn.id < 0 or not (inbox.is_refused or inbox.gone == END_OF_INPUT):
            self.drop(conn, inbox.gone)
        elif conn.backlog and not inbox.is_refused:
            inbox.gone = ""  # The end is read again after the frames that precede it.
        else:
            conn.backlog.clear()
            conn.receiver.count_undelivered(inbox, 0)
            self._drop_unfinished_frame(conn)
            self.unread.pop(conn, None)
            self.events.append(InputEnded(conn.id))
            self._register(conn)

    def _refuse_input(self, conn: Connection, why: str) -> None:
        """Discard a client's unfinished request, and let the node close the connection after the earlier ones."""
        conn.inbox.gone = why
        conn.inbox.is_refused = True
        self.end_input(conn)

    def _log_rejected_frame(self, conn: Connection) -> None:
        """Log why a frame is not read, if the peer's or the node's settings can change that."""
        oversized = conn.inbox.oversized
        if conn.inbox.gone == SPEAKS_TLS:
            advice = "the client's security.protocol must be PLAINTEXT or SASL_PLAINTEXT, or it must use another port"
            self.tell(TLS_ON_PLAIN_LISTENER, level="warning", peer=conn.peer[0], listener=conn.listener, advice=advice)
        elif oversized is not None:
            is_before_login = conn.receiver not in self._full_size_receivers()
            setting = "sasl.server.max.receive.size" if is_before_login else "socket.request.max.bytes"
            bound = f"{conn.inbox.gone} is announced, and {conn.receiver.frame_bytes_max} are allowed"
            self._log_bound(conn, bound, setting, client_id=oversized.client_id[:255] if conn.id > 0 else "")

    def _log_bound(self, conn: Connection, bound: str, setting: str, **client: str) -> None:
        where = {"peer": conn.peer[0], "listener": conn.listener}
        self.tell(CLOSED_FOR_BOUND, level="warning", **client, **where, bound=bound, setting=setting)

    def _full_size_receivers(self) -> list[Receiver]:
        """Return the receivers for all connections but those that have yet to log in."""
        return [self.receiver, self.node_receiver, self.claimant_receiver, self.answers]

    def _receivers(self) -> list[Receiver]:
        before_login = [entrance.receiver for entrance in self.entrances.values()]
        return self._full_size_receivers() + [receiver for receiver in before_login if receiver is not self.receiver]

    def _drop_unfinished_frame(self, conn: Connection) -> None:
        conn.receiver.drop(conn.inbox)
        self.starving.pop(conn.inbox, None)

    def _has_unread(self, conn: Connection, unread: bool) -> None:
        if unread:
            self.unread[conn] = self.touched[conn] = None
        else:
            self.unread.pop(conn, None)

    def resume_starved(self) -> None:
        """Resume reading those connections whose frames have waited for memory, and can have it now."""
        for receiver in self._receivers():
            for inbox in receiver.budget.grant_waiting():
                if (conn := self.starving.pop(inbox, None)) is not None:  # `_resume_arrived` may have resumed it.
                    self.touched[conn] = None

    def _resume_arrived(self, now: Instant) -> None:
        """Resume reading those connections whose frames wait for memory, and have arrived meanwhile. They keep their
        turns in the budget, in case they cannot pass when they are read."""
        self.next_arrival_check = now + max(ARRIVAL_CHECK_MS_MIN, len(self.starving) // ARRIVAL_CHECKS_PER_MS) * MS
        for inbox, conn in list(self.starving.items()):
            if conn.receiver.may_pass(inbox, conn.unread_bytes()):
                del self.starving[inbox]
                self.touched[conn] = None

    # Effects -----------------------------------------------------------------------------------------------------

    def send(self, effect: Send) -> None:
        """Queue a response; `flush` sends it.  A closed connection is ignored."""
        conn = self.by_id.get(effect[0])
        if conn is None or conn.closing:
            return
        conn.outbox.put(effect[1], self.shelf)
        self.touched[conn] = None

    def close_gently(self, effect: Close) -> None:
        """Close the connection when everything that was queued before is sent."""
        conn = self.by_id.get(effect.conn)
        if conn is not None:
            conn.closing = True
            self.touched[conn] = None
        elif self.dialler.give_up(effect.conn):
            self.events.append(Closed(effect.conn))
        elif self.handshakes is not None and effect.conn < 0:
            self.handshakes.give_up(effect.conn, look().mono)

    def pause(self, effect: Pause) -> None:
        """Stop reading this connection."""
        conn = self.by_id.get(effect.conn)
        if conn is not None:
            conn.paused = True
            self.touched[conn] = None

    def resume(self, effect: Resume) -> None:
        """Start reading a paused connection again. Frames that were read before the pause are delivered to the node
        first; for that, the connection is added to `resumed`."""
        conn = self.by_id.get(effect.conn)
        if conn is not None and conn.paused:
            conn.paused = False
            self.touched[conn] = None
            if conn.backlog:
                self.resumed[conn] = None

    # The end of a round ------------------------------------------------------------------------------------------

    def flush(self) -> None:
        """Send the queued responses, those of each connection together. Then update the events for which each
        connection is registered with the poller."""
        touched, self.touched = self.touched, {}
        for conn in touched:
            if conn.id not in self.by_id:
                continue
            outbox = conn.outbox
            if outbox.queue or outbox.lost:
                self._send(conn)
                if conn.id not in self.by_id:
                    continue
            if outbox.queue or conn.closing or conn.paused or conn.backlog or self.starving or conn.interest != READ:
                self._register(conn)
            if self.unread and conn.interest & READ and conn in self.unread:
                self.resumed[conn] = None

    def _register(self, conn: Connection) -> None:
        """Register a connection with the poller for the events that it can use now. A closing connection is closed once
        everything is sent."""
        outbox = conn.outbox
        if conn.closing and not outbox.queue:
            self.drop(conn, conn.inbox.gone or "closed by the broker")
            return
        full = outbox.size > conn.full
        if conn.backlog and not (full or conn.paused or conn.closing):
            self.resumed[conn] = None
        inbox = conn.inbox
        is_suspended = full or conn.paused or conn.closing or bool(conn.backlog or inbox.gone)
        if is_suspended and inbox.started:
            conn.receiver.budget.suspend(inbox, inbox.buffer_bytes)
            self.starving.pop(inbox, None)
        wanted = 0 if is_suspended or inbox in self.starving else READ
        if outbox.queue and not outbox.is_loading:
            wanted |= WRITE
        if wanted != conn.interest:
            if wanted & ~conn.interest & READ:
                self.progress.reading_resumed(conn)
            self.poller.modify(conn.sock.fileno(), wanted)
            conn.interest = wanted

    def _loaded(self, conn: Connection, job: ReadJob) -> None:
        """Continue to send, now that a thread has read the next bytes of a response."""
        if conn.id in self.by_id:
            self._send(conn, job)
            self.touched[conn] = None

    def _send(self, conn: Connection, loaded: ReadJob | None = None) -> None:
        outbox = conn.outbox
        size = outbox.size
        try:
            if loaded is not None:
                outbox.loaded(loaded, self.shelf)
            if not outbox.is_loading:
                outbox.flush(conn.stream, self.shelf, self.limits.send_bytes_per_round)
        except NotCached:
            outbox.load(self.shelf, partial(self._loaded, conn))
        except NotRead as fault:
            self.events.append(Unreadable(fault.file, fault.at, fault.why))
            self.drop(conn, "bytes of its response cannot be read", level="error")
            return
        except Lost:
            self.drop(conn, "bytes of its response were deleted", level="warning")
            return
        except OSError as error:
            self.drop(conn, error.strerror or "reset")
            return
        self.progress.sent_bytes += size - outbox.size
        if outbox.memory != conn.counted:
            self.memory += outbox.memory - conn.counted
            conn.counted = outbox.memory
        if not outbox.queue:
            return
        if outbox.size < size or conn not in self.progress.watched:
            self.progress.moved[conn] = None
        if self.memory > self.limits.send_bytes_total:
            for slowest in self.progress.slowest_readers():
                self._log_memory(slowest, "unsent responses", slowest.counted, self.limits.send_bytes_total)
                self.drop(slowest, MEMORY_NEEDED)
                if self.memory <= self.limits.send_bytes_total:
                    break

    def _log_memory(self, conn: Connection, held_for: str, held_bytes: int, total_bytes: int) -> None:
        peer = f"{conn.peer[0]}:{conn.peer[1]}"
        held = {"held_for": held_for, "held_bytes": held_bytes}
        self.tell(CLOSED_FOR_MEMORY, level="warning", peer=peer, **held, bound=total_bytes, setting=NO_SETTING)

    def drop(self, conn: Connection, why: str, level: str = "debug") -> None:
        """Close a connection at once, discarding its queued responses."""
        del self.by_id[conn.id]
        del self.by_fd[conn.sock.fileno()]
        host = conn.peer[0]
        if conn.id > 0:
            self._uncount(conn)
        if not isinstance(conn.stream, socket.socket):
            conn.stream.end()
            self.unread.pop(conn, None)
        self.memory -= conn.counted
        conn.outbox.clear(self.shelf)
        self._drop_unfinished_frame(conn)
        conn.receiver.count_undelivered(conn.inbox, 0)
        self.progress.forget(conn)
        self.resumed.pop(conn, None)
        conn.backlog.clear()
        self.events.append(Closed(conn.id))
        self.tell("connection closed", level=level, conn=conn.id, peer=f"{host}:{conn.peer[1]}", why=why)
        system.close_polled(self.poller, conn.sock)

    # Time --------------------------------------------------------------------------------------------------------

    @property
    def deadline(self) -> Instant | None:
        """When `expire` must be called next; None for never."""
        earliest = self.progress.next_check if self.progress.moved or self.progress.watched else None
        if self.starving:
            earliest = min(self.next_arrival_check, NEVER if earliest is None else earliest)
        accept_again = self.listeners.again
        if accept_again and (earliest is None or accept_again < earliest):
            earliest = accept_again
        if self.handshakes is not None and self.handshakes.by_fd:
            earliest = min(self.handshakes.deadline, earliest or NEVER)
        if self.dialler.attempts:
            dialling = self.dialler.deadline
            assert dialling is not None
            return dialling if earliest is None else min(earliest, dialling)
        return earliest

    def expire(self, now: Instant) -> None:
        """Close connections whose peers are too slow or were silent for too long."""
        if self.listeners.again and now >= self.listeners.again:
            self.listeners.resume()
        self.dialler.expire(now)
        if self.handshakes is not None:
            self.handshakes.expire(now)
        if self.starving and now >= self.next_arrival_check:
            self._resume_arrived(now)
        if now >= self.progress.next_check:
            self._check_progress(now)

    def _check_progress(self, now: Instant) -> None:
        stalled, transferring = self.progress.check(now)
        if transferring:
            self.events.append(Transferring(transferring))
        if traffic := self.progress.traffic(self._full_size_receivers()):
            self.events.append(traffic)
        for conn, why in stalled:
            stall_ms = self.limits.send_timeout_ms if conn.outbox.queue else self.limits.partial_grace_ms
            self._log_bound(conn, f"{why} for {stall_ms} ms", "connections.max.stall.ms")
            if conn.outbox.queue:
                self.drop(conn, why)
            else:
                self._refuse_input(conn, why)
        self._provide_for_slow_lines()
        for receiver in self._receivers():
            for conn in self.progress.slowest_senders(receiver):
                held_bytes = conn.inbox.buffer_bytes
                self._log_memory(conn, "an unfinished request", held_bytes, receiver.budget.total_bytes)
                self._refuse_input(conn, MEMORY_NEEDED)

    def _provide_for_slow_lines(self) -> None:
        """Let the requests on slow lines take memory that the node does not need, in addition to the budget of clients.

        A budget that keeps the node busy with quick senders serves only a few senders who need seconds for a request.
        """
        receiver, budget = self.receiver, self.receiver.budget
        lasting_bytes = 0
        for inbox in self.progress.lasting_frames(receiver):
            inbox.is_lasting = True
            lasting_bytes += inbox.size
        affordable_bytes = receiver.partial_bytes + self.spare_bytes() - budget.total_bytes if lasting_bytes else 0
        budget.extra_bytes = max(0, min(lasting_bytes, affordable_bytes))

    def close(self) -> None:
        """Close all listeners and connections, without reporting events to the node."""
        self.listeners.close()
        self.dialler.close()
        if self.handshakes is not None:
            self.handshakes.close()
        for conn in self.by_id.values():
            conn.outbox.clear(self.shelf)
            with contextlib.suppress(OSError):
                conn.sock.close()
        self.by_id.clear()
        self.by_fd.clear()
        self.poller.close()
