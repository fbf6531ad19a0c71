"""This module runs the TLS handshakes of a node, on accepted connections and on those that the node opens.

The hub moves the bytes, and OpenSSL computes in a thread, so that handshakes do not hold up requests.

A Java consumer advances its handshake only while it polls. So a client's handshake ends like an idle connection, and
earlier only if its slot or its descriptor is needed.

Invariant: each handshake ends once, within its time.  The hub does not touch a handshake while the thread works on it.
"""

import errno
import socket
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from typing import TYPE_CHECKING, Any, NamedTuple

from odradek.core.base.notes import HANDSHAKE_FAILED, NODE_HANDSHAKE_FAILED
from odradek.core.events import HandshakeFailed
from odradek.core.limits import Limits
from odradek.core.types import MS, ConnId, Instant
from odradek.io.base.system import Poller, system
from odradek.io.base.tls.contexts import reason
from odradek.io.base.tls.subjects import subject_of
from odradek.io.broker.network.tls.certificates import Certificates
from odradek.io.broker.network.tls.closings import Closings
from odradek.io.broker.network.tls.stream import Engine, TlsStream

if TYPE_CHECKING:
    from odradek.io.broker.network.net import Connection

RECEIVED_BYTES_MAX = 128 * 1024
HANDSHAKE_RECORD = 0x16
FAIR_MS = 1000
"""When a listener has its maximum of TLS handshakes in progress, a new client displaces the oldest handshake, but only
if that one has run for at least this long."""

CLOSED = "the other side closed the connection, as it does when it stops"
KEEPS_CLOSING = "the other side keeps closing the connection: it may not speak TLS, or refuse this side's certificate"


class Greeted(NamedTuple):
    """`Greeted` is the result of a successful handshake. `subject` is the subject of the client's certificate, if
    any."""

    stream: TlsStream
    subject: str | None


Ended = Callable[[Greeted | None, Instant], None]
"""The callback that is called at the end of a TLS handshake, and takes over the socket again. Its first argument is the
handshake's result, or None after a failure."""


class Handshake:
    """A `Handshake` is the state of one handshake in progress."""

    def __init__(self, conn: Connection, listener: str, host: str | None, ended: Ended, now: Instant) -> None:
        self.conn = conn.id
        self.sock = conn.sock
        self.peer = conn.peer[0] if host is None else f"{host}:{conn.peer[1]}"
        self.listener = listener
        self.host = host
        """The host name that this node connected to; None for an accepted connection."""
        self.ended = ended
        self.began = now
        self.engine: Engine | None = None
        """The OpenSSL state of the connection, or None until the client has sent its first bytes."""
        self.interest = 0
        """The poller events that the socket is registered for; 0 while the thread computes."""
        self.received = 0
        self.unsent = b""
        self.complete = False
        self.refused = False
        """Whether the handshake has failed. The alert is then sent, and the socket is read until the peer closes,
        because a reset could overtake the alert."""

    @property
    def is_failure_new(self) -> bool:
        """Whether a failure is still to be reported. That of a client which has sent nothing is never reported: it is
        a health check or a port scan."""
        return not self.refused and (self.received > 0 or self.host is not None)


