"""The fast reader and the fast writer of Avro agree with the general ones."""

import io
from functools import partial
from itertools import count
from random import Random

import fastavro
import pytest

from odradek.io.tools.values.model import json_text
from odradek.io.web.registry.formats.avro_packing import AvroWriter
from odradek.io.web.registry.formats.avro_text import text_reader
from odradek.io.web.registry.formats.avro_values import avro_value
from odradek.io.web.registry.formats.avro_writing import DEPTH_MAX, avro_data
from tests.io.web.registry.schema_kit import field, mutated, outcome, parsed, record

LEAVES = [
    ("boolean", [True, False]),
    ("int", [0, -1, 64, 2**31 - 1]),
    ("long", [-(2**63), 300]),
    ("float", [0.1, float("inf")]),
    ("double", [1e300, -0.0, float("nan"), float("-inf")]),
    ("string", ["", 'a"\\\n%s', "é" * 40]),
    ("bytes", [b"", b"\xff\0"]),
    ({"type": "long", "logicalType": "timestamp-millis"}, [0, 2**62]),
    ({"type": "int", "logicalType": "date"}, [-5]),
]


def drawn(chance, names, depth=0):
    """A schema, and a value of it."""
    kind = chance.choice(["leaf", "enum", "fixed", "record", "array", "map", "union"][: 3 if depth > 2 else 7])
    name = f"T{next(names)}"
    if kind == "leaf":
        declared, values = chance.choice(LEAVES)
        return declared, chance.choice(values)
    if kind == "enum":
        symbols = [f"S{n}" for n in range(70)]
        return {"type": "enum", "name": name, "symbols": symbols}, chance.choice(["S0", "S69"])
    if kind == "fixed":
        return {"type": "fixed", "name": name, "size": 2}, b"ab"
    if kind == "record":
        parts = {f"f{n}": drawn(chance, names, depth + 1) for n in range(chance.randint(1, 3))}
        fields = [field(key, declared) for key, (declared, _) in parts.items()]
        return {"type": "record", "name": name, "fields": fields}, {key: value for key, (_, value) in parts.items()}
    inner, value = drawn(chance, names, depth + 1)
    if kind == "array":
        return {"type": "array", "items": inner}, [value] * chance.randint(0, 3)
    if kind == "map":
        return {"type": "map", "values": inner}, dict.fromkeys(["a", 'b"'][: chance.randint(0, 2)], value)
    return inner if isinstance(inner, list) else ["null", inner], chance.choice([None, value])


def general(root, data, compact=True):
    return json_text(avro_value(root, data), compact).encode()


def test_sound_and_damaged_data_is_read_as_by_the_general_reader_or_left_to_it():
    for seed in range(300):
        chance = Random(seed)
        declared, value = drawn(chance, count())
        schema, out = record(field("v", declared)), io.BytesIO()
        fastavro.schemaless_writer(out, schema, {"v": value})
        root, data = parsed("AVRO", schema).root, out.getvalue()
        read = text_reader(root)

        assert read(b"id" + data, 2) == general(root, data), seed
        assert text_reader(root, compact=False)(data, 0) == general(root, data, compact=False), seed
        for _ in range(10):
            at = chance.randrange(len(data))
            damaged = data[:at] + chance.randbytes(chance.randint(0, 2)) + data[at + 1 :]
            if (found := read(damaged, 0)) is not None:
                assert found == general(root, damaged), seed


def test_sound_and_unfit_values_are_written_as_by_the_general_writer():
    for seed in range(300):
        chance = Random(seed)
        declared, value = drawn(chance, count())
        schema, out = record(field("v", declared), field("d", ["long", "string"], default=7)), io.BytesIO()
        fastavro.schemaless_writer(out, schema, {"v": value})
        root = parsed("AVRO", schema).root
        sound, write = avro_value(root, out.getvalue()), AvroWriter(root).data

        for given in (sound, *(mutated(chance, sound) for _ in range(15))):
            assert outcome(write, given) == outcome(partial(avro_data, root), given), seed


def test_a_recursive_type_is_read_unless_it_is_too_deep_for_the_general_reader():
    root = parsed("AVRO", record(field("r", ["null", "R"]))).root
    read = text_reader(root)

    assert read(b"\2" * (DEPTH_MAX + 1) + b"\0", 0) is None
    assert read(b"\2" * 10 + b"\0", 0) == general(root, b"\2" * 10 + b"\0")


def test_a_value_of_a_union_names_its_branch_as_in_the_general_reader():
    root = parsed("AVRO", [record(field("a"), name="A"), record(field("a"), name="B")]).root

    assert text_reader(root, compact=False)(b"\2\2", 0) == b'{"B": {"a": 1}}'


@pytest.mark.parametrize("items", ["null", "long", {"type": "fixed", "name": "F", "size": 9}])
def test_a_few_bytes_cannot_announce_endless_values(items):
    read = text_reader(parsed("AVRO", {"type": "array", "items": items}).root)

    assert read(b"\xfe\xff\xff\xff\x7f", 0) is None
