"""Seeded tests of a cluster whose nodes receive well-formed messages with wrong values. No node may stop."""

from random import Random

import pytest

from odradek.core import events as ev
from odradek.core.wire.frames import decode_request, decode_response, encode_request, encode_response, peek
from odradek.core.wire.primitives import EncodeError
from odradek.core.wire.schema import shape
from tests.fuzz.drawn import COSTLY_BYTE, Draw, Known, value_of
from tests.support import exchanges as x
from tests.support.copies import CopyingCluster

CHANGED_SHARE = 0.15
ROUNDS, ROUND_MS = 8, 700


def fields_in(message, version):
    """Yield each field of a message and of its parts, with the object that has it."""
    for field in shape(type(message)).fields:
        if field.carried(version):
            yield message, field
            value = getattr(message, field.name)
            if value and isinstance(field.of, type):
                for part in value if field.kind == "array" else [value]:
                    yield from fields_in(part, version)


class GarblingCluster(CopyingCluster):
    """Three voters and a broker. Once `rng` is set, some messages between them arrive with one other value."""

    def __init__(self, dynamic):
        self.rng = None
        self.changed = 0
        self._requests = {}
        super().__init__(dynamic, count=4, roles={4: "broker"})

    def carries(self, source, conn, target, frame):
        data, is_request = memoryview(bytearray(frame[4:])), conn < 0
        if is_request:
            key, version, correlation_id = peek(data)
            self._requests[source, correlation_id] = (key, version)
        if self.rng is None or self.rng.random() > CHANGED_SHARE:
            return True
        try:
            chunks = self._changed_request(data, target) if is_request else self._changed_response(data, target)
        except EncodeError:
            return True
        self.changed += 1
        changed = bytearray(b"".join(map(bytes, chunks))[4:])
        self.labs[target].feed(ev.Received(self.pairs[source, conn][1], memoryview(changed)))
        return False

    def _changed_request(self, data, target):
        key, version, correlation_id, client_id, body, _ = decode_request(data, self.labs[target].node.limits, None)
        self._change(body, version)
        return encode_request(key, version, correlation_id, client_id, body)

    def _changed_response(self, data, target):
        key, version = self._requests[target, int.from_bytes(data[:4], "big")]
        correlation_id, body = decode_response(key, version, data)
        self._change(body, version)
        return encode_response(key, version, correlation_id, body)

    def _change(self, body, version):
        owner, field = self.rng.choice(list(fields_in(body, version)))
        value = getattr(owner, field.name)
        if type(value) is int and self.rng.random() < 0.4:
            value += self.rng.choice((-1, 1, 2, 1000))
        else:
            draw = Draw(bytes(self.rng.randrange(COSTLY_BYTE) for _ in range(200)))
            value = value_of(field, version, draw, Known(bytes(16)))
        setattr(owner, field.name, value)


@pytest.mark.parametrize("seed", range(30))
def test_no_wrong_value_of_a_peer_stops_a_node(seed):
    cluster = GarblingCluster(dynamic=seed % 2 == 0)
    cluster.rng = Random(seed)

    for number in range(ROUNDS):
        for node in cluster.labs:
            cluster.client(node).send(x.production("t", x.batch(b"record")), 9)
        cluster.client(cluster.rng.choice(list(cluster.labs))).send(x.creation(f"topic-{number}"))
        if number % 3 == 0:
            cluster.disconnect(cluster.controller)
        cluster.run(ROUND_MS)

    assert cluster.changed > ROUNDS
    assert [lab.halted for lab in cluster.labs.values()] == [None] * 4
