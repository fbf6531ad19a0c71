"""This module draws valid histories from a tiny model of a broker, as input for benchmarks and tests of the checker.

The model has one list for each key. Even keys carry transactions. Odd keys do not, so they have no gaps, and the
history declares that in its config.

Invariant: every operation takes effect at one instant between its invocation and its completion, so no rule is broken.
"""

from bisect import bisect_left
from collections.abc import Iterator
from random import Random
from typing import Any

from odradek.sim.history.values import drawn

Entry = dict[str, Any]
GROUP = "g"
ABORT_ONE_IN, UNKNOWN_ONE_IN = 12, 40
KINDS = {
    **{"send": 40, "poll": 40, "txn": 10, "assign": 4, "subscribe": 3},
    **{"commit": 6, "fetch-offsets": 3, "end-offsets": 3},
}
"""The relative frequency of each kind of operation."""

STEPS_PER_KILL = 3000
"""The number of steps between two deaths of the broker. Pending operations then have an unknown outcome."""

FINAL_READ_MAX = 500


def sample(seed: int, *, entries: int, keys: int = 4, clients: int = 4, read_max: int = 20) -> Iterator[Entry]:
    """Yield a valid history of about `entries` entries, including a final reading. `entries`, `keys` and `clients` must
    be at least 1. The same arguments give the same history. A poll reads up to `read_max` records of each key."""
    yield {"f": "config", "value": {"gapless": [str(key) for key in range(1, keys, 2)]}}
    world = _Broker(Random(seed), keys, clients, read_max)
    written = 1
    while written < entries:
        for entry in world.step():
            written += 1
            yield entry
    yield from world.drained()
    yield {"f": "final"}
    yield from world.read_back()


class _Key:
    """One partition: what a committed reader sees, and where the next record goes."""

    def __init__(self) -> None:
        self.offsets: list[int] = []
        self.values: list[Any] = []
        self.fields: dict[int, Any] = {}  # position → fields
        self.end = 0

    def append(self, value: str, fields: Any) -> int:
        if fields is not None:
            self.fields[len(self.values)] = fields
        self.offsets.append(self.end)
        self.values.append(value)
        self.end += 1
        return self.end - 1

    def read(self, start: int, count: int) -> list[list[Any]]:
        positions = range(start, min(start + count, len(self.values)))
        return [
            [
                self.offsets[position],
                self.values[position],
                *([self.fields[position]] if position in self.fields else []),
            ]
            for position in positions
        ]


class _Client:
    """One client thread. It has at most one operation in progress, and keeps its process id until an operation ends
    with an unknown outcome."""

    def __init__(self, process: int) -> None:
        self.process = process
        self.positions: dict[int, int] = {}  # key → position of the next record to read
        self.joined: list[int] | None = None  # keys subscribed to and not given yet
        self.generation = -1
        self.f = ""
        self.completion: Entry = {}  # empty: the operation has not happened yet
        self.wanted: Any = None


