"""This module simulates a client that sends well-formed Produce requests, each with a batch that a broker must reject
from any client.

Invariant: no such batch is accepted. If one is accepted and the response is lost, the consumers of the partition find
it.
"""

from collections.abc import Callable
from typing import Any, Final

from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.errors import ErrorCode
from odradek.core.records.batch import HEADER_BYTES, LENGTH_OVERHEAD, LOG_APPEND_BIT, Header, pack, parse, seal
from odradek.sim.checkers.model import Model, Payload
from odradek.sim.clients import messages
from odradek.sim.clients.client import RETRIABLE, Client, Program
from odradek.sim.clients.options import options_of
from odradek.sim.world import Violation
from odradek.sim.world.host import EPOCH_WALL_MS
from odradek.sim.world.randomness import chosen

REFUSED: Final = "forbidden batches refused: "

NAME: Final = b"intruder"
PRODUCER: Final = {"producer_id": 1 << 40, "producer_epoch": 0, "base_sequence": 0}


def _batch(**more: Any) -> bytes:
    return messages.batch([Payload("forbidden-1", 20), Payload("forbidden-2", 20)], [EPOCH_WALL_MS] * 2, NAME, **more)


def _forged(change: Callable[[Header], Header], body: Callable[[bytes], bytes] = bytes) -> bytes:
    """A batch with another header or other records, and a correct checksum."""
    whole = _batch()
    records = body(whole[HEADER_BYTES:])
    header = change(parse(whole)._replace(length=HEADER_BYTES + len(records) - LENGTH_OVERHEAD))
    forged = bytearray(pack(header) + records)
    seal(forged)
    return bytes(forged)


FORBIDDEN: Final[dict[str, Callable[[], bytes]]] = {
    "a control record": lambda: _batch(control=True, **PRODUCER),
    "a transaction that nobody began": lambda: _batch(transactional=True, **PRODUCER),
    "a producer without a sequence": lambda: _batch(producer_id=1 << 40, producer_epoch=0),
    "two batches at once": lambda: _batch() + _batch(),
    "no records": lambda: _forged(lambda header: header._replace(count=0, last_offset_delta=-1), lambda records: b""),
    "fewer records than offsets": lambda: _forged(lambda header: header._replace(last_offset_delta=9)),
    "an offset of its own": lambda: _forged(lambda header: header._replace(base_offset=7)),
    "the broker's time": lambda: _forged(lambda header: header._replace(attributes=LOG_APPEND_BIT)),
    "an unknown codec": lambda: _forged(lambda header: header._replace(attributes=7)),
    "an old format": lambda: _forged(lambda header: header._replace(magic=1)),
}
"""The builders of batches that are forbidden in any partition, by what is wrong with the batch."""

INTERNAL: Final = "a broker's own topic"


def send_invalid_batches(client: Client, model: Model) -> Program:
    """Run a client that sends `ops` forbidden batches, and checks that none is accepted."""
    partitions = options_of(client.plan).partitions
    client.metadata.track(partitions)
    while client.more():
        client.activity = f"{client.left} left of {client.plan.ops}"
        yield client.gap()
        what = chosen(client.rng, (*FORBIDDEN, INTERNAL))
        partition = (OFFSETS_TOPIC, 0) if what == INTERNAL else chosen(client.rng, partitions)
        data = _batch() if what == INTERNAL else FORBIDDEN[what]()
        if what == INTERNAL:
            yield from client.coordinator(client.name)  # FindCoordinator creates the topic.
        node = yield from client.leader(partition)
        response = yield from client.request(messages.produce(partition, data, -1), version=messages.BY_NAME, at=node)
        client.world.count("client operations")
        if response is None:
            continue
        code = ErrorCode(messages.produced(response).error_code)
        if code == ErrorCode.NONE:
            raise Violation("OnlyWhatClientsMayWrite", f"{partition} took {what} from a client")
        if code in RETRIABLE:
            client.metadata.forget(partition)
        else:
            client.world.count(REFUSED + what)
