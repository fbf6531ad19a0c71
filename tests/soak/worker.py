"""This module runs one client thread as a series of logical processes. Each does random operations until one of them
has an unknown result.

The workload is that of Jepsen's Kafka test.
Invariant: after an unknown result, the process id and both its clients are never used again.
"""

import contextlib
import threading
import time
import traceback
import zlib
from collections.abc import Sequence
from random import Random
from typing import Any, NamedTuple

import attrs

from odradek.sim.history.outcomes import outcome
from odradek.sim.history.values import drawn
from tests.soak.drivers import BEGINNING, NO_GENERATION, STORED, Driver, Rebalance, Record, Settings, Told, Unknown
from tests.soak.scribe import Key, Scribe

MOVE_ONE_IN = 20
POLL_UNSEEN_ONE_IN = 3
SENDS_MAX = 4
RECORDS_MAX = 500
POLL_S, FINAL_POLL_S = 0.1, 1.0
DO = {"send": 45, "poll": 45, "fetch-offsets": 3, "end-offsets": 4, "crash": 1}
"""How often what is done, in parts of their sum."""


class Patience(NamedTuple):
    """How long clients go on trying: producers one of `delivery_s`, everything else `request_s`."""

    delivery_s: tuple[float, ...]
    request_s: float


HASTY = Patience((1.5, 4.0, 10.0), 3.0)
"""Producers give up in an outage, and their sends end unknown."""

PATIENT = Patience((60.0,), 30.0)


@attrs.frozen(kw_only=True)
class Work:
    """What all threads of a run share."""

    patience: Patience
    driver: type[Driver]
    bootstrap: str
    group: str
    keys: tuple[Key, ...]
    scribe: Scribe
    stop: threading.Event  # the main phase is over
    deadline: Deadline


class Deadline:
    """The monotonic time when a thread gives up; set anew when the final phase begins."""

    def __init__(self, in_s: float) -> None:
        self.at = time.monotonic() + in_s

    @property
    def passed(self) -> bool:
        return time.monotonic() > self.at


class Unseen:
    """Values sent and not polled yet, and the greatest offset known, per key.  Shared, so under a lock."""

    def __init__(self, keys: Sequence[Key]) -> None:
        self.lock = threading.Lock()
        self.sent: dict[Key, int] = dict.fromkeys(keys, 0)
        self.polled: dict[Key, set[int]] = {key: set() for key in keys}
        self.greatest: dict[Key, int] = dict.fromkeys(keys, -1)

    def was_sent(self, key: Key, offset: int | None) -> None:
        with self.lock:
            self.sent[key] += 1
            if offset is not None:
                self.greatest[key] = max(self.greatest[key], offset)

    def was_polled(self, key: Key, offset: int) -> None:
        with self.lock:
            self.polled[key].add(offset)
            self.greatest[key] = max(self.greatest[key], offset)

    def unpolled(self) -> list[Key]:
        """The keys with more values sent than polled."""
        with self.lock:
            return [key for key, count in self.sent.items() if count > len(self.polled[key])]

    def known_ends(self) -> dict[Key, int]:
        with self.lock:
            return {key: offset + 1 for key, offset in self.greatest.items() if offset >= 0}


