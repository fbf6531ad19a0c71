"""The decoder `connect` reads the envelopes and the named types of Kafka Connect and Debezium."""

import json
from collections import Counter
from decimal import Decimal
from random import Random

import pytest

from odradek.io.tools.values.connect import decode_envelope
from odradek.io.tools.values.model import Undecodable
from tests.io.tools.values.connect_data import AMOUNT, PRICE, change, debezium, envelope, struct
from tests.io.web.registry.schema_kit import field, record

CONNECT = ("--key-decoder", "connect", "--value-decoder", "connect")
TYPES = [
    (PRICE, "BNI=", "12.34"),
    (PRICE, 12.5, "12.5"),
    (AMOUNT, {"scale": 3, "value": "/w=="}, "-0.001"),
    (debezium("Date", "int32"), -1, "1969-12-31"),
    (debezium("Time", "int32"), 1500, "00:00:01.500000"),
    (debezium("NanoTime"), 1, "00:00:00.000000001"),
    (debezium("MicroTimestamp"), -1, "1969-12-31T23:59:59.999999"),
    (debezium("IsoDate", "string"), "2026-01-02Z", "2026-01-02"),
    (debezium("ZonedTimestamp", "string"), "infinity", "infinity"),
    ({"type": "int64", "name": "org.apache.kafka.connect.data.Timestamp"}, 0, "1970-01-01T00:00:00+00:00"),
    ({"type": "array", "items": PRICE}, ["AQ==", None], ["0.01", None]),
    ({"type": "map", "keys": {"type": "string"}, "values": PRICE}, {"a": "AQ=="}, {"a": "0.01"}),
    ({"type": "map", "keys": {"type": "int8"}, "values": PRICE}, [[1, "AQ=="]], [{"key": 1, "value": "0.01"}]),
    ({"type": "string", "default": "a"}, None, None),
    ("double", "NaN", "NaN"),
]


@pytest.mark.parametrize(("kind", "written", "shown"), TYPES)
def test_a_type_is_converted_in_any_layout_of_the_envelope(kind, written, shown):
    data = envelope(struct(a="int8", payload=kind), a=1, payload=written)

    for layout in (data, json.dumps(json.loads(data), indent=1, sort_keys=True).encode()):
        assert decode_envelope(layout).value == {"a": 1, "payload": shown}


@pytest.mark.parametrize("payload", [{"n": 2.5}, {"n": 2**31}, {"n": True}, {"other": 1}])
def test_a_payload_that_contradicts_its_schema_is_not_decoded(payload):
    with pytest.raises(Undecodable, match=f"field {next(iter(payload))}"):
        decode_envelope(envelope(struct(n="int32"), **payload))


def test_a_changed_envelope_is_decoded_or_rejected():
    random = Random(0)
    outcomes = Counter()

    def changed(value):
        if random.random() < 0.05:
            return random.choice([None, [], {}, "", "struct", "\ud800", -1, 1e300, 10**30, True, [[]]])
        if isinstance(value, dict):
            return {name: changed(member) for name, member in value.items()}
        return list(map(changed, value)) if isinstance(value, list) else value

    for kind, written, _ in TYPES * 100:
        data = json.dumps(changed(json.loads(envelope(struct(x=kind), x=written))), separators=(",", ":")).encode()
        try:
            decoded = decode_envelope(data)
            outcomes["other" if decoded is None else type(decoded.text())] += 1
        except Undecodable:
            outcomes["rejected"] += 1

    assert outcomes.keys() == {"other", str, "rejected"}


def test_the_decoder_is_a_choice_that_a_hint_names(scene, odradek, tmp_path):
    for price in ("A7Y=", "JxA="):
        scene.write(change("c", None, {"price": price, "day": 1}), key=envelope(struct(id="int32"), id=7))

    unchanged = scene.sql("select max(payload.after.price) as price from TOPIC", "--strict")
    assert unchanged.objects == [{"price": "JxA="}]
    others = odradek("export", scene.topic, tmp_path / "a"), odradek("consume", scene.topic, "-e", "--decode")
    for result in (unchanged, scene.sql("select after from TOPIC"), *others):
        assert result.err.count("--value-decoder connect") == 1
    query = "select max(after.price), max(after.day) + 1, max(_key) from TOPIC"
    assert scene.rows(query, "--strict", *CONNECT) == [(100, "1970-01-03", '{"id":7}')]
    assert '"price": "9.50"' in odradek.ok("consume", scene.topic, "-e", *CONNECT).out


def test_a_column_that_becomes_a_decimal_stays_a_number_also_in_an_export(scene, odradek, tmp_path):
    for kind, written in (("int32", 100), (PRICE, "A7Y=")):
        scene.write(envelope(struct(x=kind, day=debezium("Date")), x=written, day=0))
        odradek.ok("export", scene.topic, tmp_path / "a", "--strict", *CONNECT)

    for source in ("TOPIC", f"read_parquet('{tmp_path}/a/*.parquet', union_by_name = true)"):
        assert scene.rows(f"select sum(x), count(day + 1) from {source}", *CONNECT) == [(Decimal("109.5"), 2)]


def test_what_debezium_could_not_express_is_counted(scene):
    scene.write(change("u", None, {"day": 2146033979, "email": "__debezium_unavailable_value"}))

    warnings = scene.sql("from TOPIC", *CONNECT).err
    assert "REPLICA IDENTITY FULL" in warnings
    assert "field after.day is NULL" in warnings


def test_the_names_of_connect_in_avro_are_converted(scene, odradek):
    amount = record(field("scale"), field("value", "bytes"), name="io.debezium.data.VariableScaleDecimal")
    day = {"type": "int", "connect.name": "io.debezium.time.Date"}
    scene.write(scene.register(record(field("day", ["null", day]), field("amount", amount))) + b"\2\4" + b"\2\2\x0f")

    unchanged = scene.sql("select day from TOPIC")
    assert (unchanged.objects, "--value-decoder connect" in unchanged.err) == ([{"day": 2}], True)
    assert scene.rows("select day + 1, amount * 2 from TOPIC", "--strict", *CONNECT) == [("1970-01-04", 3)]
    assert odradek.ok("consume", scene.topic, "-e", *CONNECT).objects == [{"day": "1970-01-03", "amount": "1.5"}]
