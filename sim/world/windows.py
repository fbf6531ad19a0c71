"""A window is a short time in which a node has something half done. Most races need a fault inside a window.

The watchers of this module see windows open in the events, effects and roles of a node. A new API, disk effect or log
message therefore gets its faults without a change here.

Invariant: the watchers only read. A run takes the same steps with and without them, until a window's `hold` is called.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.replica.leader import Leader
from odradek.core.types import ConnId
from odradek.core.wire.registry import APIS
from odradek.sim.world.disk_timing import DiskEffect
from odradek.sim.world.host import AMONG_NODES, Host

DISK: Final = "disk effect"
"""A node has submitted a disk effect, which has not completed."""
REQUEST: Final = "request"
"""A node has sent a request to another node, which has not arrived."""
SERVING: Final = "serving"
"""A node has just read a request of a client or of another node."""
RESPONSE: Final = "response"
"""A node has sent a response, which has not arrived."""
ROLE: Final = "change of role"
"""A node has just begun or ceased to be a partition's leader or the active controller."""
NOTE: Final = "note"
"""A node has logged something."""
GROUPS: Final = (DISK, REQUEST, SERVING, RESPONSE, ROLE, NOTE)
HOLDABLE: Final = (DISK, REQUEST, RESPONSE)
"""The groups of windows that have a message or a completion in flight."""

ELECTIONS: Final = "elections"
ELECTIONS_IN_FLIGHT: Final = "elections with records in flight"
"""The counter of new leaders of a partition whose predecessor had records above its high watermark."""

UNANSWERED_MAX: Final = 8
"""How many requests of a connection are remembered, to name the API of each response. With more requests in
flight, or after a request that gets no response, a name can be wrong. Names only spread the faults, and no check uses
them."""


class Window(NamedTuple):
    """A window that has just opened."""

    group: str
    name: str
    """What distinguishes the window within its group, such as the name of the API."""
    host: Host
    peer: str = ""
    """The name of the node or client at the other end of a message."""
    hold: Callable[[int], None] | None = None
    """Delays the message or the completion by so many nanoseconds. It must be called before the next step."""


class RoleChanges:
    """This `Watcher` reports the windows of the group `ROLE`, and counts elections."""

    def __init__(self, on_window: Callable[[Window], None]) -> None:
        self._on_window = on_window
        self._progress: dict[str, object] = {}
        """By host: the state of its metadata at the last comparison. Roles are compared again only when it changes."""
        self._controllers: set[str] = set()
        self._led: dict[str, dict[str, Leader]] = {}
        """By host and log: the replicas that lead."""
        self._newest: dict[str, Leader] = {}
        """By log: the replica that was elected last, even if its process has died."""

    def began(self, host: Host) -> None:
        self._led[host.name] = {}
        self._controllers.discard(host.name)

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        if host.node is None or host.node.stage not in AMONG_NODES:  # It is not running as a part of the cluster.
            return
        broker = host.node.broker
        is_controller = broker.metadata.controller is not None
        progress = (broker.metadata.applied, broker.ready, is_controller)
        if progress == self._progress.get(host.name):
            return
        self._progress[host.name] = progress
        if is_controller != (host.name in self._controllers):
            self._controllers ^= {host.name}
            self._on_window(Window(ROLE, "becomes controller" if is_controller else "resigns as controller", host))
        before = self._led[host.name]
        led = {name: replica for name, replica in broker.replicas.by_log.items() if isinstance(replica, Leader)}
        self._led[host.name] = led
        if before.keys() - led.keys():
            self._on_window(Window(ROLE, "resigns as leader", host))
        for name, leader in led.items():
            if name not in before:
                self._count_election(host, name, leader)
                self._on_window(Window(ROLE, "becomes leader", host))

    def _count_election(self, host: Host, log_name: str, leader: Leader) -> None:
        predecessor = self._newest.setdefault(log_name, leader)
        if leader.epoch > predecessor.epoch:
            self._newest[log_name] = leader
            host.world.count(ELECTIONS)
            host.world.count(ELECTIONS_IN_FLIGHT, predecessor.log.end > predecessor.high_watermark)


class Traffic:
    """This `Watcher` reports the windows of all groups but `ROLE`."""

    def __init__(self, on_window: Callable[[Window], None]) -> None:
        self._on_window = on_window
        self._unanswered: dict[ConnId, deque[str]] = {}
        """By accepted connection: the APIs of the requests that have no response yet. These ids are unique in a run."""

    def began(self, host: Host) -> None:
        host.timed_disk.before_submit = partial(self._submits, host)

    def dies(self, host: Host, power: bool) -> None:
        for conn in host.sockets:
            self._unanswered.pop(conn, None)

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        # The connections that a node has opened itself have negative ids.
        if type(event) is ev.Received and event.conn > 0:
            api = _api_name(bytes(event.frame[:2]))
            self._unanswered.setdefault(event.conn, deque(maxlen=UNANSWERED_MAX)).append(api)
            self._on_window(Window(SERVING, api, host, host.sent.by if host.sent else ""))
        elif type(event) is ev.Closed:
            self._unanswered.pop(event.conn, None)
        for effect in effects:
            if type(effect) is ef.Note:
                self._on_window(Window(NOTE, effect.text, host))
            elif type(effect) is ef.Send:
                self._sends(host, effect)

    def _submits(self, host: Host, effect: DiskEffect) -> None:
        purpose = type(effect.then).__name__
        self._on_window(Window(DISK, f"{type(effect).__name__} for {purpose}", host, hold=host.timed_disk.hold_next))

    def _sends(self, host: Host, effect: ef.Send) -> None:
        socket = host.sockets.get(effect.conn)
        if socket is None or socket.conn is None:
            return
        pipe = socket.conn.pipes[not socket.server]  # The outgoing direction; its path is (sender, receiver).
        if effect.conn < 0:
            # The API key follows the four bytes of the frame's length.
            api = _api_name(b"".join(effect.chunks)[4:6])  # type: ignore[arg-type]
            self._on_window(Window(REQUEST, api, host, pipe.path[1], pipe.delay))
        elif unanswered := self._unanswered.get(effect.conn):
            self._on_window(Window(RESPONSE, unanswered.popleft(), host, pipe.path[1], pipe.delay))


def _api_name(key: bytes) -> str:
    api = APIS.get(int.from_bytes(key))
    return "an unknown API" if api is None else api.name