class Handshakes:
    """`Handshakes` holds all handshakes of a node that are in progress. `ring()` wakes the hub, which then calls
    `collect`."""

    def __init__(
        self,
        poller: Poller,
        limits: Limits,
        ring: Callable[[], None],
        log: Callable[..., None],
        listeners: Mapping[str, Certificates],
    ) -> None:
        self.listeners = listeners
        """The certificates of each listener that uses TLS."""
        self.poller = poller
        self.limits = limits
        self._handshakes_max = limits.handshakes_max
        self.ring = ring
        self.tell = log
        self.on_failure: Callable[[HandshakeFailed], None] | None = None
        """If set, it is called for each failed handshake of a client."""
        self.by_fd: dict[int, Handshake] = {}
        """The handshakes by descriptor, the oldest first."""
        self._accepted: dict[str, dict[Handshake, None]] = {}
        """The handshakes of accepted connections by listener, the oldest first, except those in `_silent`."""
        self._silent: dict[str, dict[Handshake, None]] = {}
        """For each listener that nodes use, the handshakes whose clients have sent nothing yet, the oldest first."""
        self._idle_at: dict[Handshake, Instant] = {}
        """When each handshake of a client will have been idle for too long, the earliest first."""
        self._late_at: dict[Handshake, Instant] = {}
        """The deadlines of the handshakes that this node has begun, and of those that have failed, the earliest
        first."""
        self._closings = Closings()
        self._thread = ThreadPoolExecutor(1, "tls")
        self._computed: deque[tuple[Handshake, Future[bool]]] = deque()

    def expect_nodes(self, listeners: Iterable[str]) -> None:
        """Count silent clients apart on these listeners. They cost only a descriptor, and a node that waited behind
        them in the kernel's queue would time out. A node sends its first bytes at once.

        From now on the handshakes also fit into the reserve of connections, so that they crowd out no node.
        """
        self._silent = {listener: {} for listener in listeners} | self._silent
        self._handshakes_max = min(self.limits.handshakes_max, self.limits.reserved_connections)

    def make_way(self, listener: str, now: Instant) -> bool:
        """Return whether a listener may accept another client; at its limit, this ends its oldest handshake if that has
        had `FAIR_MS`. Each listener has its own limit."""
        accepted = self._accepted.setdefault(listener, {})
        while len(accepted) >= self._handshakes_max:
            oldest = next(iter(accepted))
            if now - oldest.began < FAIR_MS * MS or not oldest.interest:
                return False
            self._fail(oldest, f"its slot is needed: a listener has at most {len(accepted)} handshakes at a time", now)
        return True

    def end_overdue(self, host: str | None, now: Instant) -> bool:
        """Free a descriptor for a new client: end the handshake of a client that has taken longer than
        `limits.dial_ms_max`, and comes from `host` unless that is None. Returns whether there was one."""
        for handshake in self.by_fd.values():
            if now - handshake.began < self.limits.dial_ms_max * MS:
                break
            if handshake.host is None and handshake.interest and host in (None, handshake.peer):
                self._fail(handshake, "its descriptor is needed: raise the limit on open files with ulimit -n", now)
                return True
        return False

    def begin(self, conn: Connection, listener: str, host: str | None, ended: Ended, now: Instant) -> None:
        """Start a handshake on a connected socket, and own the socket until `ended` is called. `host` is None for an
        accepted connection."""
        handshake = self.by_fd[conn.sock.fileno()] = Handshake(conn, listener, host, ended, now)
        if handshake.host is None:
            silent = self._silent.get(listener)
            if silent and len(silent) >= self.limits.reserved_connections:
                self._end(next(iter(silent)), None, now)
            (self._accepted[listener] if silent is None else silent)[handshake] = None
            self._idle_at[handshake] = now + self.limits.idle_ms_max * MS
            self._wait(handshake, system.READ)
        else:
            self._late_at[handshake] = now + self.limits.dial_ms_max * MS
            self._guarded(handshake, now, self._compute, b"")

    def ready(self, fd: int, now: Instant) -> None:
        """Continue the handshake whose socket can be read or written."""
        handshake = self.by_fd[fd]
        if handshake.interest:
            self._guarded(handshake, now, self._send if handshake.unsent else self._receive, now)

    def collect(self, now: Instant) -> None:
        """Continue the handshakes for which the thread has finished a step."""
        while self._computed:
            handshake, result = self._computed.popleft()
            if self.by_fd.get(handshake.sock.fileno()) is not handshake:
                continue
            assert handshake.engine is not None
            error = result.exception()
            if isinstance(error, OSError):
                self._report(handshake, reason(error), now)
            else:
                handshake.complete = result.result()
            handshake.unsent = handshake.engine.outgoing.read()
            self._guarded(handshake, now, self._send, now)

    def _guarded(self, handshake: Handshake, now: Instant, act: Callable[[Handshake, Any], None], value: Any) -> None:
        try:
            act(handshake, value)
        except BlockingIOError:
            self._wait(handshake, system.WRITE if handshake.unsent else system.READ)
        except ConnectionError:
            self._peer_closed(handshake, now)
        except OSError as error:
            self._fail(handshake, reason(error), now)
        except ValueError:
            self._fail(handshake, "the host name or the certificate is malformed", now)

    def _receive(self, handshake: Handshake, now: Instant) -> None:
        data = handshake.sock.recv(RECEIVED_BYTES_MAX // 4)
        handshake.received += len(data)
        if not data:
            raise ConnectionError
        if self._idle_at.pop(handshake, None) is not None:
            self._idle_at[handshake] = now + self.limits.idle_ms_max * MS
        if handshake in self._silent.get(handshake.listener, ()):
            del self._silent[handshake.listener][handshake]
            self._accepted[handshake.listener][handshake] = None
        if handshake.received > RECEIVED_BYTES_MAX:
            raise OSError(errno.EPROTO, "the handshake is too long")
        if handshake.engine is None and data[0] != HANDSHAKE_RECORD:
            # No alert: a client without TLS would take it for the size of a response, 352 MB (KAFKA-4090).
            self._fail(handshake, "the client does not speak TLS: its security.protocol must be SSL or SASL_SSL", now)
        elif not handshake.refused:
            self._compute(handshake, data)

    def _compute(self, handshake: Handshake, data: bytes) -> None:
        def computed(result: Future[bool]) -> None:
            self._computed.append((handshake, result))
            self.ring()

        certificates = self.listeners[handshake.listener]
        handshake.engine = handshake.engine or Engine(
            certificates.server if handshake.host is None else certificates.client, handshake.host
        )
        handshake.engine.incoming.write(data)
        self._wait(handshake, 0)
        self._thread.submit(handshake.engine.shake).add_done_callback(computed)

    def _send(self, handshake: Handshake, now: Instant) -> None:
        assert handshake.engine is not None
        while handshake.unsent:
            handshake.unsent = handshake.unsent[handshake.sock.send(handshake.unsent) :]
        if handshake.complete:
            self._closings.forget(handshake.listener, handshake.peer)
            certificate = handshake.engine.tls.getpeercert(binary_form=True) if handshake.host is None else None
            subject = subject_of(certificate) if certificate else None
            stream = TlsStream(handshake.sock, handshake.engine, self.limits.tls_piece_bytes)
            self._end(handshake, Greeted(stream, subject), now)
            return
        if handshake.refused:
            handshake.sock.shutdown(socket.SHUT_WR)
        self._wait(handshake, system.READ)

    def _wait(self, handshake: Handshake, interest: int) -> None:
        if handshake.interest:
            self.poller.unregister(handshake.sock.fileno())
        if interest:
            self.poller.register(handshake.sock.fileno(), interest)
        handshake.interest = interest

    def _peer_closed(self, handshake: Handshake, now: Instant) -> None:
        """End a handshake whose peer has closed the connection. That is a warning only if the peer keeps doing it."""
        if handshake.is_failure_new and self._closings.record(handshake.listener, handshake.peer, now):
            self._report(handshake, KEEPS_CLOSING, now)
        else:
            self._report(handshake, CLOSED, now, level="debug")
        self._end(handshake, None, now)

    def _report(self, handshake: Handshake, why: str, now: Instant, level: str = "warning") -> None:
        """Mark the handshake as failed, and log that once."""
        if handshake.is_failure_new:
            text = HANDSHAKE_FAILED if handshake.host is None else NODE_HANDSHAKE_FAILED
            self.tell(text, level=level, peer=handshake.peer, listener=handshake.listener, why=why)
            if handshake.host is None and self.on_failure is not None:
                self.on_failure(HandshakeFailed(handshake.peer, handshake.listener, why))
        handshake.refused = True
        if self._idle_at.pop(handshake, None) is not None:
            self._late_at[handshake] = now + self.limits.dial_ms_max * MS

    def _fail(self, handshake: Handshake, why: str, now: Instant) -> None:
        self._report(handshake, why, now)
        self._end(handshake, None, now)

    def _end(self, handshake: Handshake, result: Greeted | None, now: Instant) -> None:
        self._wait(handshake, 0)
        del self.by_fd[handshake.sock.fileno()]
        self._idle_at.pop(handshake, None)
        self._late_at.pop(handshake, None)
        if handshake.host is None:
            self._accepted[handshake.listener].pop(handshake, None)
            self._silent.get(handshake.listener, {}).pop(handshake, None)
        handshake.engine = None
        handshake.ended(result, now)

    def give_up(self, conn: ConnId, now: Instant) -> None:
        """End the handshake of a connection that the node no longer wants, if there is one."""
        for handshake in [candidate for candidate in self.by_fd.values() if candidate.conn == conn]:
            self._end(handshake, None, now)

    @property
    def deadline(self) -> Instant:
        """When `expire` must be called next, while there are handshakes."""
        return min(next(iter(deadlines.values())) for deadlines in (self._idle_at, self._late_at) if deadlines)

    def expire(self, now: Instant) -> None:
        """End the handshakes that take too long."""
        idle = f"the client was silent for connections.max.idle.ms ({self.limits.idle_ms_max})"
        for deadlines, why in ((self._idle_at, idle), (self._late_at, "the handshake took too long")):
            while deadlines and next(iter(deadlines.values())) <= now:
                self._fail(next(iter(deadlines)), why, now)

    def close(self) -> None:
        """Close all sockets, without calling `ended`."""
        self._thread.shutdown(cancel_futures=True)
        for handshake in self.by_fd.values():
            handshake.sock.close()
