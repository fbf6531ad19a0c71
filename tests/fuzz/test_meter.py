"""The fuzzer notices slow and large steps, and the node has none for costly batches and wide requests."""

import attrs
import pytest

from odradek.core.base import work
from odradek.core.records import validate
from odradek.core.wire.frames import encode_request, payload
from odradek.core.wire.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from odradek.core.wire.registry import APIS
from odradek.core.wire.schema import shape
from tests.fuzz.drawn import COSTLY, KEYS, WIDE_BYTE, Draw, struct_of, value_of
from tests.fuzz.meter import TooCostly
from tests.fuzz.world import World


def producing(data):
    topic = TopicProduceData(name="t", partition_data=(PartitionProduceData(index=0, records=data),))
    return payload(encode_request(0, 9, 1, None, ProduceRequest(acks=1, topic_data=(topic,))))


@pytest.mark.parametrize("data", COSTLY, ids=["headers", "records", "bytes"])
def test_a_costly_batch_makes_no_costly_step(data):
    world = World()
    world.visit([producing(data)])

    assert world.node.broker.scheduler.spent > world.node.limits.work_per_turn


def test_a_walk_in_one_piece_is_noticed(monkeypatch):
    monkeypatch.setattr(work.Scheduler, "compute", lambda self, computation: work.finished(computation))

    with pytest.raises(TooCostly, match="calls"):
        World().visit([producing(COSTLY[0])])


def test_unpacking_without_a_cap_is_noticed(monkeypatch):
    world = World()
    topic = world.node.broker.topics["t"]
    topic.rules = attrs.evolve(topic.rules, decompressed_bytes_max=validate.DECOMPRESSED_BYTES_DEFAULT)

    with pytest.raises(TooCostly, match="bytes"):
        world.visit([producing(COSTLY[2])])


@pytest.mark.parametrize("key", KEYS, ids=[APIS[key].name for key in KEYS])
def test_a_wide_request_makes_no_costly_step(key):
    """Each list at the top of the request in turn is wide."""
    world, api = World(), APIS[key]
    known, version = world.known(), api.highest
    for field in shape(api.request).fields:
        if field.kind == "array" and field.carried(version):
            body = struct_of(api.request, version, Draw(b"\1" * 500), known)
            wide = Draw(b"\1" * field.is_nullable(version) + bytes([WIDE_BYTE]) + b"\1" * 500)
            setattr(body, field.name, value_of(field, version, wide, known))
            world.visit([payload(encode_request(key, version, 1, None, body))])
