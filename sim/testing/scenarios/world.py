"""`World` is the API of a scenario: topics, services, and built-in checks ("promises") that need no assertion.

It works in the same way on simulated time and on real time.

Invariant: no drawn fault begins after `settled` has stopped waiting for the faults.
"""

import asyncio
import inspect
import json
import os
import time
import zlib
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine, Hashable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final, NamedTuple

from odradek.sim.testing.observing.diagnosis import LOST, Diagnosis
from odradek.sim.testing.observing.following import History
from odradek.sim.testing.observing.ledger import Ledger
from odradek.sim.testing.observing.observed import (
    ACK,
    ASSIGNED,
    COMMIT,
    DATABASE_COMMIT,
    DELIVERY,
    FAULT,
    NO_OUTAGE,
    NO_STALL,
    NOTHING_SKIPPED,
    OUTPUT,
    SOURCE,
    STACK,
    START,
    Message,
    Partition,
    named,
    spans,
)
from odradek.sim.testing.scenarios import aiming
from odradek.sim.testing.scenarios.client import ScenarioClient
from odradek.sim.testing.scenarios.http_stand_in import Handler, HttpStandIn, address_of
from odradek.sim.testing.services.faults import KINDS, OF_DATABASES, OF_SERVICES, OUTAGE, Fault
from odradek.sim.testing.services.service import Code, Service, name_of, program_of
from odradek.sim.testing.services.stage import Launch, Stage
from odradek.sim.testing.stores.database import Store
from odradek.sim.testing.stores.postgres import Postgres
from odradek.sim.testing.stores.redis import Redis

Value = bytes | str | int | float | Mapping[str, Any] | list[Any] | None
Input = Value | tuple[Value, Value]
Pair = tuple[bytes | None, bytes | None]

TICK_S: Final = 0.25
BATCH_BYTES_MAX: Final = 128 << 10
RECORD_BYTES: Final = 20
"""What a record takes in a batch besides its key and value, at most."""
TRIGGER_S: Final = 2.0
RECOVERED_MS: Final = 5000
QUIET_S: Final = 2.0
STACKS_S: Final = 1.0
"""The time that a process gets to print its stacks."""
STALL_S: Final = 120.0
MARKER_DELAY_S: Final = 6.0
"""After `settled`, a transaction that looks open may be committed, with its marker on the way. It gets this long."""
JOIN_S: Final = 15.0
"""How long `settled` waits for a group of which it knows no topic."""


class PromiseBroken(AssertionError):
    """A built-in check failed.  `offsets` are the records or positions that it concerns."""

    def __init__(self, text: str, offsets: dict[Partition, range] | None = None, target: str = "") -> None:
        super().__init__(text)
        self.rule = text.partition(":")[0]
        self.offsets = offsets or {}
        self.target = target
        """The topic, table or route in which these records went wrong, if the check knows it."""


class Controls(NamedTuple):
    """These are the parts of a world with which `sim service` schedules inputs and faults itself."""

    stage: Stage
    client: ScenarioClient
    faults: Sequence[Fault]
    records_max: int | None


