"""Avro: which changes are compatible and by which rule, canonical texts, invalid schemas, values."""

import io
import json
from datetime import UTC, date, datetime
from decimal import Decimal
from random import Random

import avro.schema
import fastavro
import pytest
from avro.compatibility import ReaderWriterCompatibilityChecker, SchemaCompatibilityType

from odradek.io.web.registry.errors import InvalidSchema
from odradek.io.web.registry.formats.avro_values import avro_value
from odradek.io.web.registry.formats.parsing import parse
from tests.io.web.registry.schema_kit import field, parsed, reasons, record, verdict


def enum(symbols, name="E", **more):
    return {"type": "enum", "name": name, "symbols": list(symbols), **more}


def array(items):
    return {"type": "array", "items": items}


def fixed(size):
    return {"type": "fixed", "name": "X", "size": size}


def decimal(precision, scale):
    return {"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale}


A, B, B0 = field("a"), field("b"), field("b", default=0)
CASES = {
    "a default fills an added field": (record(A), record(A, B0), "BF"),
    "nothing fills an added field without a default": (record(A), record(A, B), "F"),
    "the old default fills a removed field": (record(A, B0), record(A), "BF"),
    "nothing fills a removed field without a default": (record(A, B), record(A), "B"),
    "a null branch is no default": (record(A), record(A, field("b", ["null", "int"])), "F"),
    "a renamed field is removed and added": (record(A), record(B), ""),
    "only the reader's field aliases count": (record(A), record(field("b", aliases=["a"])), "B"),
    "aliases of two fields are ambiguous": (record(A, B), record(field("c", aliases=["a", "b"])), ""),
    "fields match by name": (record(A, B), record(B, A), "BF"),
    "defaults are not compared": (record(B0), record(field("b", default=1)), "BF"),
    "a written field needs no default": (record(B0), record(B), "BF"),
    "an enum's default is not its field's": (record(A), record(A, field("e", enum("X", default="X"))), "F"),
    "long reads int": ("int", "long", "B"),
    "float reads int": ("int", "float", "B"),
    "double reads int": ("int", "double", "B"),
    "float reads long": ("long", "float", "B"),
    "double reads long": ("long", "double", "B"),
    "double reads float": ("float", "double", "B"),
    "int does not read long": ("long", "int", "F"),
    "string and bytes read each other": ("string", "bytes", "BF"),
    "a number is no string": ("int", "string", ""),
    "an array is no map": (array("int"), {"type": "map", "values": "int"}, ""),
    "items follow the rule of their type": (array("int"), array("long"), "B"),
    "one branch of the reader suffices": ("int", ["null", "int"], "B"),
    "each branch of the writer must be read": (["null", "int"], "int", "F"),
    "more branches read fewer": (["null", "int"], ["null", "int", "string"], "B"),
    "a removed branch is not read": (["null", "int", "string"], ["null", "int"], "F"),
    "branches have no order": (["null", "int"], ["int", "null"], "BF"),
    "a branch may widen": ("long", ["int", "double"], "B"),
    "one type may read all branches": (["int", "long"], "long", "BF"),
    "the old enum lacks an added symbol": (enum("X"), enum("XY"), "B"),
    "the old default takes an added symbol": (enum("X", default="X"), enum("XY"), "BF"),
    "the new enum lacks a removed symbol": (enum("XY"), enum("X"), "F"),
    "the new default takes a removed symbol": (enum("XY"), enum("X", default="X"), "BF"),
    "an enum keeps its name": (enum("X"), enum("X", "Other"), ""),
    "a record keeps its name": (record(A), record(A, name="S"), ""),
    "only the reader's type aliases count": (record(A, name="n.R"), record(A, name="m.S", aliases=["n.R"]), "B"),
    "namespaces are not compared": (record(A, namespace="n"), record(A, namespace="m"), "BF"),
    "a branch is found by name": (["null", record(A)], ["null", record(A, name="S")], ""),
    "a fixed keeps its size": (fixed(4), fixed(8), ""),
    "logical types are not compared": ("long", {"type": "long", "logicalType": "timestamp-millis"}, "BF"),
    "scales are not compared": (decimal(10, 2), decimal(12, 4), "BF"),
    "attributes are not compared": (record(A), record(field("a", doc="d", order="ignore", x=1)), "BF"),
    "a record may contain itself": (record(field("n", ["null", "R"])), record(field("n", ["null", "R"]), B), "F"),
}


@pytest.mark.parametrize(("old", "new", "expected"), CASES.values(), ids=CASES)
def test_a_change_has_its_verdict(old, new, expected):
    assert verdict(parsed("AVRO", old), parsed("AVRO", new)) == expected


def test_a_refusal_names_each_field_with_its_path():
    old = record(field("lines", array(["null", record(field("price", "long"), name="Line")])), name="Order")
    new = record(field("lines", array(["null", record(field("price"), B, name="Line")])), name="Order")
    assert reasons(parsed("AVRO", old), parsed("AVRO", new)) == [
        "Order.lines[].price: version 1 can write long, which the new schema cannot read as int (TYPE_MISMATCH)",
        "Order.lines[].b: the new schema has no default for this field, and version 1 does not write it "
        "(READER_FIELD_MISSING_DEFAULT_VALUE)",
    ]


def drawn(shape, detail, name="R"):
    """A schema whose outline depends on `shape` only."""
    kind = shape.randrange(5) if len(name) < 4 else 0
    if kind < 2:
        return enum(detail.choice(["X", "XY"]), name) if kind else detail.choice(["int", "long", "long", "string"])
    inner = [drawn(shape, detail, name + letter) for letter in "ab"]
    if kind == 2:
        return detail.choice([array(inner[0]), ["null", array(inner[0])]])
    return record(field("x", inner[0]), field("y", inner[1]), *detail.choice([[], [B], [B0]]), name=name)


def test_verdicts_and_texts_agree_with_apaches_library():
    seen = set()
    for seed in range(300):
        old, new = (drawn(Random(seed), Random(2 * seed + side)) for side in (0, 1))
        theirs = [avro.schema.parse(json.dumps(schema)) for schema in (new, old)]
        result = ReaderWriterCompatibilityChecker().get_compatibility(*theirs).compatibility
        assert (not reasons(parsed("AVRO", old), parsed("AVRO", new))) == (result is SchemaCompatibilityType.compatible)
        assert avro.schema.parse(parsed("AVRO", new).text) == theirs[0]
        seen.add(result)
    assert len(seen) == 2


def test_the_canonical_text_has_javas_order_and_loses_nothing():
    text = """{"fields": [{"x": 0.10, "default": "//", "type": {"type": "string"}, "name": "a"}, // a comment
        {"name": "next", "type": ["null", "n.R"]}], "doc": "é", "name": "n.R", "type": "record"}"""
    assert parse("AVRO", text).text == (
        '{"type":"record","name":"R","namespace":"n","doc":"é","fields":'
        '[{"name":"a","type":"string","default":"//","x":0.10},{"name":"next","type":["null","R"]}]}'
    )


@pytest.mark.parametrize(
    ("schema", "why"),
    [
        (record(A, A), "R: the field 'a' is declared twice"),
        (record(field("a-b")), "'a-b' is not a name"),
        (record(field("a", default="0")), 'R.a: the default "0" is not a value of the type int'),
        (record(field("a", "Money")), "R.a: the type 'Money' is unknown"),
        (record(field("a", ["int", "int"])), "the branch 'int'"),
        (record(doc="\ud800"), "not valid Unicode"),
        (enum("X", default="Y"), "its default"),
        (record(namespace="n" * 2000), "more than 1024 characters"),
        (fixed(-1), "size"),
        (fixed(2**31), "size"),
        *((record(namespace=space), "is not a name") for space in ("a-b", "a.1", "a..b", "a.")),
        (record(name="a-b.R"), "'a-b' is not a name"),
        (record(field("größe")), "ASCII"),
        (record(aliases=["a-b"]), "'a-b' is not a name"),
        (record(field("a", aliases=None)), "aliases"),
        (record(field("a", ["null", "float"], default="NaN")), "the default"),
        (record(field("a", enum("X")), field("b", enum("Y"))), "names another type"),
    ],
)
def test_an_invalid_schema_is_explained(schema, why):
    with pytest.raises(InvalidSchema, match=why):
        parsed("AVRO", schema)


@pytest.mark.parametrize(
    ("given", "canonical"),
    [
        (
            record(field("a", "Q"), field("b", record(name="Q"))),
            record(field("a", record(name="Q")), field("b", "Q")),
        ),
        (record(*(field(n, record(name="Q")) for n in "ab")), record(field("a", record(name="Q")), field("b", "Q"))),
        (record(field("a", "double", default="1e2")), record(field("a", "double", default=100.0))),
        (record(field("a", enum("X"), default="Y")), record(field("a", enum("X"), default="Y"))),
        (record(field("a", aliases=["a-b", "a-b"], order="Ascending", doc=5)), record(field("a", aliases=["a-b"]))),
        (record(name="a.R", namespace="b-c"), {"type": "record", "name": "R", "namespace": "a", "fields": []}),
        (array({"type": "int", "doc": "d"}) | {"name": "n"}, array("int")),
    ],
)
def test_what_java_accepts_gets_javas_text(given, canonical):
    assert parsed("AVRO", given).text == json.dumps(canonical, separators=(",", ":"))


def test_values_are_shown_readably():
    moment = {"type": "long", "logicalType": "timestamp-millis"}
    rows = [
        (decimal(9, 2), Decimal("-1.50"), "-1.50"),
        (moment, datetime(2020, 1, 2, tzinfo=UTC), "2020-01-02T00:00:00+00:00"),
        (moment, 2**62, 2**62),
        ({"type": "int", "logicalType": "date"}, date(1969, 1, 1), "1969-01-01"),
        ("double", float("nan"), "nan"),
        (fixed(3), b"abc", "YWJj"),
        ({"type": "map", "values": array(["null", enum("XY")])}, {"é": [None, "Y"]}, {"é": [None, "Y"]}),
    ]
    for declared, value, shown in rows:
        data, schema = io.BytesIO(), record(field("v", declared))
        fastavro.schemaless_writer(data, schema, {"v": value})
        assert avro_value(parsed("AVRO", schema).root, data.getvalue()) == {"v": shown}


@pytest.mark.parametrize(("schema", "data"), [(array("null"), b"\xfe\xff\xff\xff\x7f"), (record(field("r", "R")), b"")])
def test_a_few_bytes_cannot_announce_endless_values(schema, data):
    with pytest.raises(ValueError, match="too many"):
        avro_value(parsed("AVRO", schema).root, data)
