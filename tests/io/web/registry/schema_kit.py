"""Short ways to write schemas, to start a registry, and to run its machine on a list in place of a topic."""

import json
import subprocess
import sys
from contextlib import contextmanager

import pytest

from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.encoding import NOT_ENCODABLE
from odradek.io.web.registry.errors import RegistryError
from odradek.io.web.registry.formats.parsing import incompatibilities, parse
from odradek.io.web.registry.jsontext import Digits
from odradek.io.web.registry.rules.library import Library
from odradek.io.web.registry.rules.routes import route
from odradek.io.web.registry.rules.state import State
from odradek.io.web.registry.source import Source


def field(name, type="int", **more):
    return {"name": name, "type": type, **more}


def record(*fields, name="R", **more):
    return {"type": "record", "name": name, "fields": list(fields), **more}


def numbered(n):
    """Avro schemas that differ from one another and are all compatible."""
    return Source("AVRO", json.dumps(record(field(f"f{n}", default=0))))


def parsed(kind, schema, imports=()):
    found = parse(kind, schema if kind == "PROTOBUF" else json.dumps(schema), imports)
    found.validate()
    return found


ODD_VALUES = [
    None,
    True,
    0,
    -1,
    2**31,
    2**63,
    2**53 + 1,
    1.0,
    0.1,
    1e39,
    "",
    "1",
    "01",
    "S0",
    "NaN",
    "AA==",
    "\ud83d",
    [],
    {},
]
ODD_VALUES += [[None], [1], {"": 1}, {"string": "a"}, "1970-01-01T00:00:00Z", "1.5s"]
ODD_VALUES += map(Digits, ["1.50", "-0.00", "1e-400", "1e400", "0.10000000000000000001", "9007199254740993.0"])


def mutated(chance, value):
    """A copy of a JSON value in which one part is replaced, removed or added."""
    if not value or not isinstance(value, dict | list) or chance.random() < 0.1:
        return chance.choice(ODD_VALUES)
    copy = value.copy()
    step = chance.choice(list(value) if isinstance(value, dict) else range(len(value)))
    if (kind := chance.random()) < 0.1:
        del copy[step]
    elif kind < 0.15 and isinstance(value, dict):
        copy["other"] = copy.pop(step) if kind < 0.125 else 1
    else:
        copy[step] = mutated(chance, value[step])
    return copy


def outcome(write, value):
    """The data and the losses with which a writer encodes a value, or the text of its error."""
    losses = []
    try:
        return write(value, losses), losses
    except NOT_ENCODABLE as error:
        return str(error)


def reasons(old, new, level="BACKWARD", **more):
    return incompatibilities(level, new, old, "version 1", **more)


def verdict(old, new):
    """B if the change is backward compatible, F if it is forward compatible."""
    backward, forward, full = (reasons(old, new, level) for level in ("BACKWARD", "FORWARD", "FULL"))
    assert set(full) == {*backward, *forward}
    return "B" * (not backward) + "F" * (not forward)


@contextmanager
def process(*options):
    """The URL and the process of an `odradek registry`."""
    command = [sys.executable, "-P", "-m", "odradek.io.main", "registry", "--listen=127.0.0.1:0", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as running:
        try:
            yield running.stdout.readline().split()[4].rstrip(","), running
        finally:
            running.kill()


class Machine:
    def __init__(self, log=()):
        self.state = State()
        self.library = Library(self.state)
        self.log = list(log)
        self.skipped = [why for key, value in self.log if (why := self.state.apply(key, value, 7))]

    def __call__(self, request, schema=None, raw=b"", **fields):
        if schema is not None:
            fields["schema"] = schema if isinstance(schema, str) else json.dumps(schema)
        change = route(self.library, *request.split(), json.dumps(fields).encode() if fields else raw).decide()
        for entry in change.entries:
            assert self.state.apply(*entry, 7) is None
        self.log += change.entries
        return change.answer

    def add(self, subject, schema, **fields):
        return self(f"POST /subjects/{subject}/versions", schema, **fields)["id"]

    def error(self, *arguments, **fields):
        with pytest.raises(RegistryError) as raised:
            self(*arguments, **fields)
        return raised.value.code

    def compacted(self):
        """A new machine on what a cleaner leaves of the log."""
        last = {key: n for n, (key, _) in enumerate(self.log)}
        return Machine(
            [
                read_record
                for n, read_record in enumerate(self.log)
                if last[read_record[0]] == n and read_record[1] is not None
            ]
        )


def client_of(machine):
    """A `RegistryClient` that asks a `Machine`."""
    client = RegistryClient("http://127.0.0.1:1")
    client.ask = lambda kind, method, target: machine(f"{method} {target}")
    return client