class World:
    """A world is passed to a scenario as its argument. The period of faults begins with the first `spawn`."""

    def __init__(
        self,
        stage: Stage,
        seed: int,
        faults: Sequence[Fault],
        seconds: float,
        home: str,
        records_max: int | None = None,
    ) -> None:
        self.seed = seed
        """The seed of this run."""
        self.home = home
        """A directory for the files of the services."""
        self.bootstrap_servers = stage.bootstrap_servers
        self.nodes = list(stage.nodes)
        """The names of the nodes: `n1`, `n2` and so on."""
        self.records_produced = 0
        """The most records that one call of `produce` has written or will write."""
        self.services: list[Service] = []
        self.databases: list[Store] = []
        self.warnings: list[str] = []
        """What `simulate` warns of after this run."""
        self.result: object = None
        """What `sim service` passes from a run to the search process, as `Run.result`."""
        self.keeps_events = False
        """Whether `sim service` needs the events of this run even if it passes."""
        self._stage = stage
        self._faults = faults
        self._seconds = seconds
        self._records_max = records_max
        """While a run is shrunk, each call of `produce` writes only its first so many records."""
        self._client = ScenarioClient(stage.bootstrap_servers)
        self._pending: list[asyncio.Task[None]] = []
        """The background tasks that produce input records or inject faults."""
        self._inputs: dict[str, None] = {}
        self._ledgers = 0
        self._records_read = 0
        self._has_settled = False
        self._stand_ins: dict[str, asyncio.Task[None]] = {}
        """The task that serves each address of `serve_http`."""
        self._play_task: asyncio.Task[Any] | None = None
        self._playing: Any = None
        """The coroutine of the scenario."""

    # Topics ------------------------------------------------------------------------------------------------------

    async def create_topic(self, name: str, partitions: int = 1, config: Mapping[str, str] | None = None) -> None:
        """Create a topic with a replica on each of up to three nodes."""
        await self._client.create_topic(name, partitions, config or {})

    def produce(self, topic: str, records: Iterable[Input], seconds: float | None = None) -> asyncio.Task[None]:
        """Write values or (key, value) pairs in the background, each exactly once, spread over `seconds` (the period
        of faults).  A key selects the partition by its CRC-32, as in librdkafka; records without one go in turn."""
        pairs = [record if isinstance(record, tuple) else (None, record) for record in records]
        self._inputs[topic] = None
        encoded = [(_bytes(key), _bytes(value)) for key, value in pairs]
        self.records_produced = max(self.records_produced, len(encoded[: self._records_max]))
        return self._in_background(self._produce(topic, encoded, self._seconds if seconds is None else seconds))

    async def read(self, topic: str, stall_s: float = STALL_S) -> list[Message]:
        """All committed records of a topic, by partition and offset.  If some lie behind an open transaction, this
        waits for its end.  Raises `PromiseBroken` if that takes more than `stall_s` seconds."""
        messages = [
            message
            for partition in await self._client.partitions(topic)
            for message in await self._read_partition(partition, stall_s)
        ]
        self._records_read += len(messages)
        return messages

    async def _read_partition(self, partition: Partition, stall_s: float) -> list[Message]:
        messages, stable = await self._read_log(partition)
        if stable:
            return messages
        began, end = time.monotonic(), self._client.unstable[partition].stop
        while (first_open := self._client.unstable[partition].start) < end:
            waited_s = time.monotonic() - began
            if not await self._client.has_hidden_records(partition):
                if not self._has_settled or waited_s >= MARKER_DELAY_S:
                    break
            elif waited_s >= stall_s:
                hidden = {partition: range(first_open, end)}
                why = f"a transaction is still open after {stall_s:g} s, and hides the committed records behind it"
                raise PromiseBroken(f"all records are visible: cannot read {spans(hidden)}: {why}", hidden)
            await asyncio.sleep(QUIET_S)
            messages, _ = await self._read_log(partition)
        return messages

    async def _read_log(self, partition: Partition) -> tuple[list[Message], bool]:
        messages, stable = await self._client.read(partition)
        self._stage.observed.add_log(partition, messages)
        return messages, stable

    # Services ----------------------------------------------------------------------------------------------------

    def spawn(
        self,
        code: Code,
        *arguments: object,
        name: str = "",
        env: Mapping[str, object] | None = None,
        cwd: str | os.PathLike[str] = "",
        traced: bool = False,
        private_files: bool = False,
    ) -> Service:
        """Start a service, which the world may kill and start again.

        `code` is a function, a script (`"billing.py"`), a module (`"shop.billing"`), `"module:function"`, or a command
        (`"node service.js"`, or a list of words).  `env` adds environment variables, and `cwd` is the working
        directory.  Other services reach it at the host `name`.  Python runs inside the simulator's process, unless
        `traced` is set.  Any other command is always a real, traced process.  With `private_files`, the service is
        traced, and changes only its own copies of the files outside of `home`.  They survive a kill.
        """
        if cwd and not os.path.isdir(cwd):
            raise ValueError(f"cwd: there is no directory {cwd}")
        environment = {key: str(value) for key, value in (env or {}).items()}
        launch = Launch(environment, os.path.abspath(cwd) if cwd else "", traced or private_files, private_files)
        program = program_of(code, arguments, launch.directory)
        if launch.traced and not isinstance(program, list):
            raise ValueError("a function cannot be traced: give a script, a module or a command")
        if not self.services:
            for fault in self._faults:
                if fault.kind not in OF_DATABASES:
                    self._in_background(self._strike(fault))
            if self.databases:
                self._begin_database_faults()
        self._stage.watch(arguments)
        stem = name or name_of(code)
        number = 1 + sum(service.name.rpartition("-")[0] == stem for service in self.services)
        self.services.append(Service(self._stage, f"{stem}-{number}", program, launch))
        self._stage.add_host(stem, self.services[-1].name)
        return self.services[-1]

    def serve_http(self, url: str, handler: Handler, *, timeouts: float = 0.0) -> HttpStandIn:
        """Answer the HTTP requests to `url` with `handler(request)`, as a stand-in for a web service.

        The handler may be a coroutine function.  It returns a value for JSON, bytes or text, or `(status, body)`, or
        `(status, body, headers)`.  The share `timeouts` of its responses is lost after it has acted, and so is the
        response if it raises `TimeoutError`.  Any other exception fails the run.
        """
        if address_of(url) in self._stand_ins:
            raise ValueError(f"{address_of(url)} has a stand-in already: let one handler serve all its paths")
        stand_in = HttpStandIn(self._stage, self.seed, url, handler, timeouts)
        self.run_stand_in(stand_in.address, stand_in.serve())
        return stand_in

    def run_stand_in(self, address: str, serving: Coroutine[Any, Any, None]) -> None:
        """Run the server of an address until the scenario ends.  If it raises an exception, the run fails."""
        self._stand_ins[address] = asyncio.create_task(serving)
        self._stand_ins[address].add_done_callback(self._stand_in_ended)

    def _stand_in_ended(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and self._play_task is not None:
            self._play_task.cancel()

    def expose_cluster(self, *addresses: str) -> None:
        """Let these addresses (`host:port`) lead to the cluster, as `localhost:9092` does."""
        for address in addresses:
            self._stage.expose_cluster(address)

    def add_user(self, name: str, password: str) -> None:
        """Let services log in to the cluster with SCRAM as this user.  PLAIN accepts any user and password."""
        if not self._stage.sees_wire:
            raise ValueError("in real time the cluster of a scenario has no logins")
        self._stage.credentials.passwords[name] = password

    @property
    def ca_file(self) -> str:
        """The PEM file of the test authority, which vouches for the simulated cluster and the stand-ins."""
        return self._stage.credentials.authority.pem_file

    @property
    def trust_store(self) -> str:
        """A trust store for Java with the test authority.  It opens with any password."""
        return self._stage.credentials.authority.trust_store

    def refuse_connections(self, *addresses: str) -> None:
        """Let nothing listen at these addresses (`host:port`), such as that of a collector of traces.  A connection to
        an address that the scenario does not know fails the run."""
        for address in addresses:
            self._stage.refuse_connections(address)

    def postgres(self, url: str = "postgresql://postgres@postgres:5432/postgres", *more_urls: str) -> Postgres:
        """Start the installed PostgreSQL server at `url`, and at `localhost`, with an empty database. The same
        server also gets the roles and the databases of `more_urls`."""
        database = Postgres(url, self.home, self._stage.observed, *more_urls)
        self._add_database(database)
        return database

    def redis(self, url: str = "redis://redis:6379/0") -> Redis:
        """Start the installed Redis server at `url`, and at `localhost`, without any key."""
        database = Redis(url, self.home, self._stage.observed)
        self._add_database(database)
        return database

    def _add_database(self, database: Store) -> None:
        self.databases.append(database)
        if self.services and len(self.databases) == 1:
            self._begin_database_faults()

    def _begin_database_faults(self) -> None:
        async def strike(fault: Fault) -> None:
            await asyncio.sleep(fault.at_ms / 1000)
            await self.apply(fault, None)

        for fault in self._faults:
            if fault.kind in OF_DATABASES:
                self._in_background(strike(fault))

    def ledger(self) -> Ledger:
        """A new list that stands for a database."""
        self._ledgers += 1
        ledger = Ledger(os.path.join(self.home, f"ledger-{self._ledgers}.jsonl"))
        self._stage.watch([ledger])
        return ledger

    # Aimed faults ------------------------------------------------------------------------------------------------

    def stop_node(self, node: str, seconds: float = 60, *, at: float = 0, fault: str = OUTAGE) -> asyncio.Task[None]:
        """Kill a node `at` seconds from now, and keep it down for `seconds`.  `fault` selects another fault of nodes.

        The task ends when the fault does.  `settled` waits for it.
        """
        if node not in self.nodes:
            raise ValueError(f"there is no node {node!r}: use {', '.join(self.nodes)}")
        return self._aim(node, "", fault, seconds, at)

    def stop_coordinator(
        self, group: str, seconds: float = 60, *, at: float = 0, fault: str = OUTAGE
    ) -> asyncio.Task[None]:
        """Like `stop_node`, for the node that coordinates the group when the fault strikes."""
        return self._aim(partial(self.coordinator, group), f"the coordinator of {group}", fault, seconds, at)

    async def coordinator(self, key: str, *, transactional: bool = False) -> str:
        """Return the name of the node that coordinates a group, or with `transactional` a transactional id."""
        return self.nodes[await self._client.coordinator(key, transactional) - 1]

    async def leader(self, topic: str, partition: int = 0) -> str:
        """Return the name of the node that leads a partition."""
        return self.nodes[await self._client.leader((topic, partition)) - 1]

    async def wait_for(self, moment: str, service: Service | None = None, timeout_s: float = STALL_S) -> None:
        """Return just after the next such moment of a service, or of any.  Raises TimeoutError if none comes.

        The moments are "assignment", "delivery", "send", "ack", "commit-sent", "commit", "database-commit" and
        "http-call".
        """
        await aiming.wait_for(self._stage, moment, service, timeout_s)

    def _aim(
        self, node: str | Callable[[], Awaitable[str]], role: str, fault: str, seconds: float, at: float
    ) -> asyncio.Task[None]:
        aiming.check_aim(self._stage, fault, seconds, at)
        return self._in_background(aiming.strike_node(self._stage, node, role, fault, seconds, at))

    # Promises ----------------------------------------------------------------------------------------------------

    async def settled(self, group: str, topics: Iterable[str] = (), stall_s: float = STALL_S) -> None:
        """Wait until all records are produced, the faults are over, and the group has committed all of `topics` (those
        for which it has offsets, else those of `produce`).  Raises `PromiseBroken` if it commits nothing new for
        `stall_s` seconds while it has a lag, or if it committed past a record that no member received."""
        await asyncio.gather(*self._pending)
        before, changed_at, names = None, time.monotonic(), list(topics)
        while True:
            committed = await self._client.committed(group)
            logs = {
                partition: await self._read_log(partition)
                for topic in names or self._topics_of(group, committed)
                for partition in await self._client.partitions(topic)
            }
            ends = {partition: messages[-1].offset + 1 for partition, (messages, _) in logs.items() if messages}
            lag = {
                behind: range(committed.get(behind, 0), end)
                for behind, end in ends.items()
                if committed.get(behind, 0) < end
            }
            if (committed, ends) != before:
                before, changed_at = (committed, ends), time.monotonic()
            elif not logs:
                if time.monotonic() - changed_at >= JOIN_S:
                    return self.warnings.append(f"settled checked nothing, because the group {group} has no topic")
            elif not lag and all(stable for _, stable in logs.values()):
                self._has_settled = True
                self._records_read += len(ends)
                return self._check_received(group, {partition: log for partition, (log, _) in logs.items()})
            elif time.monotonic() - changed_at >= stall_s:
                what = f"has not committed {spans(lag)}" if lag else "waits for a transaction that stays open"
                raise PromiseBroken(f"{NO_STALL}: {stall_s:g} s after its last commit, {group} {what}", lag)
            await asyncio.sleep(QUIET_S)

    async def eventually(self, condition: Callable[[], object], timeout_s: float = STALL_S) -> None:
        """Wait until `condition()` is true, such as that an outbox is empty.  Its result is awaited if it is awaitable.
        Raises `PromiseBroken` after `timeout_s` seconds."""
        began = time.monotonic()
        while not (await result if inspect.isawaitable(result := condition()) else result):
            if time.monotonic() - began >= timeout_s:
                raise PromiseBroken(f"a condition comes true: not within {timeout_s:g} s, at {self.waits_at()}")
            await asyncio.sleep(1)

    async def nothing_twice(self, topic: str, identity: Callable[[Message], Hashable] | None = None) -> None:
        """Raises `PromiseBroken` if two committed records of a topic have the same identity (key and value)."""
        messages = await self.read(topic)
        identities = [(message.key, message.value) if identity is None else identity(message) for message in messages]
        counts = Counter(identities)
        if not messages:
            self.warnings.append(f"nothing_twice checked nothing, because the topic {topic} has no committed record")
        if len(counts) < len(messages):
            twice = next(candidate for candidate in identities if counts[candidate] > 1)
            copies = [record for record, its in zip(messages, identities, strict=True) if its == twice]
            locations = " and ".join(f"{named((topic, copy.partition))} at {copy.offset}" for copy in copies[:2])
            text = f"{len(messages) - len(counts)} records of {topic} are duplicates; {twice!r:.80} is in {locations}"
            first = {(topic, copies[0].partition): range(copies[0].offset, copies[0].offset + 1)}
            raise PromiseBroken(f"nothing twice in the output: {text}", first)

    async def nothing_lost(self, *topics: str) -> None:
        """Raises `PromiseBroken` if the events prove that a record never reached one of these topics, or a table, a
        stand-in or a ledger that the other records reached.  Call it after `settled`.  It needs simulated time."""
        if not self._stage.sees_wire:
            advice = "compare the result of world.read with the input, or use `sim service --real`"
            raise ValueError(f"nothing_lost cannot see the requests of the services in real time: {advice}")
        for topic in topics:
            if not await self.read(topic):
                self.warnings.append(f"nothing_lost checked nothing in the topic {topic}: it has no committed record")
        observed = self._stage.observed
        if not observed.is_complete:
            return self.warnings.append("nothing_lost checked nothing: the run has too much data")
        history = History(observed.events, observed.logs)
        if not history.links:
            self.warnings.append("no loss could be seen: no write, row or call repeats an id of an input record")
        for finding in Diagnosis(history).findings():
            if finding.kind == LOST and finding.cause:
                offsets = {partition: range(offset, offset + 1) for partition, offset in finding.record.copies}
                raise PromiseBroken(f"nothing lost: the record {finding.record} {finding.symptom}", offsets)

    def _topics_of(self, group: str, committed: dict[Partition, int]) -> list[str]:
        """Return the topics that a group must consume. If it has `committed` offsets, these are their topics, and the
        input topics of `produce` that were assigned to it even if it never commits there. Otherwise they are all input
        topics, or else the assigned ones."""
        events = [event for event in self._stage.observed.events if event.kind == ASSIGNED and event.detail == group]
        assigned = {topic for event in events for topic, _ in event.offsets}
        if committed:
            return sorted({topic for topic, _ in committed} | assigned.intersection(self._inputs))
        return list(self._inputs) or sorted(assigned)

    def _check_received(self, group: str, logs: dict[Partition, list[Message]]) -> None:
        if not self._stage.sees_wire:
            return
        received: dict[Partition, set[int]] = {partition: set() for partition in logs}
        members = {event.who for event in self._stage.observed.events if event.detail == group}
        for event in self._stage.observed.events:
            for partition, span in event.offsets.items():
                if event.kind == DELIVERY and event.who in members and partition in received:
                    received[partition].update(span)
        missed = {
            at: [message.offset for message in messages if message.offset not in received[at]]
            for at, messages in logs.items()
        }
        if skipped := {partition: range(some[0], some[-1] + 1) for partition, some in missed.items() if some}:
            raise PromiseBroken(f"{NOTHING_SKIPPED}: no member of {group} received {spans(skipped)}", skipped)

    # The run -----------------------------------------------------------------------------------------------------

    def take_controls(self) -> Controls:
        """Leave the drawn faults to the caller, which passes them to `apply`. Call it before the first `spawn`."""
        controls = Controls(self._stage, self._client, self._faults, self._records_max)
        self._faults = ()
        return controls

    async def play(self, scenario: Callable[[World], Coroutine[Any, Any, object]]) -> None:
        """Run a scenario, and end everything that it started."""
        try:
            if not inspect.isawaitable(playing := scenario(self)):
                raise TypeError("a scenario is an asynchronous function: define it with `async def`")
            self._playing = playing
            self._play_task = asyncio.current_task()
            try:
                await playing
            except PromiseBroken as broken:
                if broken.rule in (NO_STALL, NO_OUTAGE):
                    await self._record_stacks()
                raise
            finally:
                self._raise_from_background()
            self._warn_of_crash_loops()
            has_records = self._records_read or any(event.kind == ACK for event in self._stage.observed.events)
            if not has_records and self.result is None:
                raise PromiseBroken("no record was acknowledged, so this run tested nothing")
        finally:
            tasks = [*self._pending, *self._stand_ins.values(), *(service.supervisor for service in self.services)]
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            self._client.close()

    async def _record_stacks(self) -> None:
        """Let the services print their stacks, and keep only that of what follows: the signal ends a program in Go."""
        events = self._stage.observed.events
        first = len(events)
        lives = [service.life for service in self.services if service.print_stacks()]
        if lives:
            await asyncio.sleep(STACKS_S)
            printed = [event for event in events[first:] if event.kind == OUTPUT and event.who in lives]
            events[first:] = [event._replace(kind=STACK) for event in printed]

    def _warn_of_crash_loops(self) -> None:
        """Add a warning for each service that crashed at nearly every start. A service is exempt if its latest process
        runs, and has either committed or written something, or run for RECOVERED_MS. It has then recovered, as after
        a crash of its database."""
        working = {event.who for event in self._stage.observed.events if event.kind in (COMMIT, ACK, DATABASE_COMMIT)}
        long_ago = self._stage.observed.clock() - RECOVERED_MS
        working.update(
            event.who for event in self._stage.observed.events if event.kind == START and event.ms <= long_ago
        )
        for service in self.services:
            if service.crashes >= max(2, service.lives - 1) and not (service.running and service.life in working):
                self.warnings.append(f"{service.name} crashed whenever it was started: {service.last_error}")

    def _raise_from_background(self) -> None:
        """Raise the error of a stand-in, a producer or a fault, unless the scenario has awaited its task."""
        self._play_task = None
        for task in (*self._stand_ins.values(), *self._pending):
            if task.done() and task._log_traceback and (error := task.exception()) is not None:
                raise error from None

    def faults_struck(self) -> int:
        """Return how many faults have struck, for a line of progress."""
        return self._stage.observed.faults

    def waits_at(self) -> str:
        """Return the line at which the scenario waits."""
        frame = getattr(self._playing, "cr_frame", None)
        return "an unknown line" if frame is None else f"{frame.f_code.co_filename}:{frame.f_lineno}"

    def _in_background(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        self._pending.append(asyncio.create_task(coroutine))
        return self._pending[-1]

    async def _produce(self, topic: str, pairs: list[Pair], seconds: float) -> None:
        partitions, producer = await self._client.partitions(topic), await self._client.producer_id()
        ticks, began = max(1, int(seconds / TICK_S)), time.monotonic()
        queues: dict[Partition, dict[int, list[Pair]]] = {target: {} for target in partitions}
        for number, pair in enumerate(pairs[: self._records_max]):
            partition = partitions[(number if pair[0] is None else zlib.crc32(pair[0])) % len(partitions)]
            queues[partition].setdefault(number * ticks // len(pairs), []).append(pair)

        async def write(partition: Partition) -> None:
            sequence = 0
            for tick, due in queues[partition].items():
                await asyncio.sleep(began + tick * TICK_S - time.monotonic())
                for batch in batches_of(due):
                    written = {partition: await self._client.append(partition, batch, producer, sequence)}
                    self._stage.observed.add(SOURCE, ACK, f"wrote {spans(written)}", written)
                    sequence += len(batch)

        await asyncio.gather(*map(write, partitions))

    async def _strike(self, fault: Fault) -> None:
        if not self._stage.can(fault.kind):
            return
        await asyncio.sleep(fault.at_ms / 1000)
        service = None
        if fault.kind in OF_SERVICES:
            service = self.services[fault.target % len(self.services)]
            await self._triggered(service, fault)
        await self.apply(fault, service)

    async def apply(self, fault: Fault, service: Service | None) -> None:
        """Apply a drawn fault now, and return when it is over. Only a fault of a service has a `service`."""
        stage, seconds = self._stage, fault.ms / 1000
        if fault.kind in OF_DATABASES and self.databases:
            await self.databases[fault.other % len(self.databases)].strike(fault, self.services)
        if fault.kind in OF_DATABASES or not stage.can(fault.kind):
            return
        node = stage.nodes[fault.other % len(stage.nodes)]
        text = KINDS[fault.kind].text.format(s=f"{seconds:.1f}", node=node)
        if service is not None:
            if not service.running:
                return
            if fault.kind == "cut":  # A service records its other faults itself.
                stage.observed.add(service.life, FAULT, text, detail=fault.kind, seconds=seconds)
            acts: dict[str, Callable[[float], None]] = {
                "kill": service.kill,
                "stop": service.stop,
                "pause": service.pause,
                "cut": partial(stage.cut, service.name, node),
            }
            acts[fault.kind](seconds)
        else:
            stage.observed.add(node, FAULT, text, detail=fault.kind, seconds=seconds)
            stage.strike(fault.kind, node, seconds)
        await asyncio.sleep(seconds)

    async def _triggered(self, service: Service, fault: Fault) -> None:
        if fault.trigger and self._stage.sees_wire:
            event = asyncio.Event()
            waiting = self._stage.observed.triggers.setdefault((service.life, fault.trigger), [])
            waiting.append(partial(asyncio.get_running_loop().call_soon_threadsafe, event.set))
            with suppress(TimeoutError):
                await asyncio.wait_for(event.wait(), TRIGGER_S)
                await asyncio.sleep(fault.lag_ms / 1000)


def batches_of(pairs: list[Pair]) -> Iterator[list[Pair]]:
    """Split (key, value) pairs into batches of at most `BATCH_BYTES_MAX` bytes. A larger record has a batch to
    itself."""
    batch: list[Pair] = []
    held = 0
    for key, value in pairs:
        size = len(key or b"") + len(value or b"") + RECORD_BYTES
        if batch and held + size > BATCH_BYTES_MAX:
            yield batch
            batch, held = [], 0
        batch.append((key, value))
        held += size
    yield batch


def _bytes(value: Value) -> bytes | None:
    if value is not None and not isinstance(value, bytes | str):
        return json.dumps(value, ensure_ascii=False).encode()
    return value.encode() if isinstance(value, str) else value