class _Broker:
    def __init__(self, randomness: Random, keys: int, clients: int, read_max: int) -> None:
        self.randomness, self.read_max = randomness, read_max
        self.keys = [_Key() for _ in range(keys)]
        self.clients = [_Client(process) for process in range(clients)]
        self.processes = clients
        self.steps = 0
        self.counter = self.generation = 0
        self.committed: dict[int, tuple[int, int]] = {}  # key → (offset, position)

    # -- steps -------------------------------------------------------------------------------------------------------

    def step(self) -> list[Entry]:
        """Let one client invoke, perform or complete an operation, or occasionally kill the broker. Returns the new
        entries."""
        self.steps += 1
        if self.steps % STEPS_PER_KILL == 0:
            return [self._cut_off(client) for client in self.clients if client.f]
        client = self.randomness.choice(self.clients)
        if not client.f:
            return [self._invoke(client, self.randomness.choices(list(KINDS), list(KINDS.values()))[0])]
        if not client.completion:
            self._happen(client)
            return []
        return [self._complete(client)]

    def drained(self) -> Iterator[Entry]:
        """Let every pending operation of the model's clients take effect, and yield the completion entries. About one
        in five gets none, as if it had never completed."""
        for client in self.clients:
            if not client.f:
                continue
            if not client.completion:
                self._happen(client)
            if self.randomness.randrange(5):
                yield self._complete(client)
            else:
                client.f = ""
                self._retire(client)

    def read_back(self) -> Iterator[Entry]:
        """Yield the final reading, in which a new client reads every key from the beginning."""
        reader = _Client(self.processes)
        everything = list(range(len(self.keys)))
        yield {
            "type": "invoke",
            "process": reader.process,
            "f": "assign",
            "value": everything,
            "seek_to_beginning": True,
        }
        yield {"type": "ok", "process": reader.process, "f": "assign", "value": everything}
        reader.positions = dict.fromkeys(everything, 0)
        while any(position < len(self.keys[key].values) for key, position in reader.positions.items()):
            yield {"type": "invoke", "process": reader.process, "f": "poll", "value": [["poll"]]}
            read = self._read(reader.positions, FINAL_READ_MAX)
            yield {"type": "ok", "process": reader.process, "f": "poll", "value": [["poll", read]]}

    def _cut_off(self, client: _Client) -> Entry:
        """Complete the client's operation with an unknown outcome, whether or not it took effect."""
        offsets = client.completion.get("offsets")
        client.completion = {"type": "info"} | ({"offsets": offsets} if offsets else {})
        return self._complete(client)

    def _retire(self, client: _Client) -> None:
        client.process, self.processes = self.processes, self.processes + 1
        client.positions, client.joined, client.generation = {}, None, -1

    def _complete(self, client: _Client) -> Entry:
        entry = {"process": client.process, "f": client.f, **client.completion}
        client.f, client.completion = "", {}
        if entry["type"] == "info":
            self._retire(client)
        return entry

    # -- invocations -------------------------------------------------------------------------------------------------

    def _invoke(self, client: _Client, f: str) -> Entry:
        if f == "commit" and not any(client.positions.values()):
            f = "send"
        entry: Entry = {"type": "invoke", "process": client.process, "f": f}
        some = [key for key in range(len(self.keys)) if self.randomness.random() < 0.6]
        if f in {"assign", "subscribe"}:
            entry["value"] = some
            if f == "assign":
                entry["seek_to_beginning"] = self.randomness.random() < 0.5
        elif f in {"send", "poll", "txn"}:
            entry["value"] = self._mops(client, f)
        elif f == "commit":
            entry |= self._to_commit(client, client.positions)
        else:
            entry |= {"group": GROUP} if f == "fetch-offsets" else {}
        client.f, client.wanted = f, entry
        return entry

    def _mops(self, client: _Client, f: str) -> list[list[Any]]:
        if f == "poll":
            return [["poll"]]
        keys = range(0, len(self.keys), 2) if f == "txn" else range(len(self.keys))
        mops: list[list[Any]] = []
        for _ in range(self.randomness.randint(1, 3)):
            key = self.randomness.choice(keys)
            self.counter += 1
            fields = [{"timestamp": self.counter}] if self.counter % 8 == 0 else []
            mops.append(["send", key, drawn(str(key), str(client.process), self.counter), *fields])
        if f == "txn":
            mops.insert(self.randomness.randrange(len(mops) + 1), ["poll"])
        return mops

    def _to_commit(self, client: _Client, positions: dict[int, int]) -> Entry:
        """Return the fields of a commit of the offsets after the records that the client has read."""
        offsets = {
            str(key): self.keys[key].offsets[position - 1] + 1 for key, position in positions.items() if position
        }
        return {"value": offsets, "group": GROUP, "generation": client.generation, "member": f"m{client.process}"}

    # -- what happens ------------------------------------------------------------------------------------------------

    def _happen(self, client: _Client) -> None:
        type_ = self._outcome()
        entry: Entry = {"type": type_}
        match client.f:
            case "send":
                self._send(client, entry)
            case "poll":
                self._poll(client, entry)
            case "txn":
                self._txn(client, entry)
            case "assign" | "subscribe":
                self._move(client, entry)
            case "commit":
                refused = 0 <= client.generation < self.generation
                entry["type"] = "fail" if refused else type_
                if self._takes_effect(entry["type"]):
                    self._keep(client.wanted["value"])
            case "fetch-offsets":
                offsets = {str(key): self.committed.get(key, (None,))[0] for key in range(len(self.keys))}
                entry |= {"type": "ok", "value": offsets}
            case _:
                entry |= {
                    "type": "ok",
                    "value": {str(key): [partition.end, 0] for key, partition in enumerate(self.keys)},
                }
        client.completion = entry

    def _outcome(self) -> str:
        if self.randomness.randrange(ABORT_ONE_IN) == 0:
            return "fail"
        return "info" if self.randomness.randrange(UNKNOWN_ONE_IN) == 0 else "ok"

    def _takes_effect(self, type_: str) -> bool:
        return type_ == "ok" or (type_ == "info" and self.randomness.random() < 0.5)

    def _keep(self, offsets: dict[str, int]) -> None:
        for name, offset in offsets.items():
            self.committed[int(name)] = (offset, bisect_left(self.keys[int(name)].offsets, offset))

    def _send(self, client: _Client, entry: Entry) -> None:
        sends = client.wanted["value"]
        if self._takes_effect(entry["type"]):
            sends = [
                ["send", key, [self.keys[key].append(value, *fields or [None]), value]]
                for _, key, value, *fields in sends
            ]
        if entry["type"] == "ok":
            entry["value"] = sends

    def _poll(self, client: _Client, entry: Entry) -> None:
        if client.joined is not None:
            self.generation += 1
            client.generation, given = self.generation, client.joined
            client.positions = {key: self.committed.get(key, (0, 0))[1] for key in given}
            client.joined = None
            event = {"keys": given, "group": GROUP, "generation": self.generation, "member": f"m{client.process}"}
            entry["rebalance_log"] = [event]
        positions = dict(client.positions)
        entry["value"] = [["poll", self._read(positions, self.randomness.randint(1, self.read_max))]]
        if entry["type"] == "ok":
            client.positions = positions

    def _read(self, positions: dict[int, int], count: int) -> Entry:
        """Read the next records, and advance the positions."""
        found: Entry = {}
        for key, position in positions.items():
            records = self.keys[key].read(position, count)
            if records:
                found[str(key)] = records
                positions[key] = position + len(records)
        return found

    def _txn(self, client: _Client, entry: Entry) -> None:
        positions, committed = dict(client.positions), self._takes_effect(entry["type"])
        read = self._read(positions, self.randomness.randint(1, self.read_max))
        mops: list[list[Any]] = []
        touched: list[int] = []
        for mop in client.wanted["value"]:
            if mop[0] == "poll":
                mops.append(["poll", read])
                continue
            key, partition = mop[1], self.keys[mop[1]]
            offset = partition.append(mop[2], *mop[3:] or [None]) if committed else partition.end
            partition.end = offset + 1
            mops.append(["send", key, [offset, mop[2]]])
            touched.append(key)
        for key in sorted(set(touched)):
            self.keys[key].end += 1  # the marker
        entry["value"] = mops
        if read and client.generation < 0:
            entry["offsets"] = self._to_commit(client, {int(name): positions[int(name)] for name in read})
            if committed:
                self._keep(entry["offsets"]["value"])
        if entry["type"] == "ok":
            client.positions = positions

    def _move(self, client: _Client, entry: Entry) -> None:
        if entry["type"] != "ok":
            entry["type"] = "fail"
            return
        keys = client.wanted["value"]
        if client.f == "subscribe":
            client.joined, client.positions = keys, {}
            return
        start = client.wanted["seek_to_beginning"]
        client.joined, client.generation = None, -1
        client.positions = {
            key: 0 if start else client.positions.get(key, self.randomness.randint(0, len(self.keys[key].values)))
            for key in keys
        }
