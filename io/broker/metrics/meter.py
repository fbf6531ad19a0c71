"""This module measures what only the driver can see: durations, and the sizes of its queues and buffers.

Invariant: the work for a round of the hub does not grow with the number of its requests.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Iterator, Mapping
from itertools import count
from operator import attrgetter, itemgetter
from time import monotonic_ns
from typing import Any

import trio

from odradek.core.connections.backlog import TIMED_MAX
from odradek.core.metrics.durations import Durations
from odradek.core.metrics.metric import Kind, Metric, Table
from odradek.core.metrics.own import MEMORY, TableMemory
from odradek.core.node import Node
from odradek.core.requests.fetch.replica_view import FETCH_CONSUMER, FETCH_FOLLOWER
from odradek.core.types import Instant
from odradek.io.broker.driver import Hub

TICK_S = 1.0

PERIOD_TICKS = 30
"""The length of one measuring period, in timer ticks of `TICK_S` seconds. Reported percentiles cover the current period
and the one before it."""

ALWAYS_SHOWN = ("Produce", FETCH_CONSUMER, FETCH_FOLLOWER)
"""The APIs whose request times are reported even before their first request. Cruise Control drops the sample of a
broker that lacks one of them."""


class RequestTimes:
    """The measured durations of the requests of one Kafka API."""

    def __init__(self) -> None:
        self.queue = Durations()
        self.local = Durations()
        self.total = Durations()


class Meter:
    """A `Meter` measures the node's event loop (`Hub`). It is also the `Source`, the object from which the values of
    all metrics are read."""

    def __init__(self, node: Node, hub: Hub, notes: Mapping[str, int]) -> None:
        self.node = node
        self.hub = hub
        self.notes = notes
        """How often each log message has occurred, by its text."""
        self.rounds = Durations()
        """The durations of the iterations (rounds) of the event loop."""
        self.delays = Durations()
        """The delays with which the periodic timer in `Meter.run` fired. They show how long other work kept the thread
        busy."""
        self.slices = Durations()
        """The durations of the time slices in which the metrics page is rendered. The event loop cannot run during such
        a slice."""
        self.requests: defaultdict[str, RequestTimes] = defaultdict(RequestTimes)
        self.requests.update({name: RequestTimes() for name in ALWAYS_SHOWN})
        self.idle_s = 0.0
        """The seconds that the hub has spent outside of rounds, from an arbitrary origin, as of the last `mark`."""
        self._timed = node.broker.backlog.timed
        hub.after_round = self._after_round
        self._started_requests = hub.timed = node.broker.backlog.timed_started = deque(maxlen=TIMED_MAX)
        hub.after_frames = self._after_frames

    def _after_frames(self, began: Instant, frames: int) -> None:
        """Record the queue time and the local time (as Kafka defines them) of the measured requests that the node has
        just processed. If it processed several `frames` together, each gets an equal share of the time."""
        local = (monotonic_ns() - began) // max(1, frames)
        while self._started_requests:
            timed = self._started_requests.popleft()
            times = self.requests[timed.name]
            times.queue.add(began - timed.call.received)
            times.local.add(local)

    def _after_round(self, began: Instant) -> None:
        now = monotonic_ns()
        self.rounds.add(now - began)
        while self._timed:
            name, received = self._timed.popleft()
            self.requests[name].total.add(now - received)

    def mark(self) -> Instant:
        """Begin a scrape, and return its time. The idle time is sampled at that same time, so that its rate cannot
        exceed 1."""
        now = monotonic_ns()
        self.idle_s = (now - self.rounds.total) / 1e9
        return now

    async def run(self) -> None:
        """Measure how late timers fire, and periodically close the windows over which percentiles are computed. Runs
        until the task is cancelled."""
        for tick in count(1):
            due = trio.current_time() + TICK_S
            await trio.sleep_until(due)
            self.delays.add(int((trio.current_time() - due) * 1e9))
            if tick % PERIOD_TICKS == 0:
                self._end_period()

    def _end_period(self) -> None:
        for times in self.requests.values():
            for durations in (times.queue, times.local, times.total):
                durations.end_period()
        for syncer in (self.hub.disk.commit, self.hub.disk.behind):
            syncer.durations.end_period()
        for handlers in self.node.broker.handlers_by_listener:
            for api in handlers.values():
                api.time_soon()


def _histogram(name: str, help: str, field: str) -> Metric:
    return Metric(f"odradek_{name}_seconds", help, attrgetter(field), Kind.HISTOGRAM)


def _idle(name: str, flat: str) -> Metric:
    """Define one of Kafka's idle-ratio metrics as the idle ratio of the event loop, which does the work of both Kafka's
    network threads and its request handlers."""
    help = "Share of the time in which the event loop is idle, from 0 to 1."
    return Metric(f"{name}_percent", help, attrgetter("idle_s"), Kind.RATE, name + flat)


HUB = Table(
    lambda meter: (meter,),
    each=(
        _histogram("hub_round", "Duration of a round of the event loop; new requests wait for its end.", "rounds"),
        _histogram("hub_delay", "How late a timer fires in the event loop, measured each second.", "delays"),
        _histogram("scrape_slice", "Duration of a slice of a scrape; the event loop waits for its end.", "slices"),
        _idle("kafka_network_socketserver_networkprocessoravgidle", "percent"),
        _idle("kafka_server_kafkarequesthandlerpool_requesthandleravgidle", "percent_oneminuterate"),
        Metric("odradek_open_files", "Open files of the data directory.", attrgetter("hub.disk.files.open")),
    ),
)


def _times(name: str, help: str, read: Callable[[Any], Durations]) -> tuple[Metric, ...]:
    return (
        Metric(name, f"{help}.", read, Kind.TIMES),
        Metric(f"{name}_max", f"{help}: the longest of about the last minute.", lambda item: read(item).longest_ms),
        Metric(f"{name}_mean", f"{help}: the mean of about the last minute.", lambda item: read(item).mean_ms),
    )


def _of_requests(name: str, span: str, field: str) -> tuple[Metric, ...]:
    help = f"Milliseconds {span}, from a sample of the requests"
    return _times(f"kafka_network_requestmetrics_{name}timems", help, lambda entry: getattr(entry[1], field))


def _requests(meter: Meter) -> list[tuple[str, RequestTimes]]:
    """List the request times of each API, and add `Fetch`, which sums the fetches of clients and of replicas."""
    fetch, (client, replica) = RequestTimes(), (meter.requests[name] for name in (FETCH_CONSUMER, FETCH_FOLLOWER))
    fetch.queue, fetch.local, fetch.total = (
        client.queue + replica.queue,
        client.local + replica.local,
        client.total + replica.total,
    )
    return [*meter.requests.items(), ("Fetch", fetch)]


REQUESTS = Table(
    _requests,
    ("request",),
    lambda entry: (entry[0],),
    each=(
        *_of_requests("total", "from reading a request to sending its response", "total"),
        *_of_requests("requestqueue", "for which a request waits for others of its round", "queue"),
        *_of_requests("local", "in which the node decodes and serves a request, without any waiting", "local"),
    ),
)

FLUSH = "kafka_log_logflushstats_logflushrateandtimems"

FLUSHES = Table(
    lambda meter: (meter.hub.disk.commit.durations + meter.hub.disk.behind.durations,),
    each=(
        *_times(FLUSH, "Milliseconds of a sync of a file or a directory", lambda durations: durations),
        Metric(f"{FLUSH}_count", "Syncs of files and directories.", attrgetter("count"), Kind.COUNTER),
    ),
)

SYNCS = Table(
    lambda meter: (meter.hub.disk.commit, meter.hub.disk.behind),
    ("thread",),
    lambda syncer: (syncer.name,),
    each=(
        _histogram("fsync", "Duration of a sync: requests wait for thread commit, not for thread behind.", "durations"),
    ),
)

SOCKETS = Table(
    lambda meter: tuple(meter.hub.net.by_id.values()),
    sums=(
        Metric(
            "kafka_network_requestchannel_requestqueuesize",
            "Requests that were read and wait because their connection is paused.",
            lambda conn: len(conn.backlog),
        ),
        Metric(
            "kafka_network_requestchannel_responsequeuesize",
            "Connections with responses that wait until the peer takes them.",
            lambda conn: conn.outbox.size > 0,
        ),
        Metric("odradek_unsent_bytes", "Bytes that wait until a peer takes them.", attrgetter("outbox.size")),
    ),
)


def _queues(meter: Meter) -> Iterator[tuple[str, int]]:
    disk = meter.hub.disk
    yield "syncs", disk.commit.waiting + disk.behind.waiting
    yield "held_files", len(disk.held)
    yield "timers", len(meter.node.broker.timers)


QUEUES = Table(
    _queues,
    ("queue",),
    lambda entry: (entry[0],),
    each=(Metric("odradek_queue_length", "Entries in a queue.", itemgetter(1)),),
)


def _buffers(meter: Meter) -> Iterator[TableMemory]:
    net = meter.hub.net
    yield TableMemory("partial_frames", net.receiver.partial_bytes + net.answers.partial_bytes)
    yield TableMemory("responses", net.memory)


TABLES = (HUB, REQUESTS, FLUSHES, SYNCS, SOCKETS, QUEUES, MEMORY._replace(items=_buffers))