class Worker:
    """One thread."""

    def __init__(self, number: int, work: Work, unseen: Unseen, chance: Random) -> None:
        self.number, self.work, self.unseen, self.chance = number, work, unseen, chance
        self.scribe = work.scribe
        self.client: Driver | None = None
        self.closing: list[threading.Thread] = []
        self.process = self.counter = 0
        self.positions: dict[Key, int] = {}
        self.subscribed = False
        self.read_all = False
        self.broken = ""

    def run(self) -> None:
        """The main phase, until told to stop; then the final reading.  `broken`: a fault of the harness itself."""
        try:
            while not self.work.stop.is_set():
                self._one()
            self._read_back()
        except Exception:
            self.broken = traceback.format_exc()
        finally:
            self._retire()

    # -- processes ---------------------------------------------------------------------------------------------------

    def _born(self) -> Driver:
        """The clients of a new process.  While no broker answers some libraries cannot even be made: try again."""
        while self.client is None:
            delivery_s, request_s = self.chance.choice(self.work.patience.delivery_s), self.work.patience.request_s
            settings = Settings(self.work.bootstrap, self.work.group, delivery_s, request_s)
            try:
                self.client = self.work.driver(settings)
            except Unknown:
                if self.work.deadline.passed:
                    raise
                time.sleep(0.1)
            else:
                self.process = self.scribe.process()
                self.counter, self.positions, self.subscribed = 0, {}, False
        return self.client

    def _retire(self) -> None:
        """Drop the clients.  Some wait for a broker that is not there, so a thread of its own sees to it."""
        client, self.client = self.client, None
        if client is None:
            return

        def close() -> None:
            with contextlib.suppress(Unknown):
                client.close()

        self.closing = [thread for thread in self.closing if thread.is_alive()]
        self.closing.append(threading.Thread(target=close, daemon=True))
        self.closing[-1].start()

    def _complete(self, type_: str, f: str, value: Any = None, **more: Any) -> None:
        self.scribe.complete(type_, self.process, f, value, **more)
        if type_ == "info":
            self._retire()

    # -- the main phase ----------------------------------------------------------------------------------------------

    def _one(self) -> None:
        client = self._born()
        if self.chance.randrange(MOVE_ONE_IN) == 0 or (not self.positions and not self.subscribed):
            self._move(client)
        match self.chance.choices(list(DO), list(DO.values()))[0]:
            case "send" if self.client is not None:
                self._send(client)
            case "poll" if self.client is not None:
                self._poll(client, POLL_S)
            case "fetch-offsets" if self.client is not None:
                self._fetch_offsets(client)
            case "end-offsets" if self.client is not None:
                self._end_offsets(client)
            case "crash" if self.client is not None:
                self._crash()

    def _some_keys(self) -> list[Key]:
        some = [key for key in self.work.keys if self.chance.random() < 0.4] or [self.chance.choice(self.work.keys)]
        if self.chance.randrange(POLL_UNSEEN_ONE_IN) == 0:
            some += [key for key in self.unseen.unpolled() if key not in some]
        return some

    def _crash(self) -> None:
        self.scribe.invoke(self.process, "crash")
        self._complete("info", "crash")

    def _move(self, client: Driver) -> None:
        keys = self._some_keys()
        if self.chance.randrange(3) == 0:
            self._subscribe(client, keys)
        else:
            self._assign(client, keys, from_beginning=self.chance.random() < 0.3)

    def _subscribe(self, client: Driver, keys: list[Key]) -> None:
        topics = sorted({key.topic for key in keys})
        covered = [key.name for key in self.work.keys if key.topic in topics]
        self.scribe.invoke(self.process, "subscribe", covered)
        try:
            client.subscribe(topics)
        except Unknown as why:
            self._complete("info", "subscribe", error=str(why))
            return
        self.subscribed, self.positions = True, {}
        self._complete("ok", "subscribe", covered)

    def _assign(self, client: Driver, keys: list[Key], *, from_beginning: bool) -> None:
        """Keys held before keep their position, so that the checker can follow; new ones start where the group is."""
        held = {} if self.subscribed or from_beginning else self.positions
        start = BEGINNING if from_beginning else STORED
        names = [key.name for key in keys]
        self.scribe.invoke(self.process, "assign", names, seek_to_beginning=from_beginning)
        try:
            client.assign({key: held.get(key, start) for key in keys})
        except Unknown as why:
            self._complete("info", "assign", error=str(why))
            return
        self.subscribed = False
        self.positions = {key: held.get(key, start) for key in keys}
        self._complete("ok", "assign", names)

    # -- sends -------------------------------------------------------------------------------------------------------

    def _send(self, client: Driver) -> None:
        records = [self._record() for _ in range(self.chance.choice([1, 1, 2, SENDS_MAX]))]
        value = [["send", record.place.name, text_of(record), fields_of(record)] for record in records]
        self.scribe.invoke(self.process, "send", value)
        told = client.send(records, self.work.patience.delivery_s[-1] + 5)
        done = [
            ["send", record.place.name, [result.offset, text_of(record)]]
            for record, result in zip(records, told, strict=True)
        ]
        for record, result in zip(records, told, strict=True):
            self.unseen.was_sent(record.place, result.offset)
        self._complete(type_of(told), "send", done, error=error_of(told))

    def _record(self) -> Record:
        key = self.chance.choice(self.work.keys)
        self.counter += 1
        value = drawn(key.name, str(self.process), self.counter)
        headers = (("process", str(self.process).encode()), ("crc", zlib.crc32(value.encode()).to_bytes(4, "big")))
        padding = b"k" * self.chance.choice([0, 8, 200])
        return Record(key, -1, b"%d/%d" % (self.process, self.counter) + padding, value.encode(), headers, stamp())

    # -- polls -------------------------------------------------------------------------------------------------------

    def _poll(self, client: Driver, wait_s: float) -> int:
        self.scribe.invoke(self.process, "poll", [["poll"]])
        try:
            records = client.poll(wait_s, RECORDS_MAX)
        except Unknown as why:
            self._complete("info", "poll", error=str(why))
            return 0
        by_key: dict[Key, list[Record]] = {}
        for record in records:
            by_key.setdefault(record.place, []).append(record)
            self.unseen.was_polled(record.place, record.offset)
        ends = {key: some[-1].offset + 1 for key, some in by_key.items()}
        read = {
            key.name: [[record.offset, text_of(record), fields_of(record)] for record in some]
            for key, some in by_key.items()
        }
        more: dict[str, Any] = {}
        if self.subscribed:
            if ends:
                more["offsets"] = self._committed(client, ends)
            log = [self._entry(rebalance) for rebalance in client.rebalances()]
            more |= {"rebalance_log": log} if log else {}
        else:
            self.positions.update(ends)
        self._complete("ok", "poll", [["poll", read]], **more)
        return len(records)

    def _committed(self, client: Driver, ends: dict[Key, int]) -> dict[str, Any]:
        """Commit what was just read.  Only the commit may fail; the reads stay.  A generation that changed meanwhile
        is not written down: nobody knows which of the two the request bore."""
        before = client.generation()
        error = client.commit(ends)
        told = {
            "group": self.work.group,
            "value": {key.name: offset for key, offset in ends.items()},
            "type": outcome(error),
            "generation": before if client.generation() == before else NO_GENERATION,
        }
        return told | ({"error": error} if error else {})

    def _entry(self, one: Rebalance) -> dict[str, Any]:
        """What a consumer was told of its subscription.  The member is the process: a consumer belongs to one."""
        keys = [key.name for key in one.places]
        return {"event": one.event, "keys": keys, "group": self.work.group, "generation": one.generation}

    # -- questions ---------------------------------------------------------------------------------------------------

    def _fetch_offsets(self, client: Driver) -> None:
        self.scribe.invoke(self.process, "fetch-offsets", group=self.work.group)
        try:
            told = client.committed(self.work.keys)
        except Unknown as why:
            self._complete("info", "fetch-offsets", error=str(why))
            return
        self._complete("ok", "fetch-offsets", {key.name: offset for key, offset in told.items()})

    def _end_offsets(self, client: Driver) -> None:
        self.scribe.invoke(self.process, "end-offsets")
        try:
            told = client.ends(self.work.keys)
        except Unknown as why:
            self._complete("info", "end-offsets", error=str(why))
            return
        # No library tells the leader epoch that the answer has.
        self._complete("ok", "end-offsets", {key.name: [end, None] for key, end in told.items()})

    # -- the final phase ---------------------------------------------------------------------------------------------

    def _read_back(self) -> None:
        """A new process reads every key from the beginning, until all that is known to be there was read."""
        if self.client is not None:
            self._crash()
        while not self.read_all and not self.work.deadline.passed:
            client = self._born()
            self._assign(client, list(self.work.keys), from_beginning=True)
            while self.client is not None and not self.read_all and not self.work.deadline.passed:
                self._poll(client, FINAL_POLL_S)
                ends = self.unseen.known_ends()
                self.read_all = all(self.positions.get(key, 0) >= end for key, end in ends.items())


def stamp() -> int:
    """The time a producer gives its record, in milliseconds."""
    return time.time_ns() // 1_000_000


def text_of(record: Record) -> str:
    return "null" if record.value is None else record.value.decode("utf-8", "backslashreplace")


def fields_of(record: Record) -> dict[str, Any]:
    """All that must come back as it was sent, besides the value."""
    headers = [[name, None if value is None else value.hex()] for name, value in record.headers]
    key = None if record.key is None else record.key.hex()
    return {"key": key, "headers": headers, "timestamp": record.timestamp}


def type_of(told: Sequence[Told]) -> str:
    """One type for several sends: ok or fail only if all were."""
    types = {"info" if result == Told(None, None) else outcome(result.error) for result in told}
    return types.pop() if len(types) == 1 else "info"


def error_of(told: Sequence[Told]) -> str | None:
    """The first error; no word at all is an error too."""
    return next((result.error or "no answer" for result in told if result.offset is None), None)
