"""The fast reader and the fast writer of Protobuf give what the general ones give, or nothing."""

from random import Random

import pytest

from odradek.io.tools.values.model import json_text
from odradek.io.web.registry.formats.proto_packing import MessageBuilder
from odradek.io.web.registry.formats.proto_text import ProtoText
from odradek.io.web.registry.formats.proto_values import proto_value
from odradek.io.web.registry.formats.proto_writing import MessageTypes, ProtoWriter
from tests.io.web.registry.schema_kit import mutated, outcome, parsed

LEAVES = {
    "int32": [0, -1, 2**31 - 1],
    "sint32": [-5],
    "fixed32": [2**32 - 1],
    "int64": ["-9223372036854775808", 300],
    "uint64": ["18446744073709551615"],
    "bool": [True, False],
    "double": [0.0, -0.0, 1e300, 0.1, "NaN", "-Infinity"],
    "float": [0.1, 3.4028235e38, 1e-45, 16777216, "Infinity"],
    "string": ["", 'a"\\\n%s', "é\x7f"],
    "bytes": ["", "/wA="],
    "E": ["S0", "S1"],
    "google.protobuf.Timestamp": ["1970-01-01T00:00:00Z", "2024-02-29T01:02:03.000000004Z"],
    "google.protobuf.Duration": ["0s", "-1.5s"],
    "google.protobuf.FieldMask": ["", "a.bC,d"],
    "google.protobuf.Int64Value": [0, "7"],
    "google.protobuf.StringValue": ["", "x"],
    "google.protobuf.Struct": [{}, {"b": [1, None, 2.5], "a": {"d": True, "c": ""}}],
    "google.protobuf.Value": [None, 1, "x"],
}
MAP_KEYS = {"string": ["b", "a", ""], "int32": ["9", "10", "-1"], "bool": ["true", "false"]}
IMPORTS = "".join(
    f'import "google/protobuf/{name}.proto"; ' for name in ("timestamp", "duration", "field_mask", "wrappers", "struct")
)
TYPES = ["A", "B", "C"]
SEEDS = range(60)


class DrawnSchema:
    """Three message types, which may contain one another. Some fields of different types have the same name."""

    def __init__(self, seed):
        self.chance = chance = Random(seed)
        syntax = chance.choice(["proto2", "proto3", "proto3"])
        labels = ["optional", "repeated", "map", "oneof", *[""] * (3 if syntax == "proto3" else 0)]
        self.fields = {
            name: [
                (
                    f"f_{number}",
                    number,
                    chance.choice(labels),
                    chance.choice([*LEAVES, *TYPES * 2]),
                    chance.choice([*MAP_KEYS]),
                )
                for number in chance.sample(range(1, 20), chance.randint(0, 7))
            ]
            for name in TYPES
        }
        messages = "".join(map(self._declaration, TYPES))
        self.parsed = parsed("PROTOBUF", f'syntax = "{syntax}"; {IMPORTS} {messages} enum E {{ S0 = 0; S1 = 1; }}')

    def _declaration(self, message):
        plain = choices = ""
        for name, number, label, kind, key in self.fields[message]:
            if label == "oneof":
                choices += f"{kind} {name} = {number}; "
            else:
                plain += f"{f'map<{key}, {kind}>' if label == 'map' else f'{label} {kind}'} {name} = {number}; "
        return f"message {message} {{ {plain} {choices and f'oneof choice {{ {choices} }}'} }} "

    def value(self, kind, depth=0):
        chance = self.chance
        if kind in LEAVES:
            return chance.choice(LEAVES[kind])
        members, has_choice = {}, False
        for name, _, label, inner, key in self.fields[kind]:
            if chance.random() < 0.3 + 0.2 * depth or (label == "oneof" and has_choice):
                continue
            has_choice |= label == "oneof"
            items = [self.value(inner, depth + 1) for _ in range(chance.randint(1, 2))]
            forms = {"repeated": items, "map": dict(zip(MAP_KEYS[key], items, strict=False))}
            members[chance.choice([name, name.replace("_", "")])] = forms.get(label, items[0])
        return members


def general(schema, data, compact):
    value, losses, positions = proto_value(schema, MessageTypes(schema), data)
    assert not losses
    return json_text(value, compact).encode(), positions


def test_sound_and_damaged_data_is_read_as_by_the_general_reader_or_left_to_it():
    for seed in SEEDS:
        drawn, compact = DrawnSchema(seed), bool(seed % 2)
        chance, read = drawn.chance, ProtoText(drawn.parsed, compact).read
        for kind in TYPES:
            data = ProtoWriter(drawn.parsed, kind).data(drawn.value(kind), [])

            assert read(b"id" + data, 2) == general(drawn.parsed, data, compact), seed
            for _ in range(30):
                at = chance.randrange(len(data))
                damaged = data[:at] + chance.randbytes(chance.randint(0, 2)) + data[at + 1 :]
                if (found := read(damaged, 0)) is not None:
                    assert found == general(drawn.parsed, damaged, compact), seed


def test_the_fast_writer_gives_the_data_of_the_general_one_or_leaves_the_value_to_it(monkeypatch):
    build = MessageBuilder().data
    monkeypatch.setattr(MessageBuilder, "data", lambda *_: None)
    built = 0
    for seed in SEEDS:
        drawn = DrawnSchema(seed)
        write, kind = ProtoWriter(drawn.parsed, "A").data, drawn.parsed.message_class([0])
        for _ in range(5):
            sound = drawn.value("A")
            for given in (sound, *(mutated(drawn.chance, sound) for _ in range(8))):
                if (data := build(kind, given)) is not None:
                    built += 1
                    assert (b"\0" + data, []) == outcome(write, given), (seed, given)
    assert built > 5 * len(SEEDS)


@pytest.mark.parametrize(
    "data", [b"\x18\x01", b"\x12\x02\x18\x01", b"\x0d\0\0\0\0"], ids=["own", "nested", "wire type"]
)
def test_data_with_an_unknown_field_is_left_to_the_general_reader(data):
    schema = parsed("PROTOBUF", 'syntax = "proto3"; message M { int32 n = 1; M m = 2; }')

    assert ProtoText(schema, compact=True).read(b"\0" + data, 0) is None


def test_a_few_bytes_cannot_stand_for_endless_defaults():
    wide = " ".join(f"int32 f{number} = {number};" for number in range(1, 1000))
    schema = parsed("PROTOBUF", f'syntax = "proto3"; message L {{ repeated M m = 1; }} message M {{ {wide} }}')
    read = ProtoText(schema, compact=True).read

    assert read(b"\0" + b"\x0a\0" * 100, 0) is None
    assert read(b"\0\x0a\0", 0) == general(schema, b"\0\x0a\0", compact=True)
