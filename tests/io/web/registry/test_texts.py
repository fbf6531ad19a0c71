"""The fast path reads keys and values of each format as `Decoder.detect` does, and the console searches its texts."""

import json
from functools import cache

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.core.records.read import Record
from odradek.io.client.columns import RecordColumns
from odradek.io.tools.values.decoders import Decoders
from odradek.io.tools.values.model import Part, Undecodable
from odradek.io.web.console import sieve
from odradek.io.web.console.decoding import page_lens
from odradek.io.web.console.filters import compiled
from odradek.io.web.registry.decoding import Decoder
from odradek.io.web.registry.encoding import Encoder
from odradek.io.web.registry.texts import TextDecoder
from tests.io.web.registry.schema_kit import Machine, client_of, field, record

SCHEMAS = {
    "AVRO": record(field("city", "string"), field("n")),
    "PROTOBUF": 'syntax = "proto3"; message M { string city = 1; int32 n = 2; }',
    "JSON": {"type": "object"},
}
JSON_PREFIX = b"\0\0\0\0\1"

NUMBERS = st.from_regex(r"-?(0|[1-9][0-9]{0,25})(\.[0-9]{1,25})?([eE][-+]?[0-9]{1,3})?", fullmatch=True)
STRINGS = st.builds(json.dumps, st.sampled_from("ab") | st.text(), ensure_ascii=st.booleans())
BLANKS = st.sampled_from(["", " ", "\r\n\t"])
JSON_TEXTS = st.recursive(
    NUMBERS | STRINGS | st.sampled_from(["null", "true", "false"]),
    lambda values: (
        st.lists(values).map(",".join).map("[{}]".format)
        | st.lists(st.builds("{}:{}{}".format, STRINGS, BLANKS, values)).map(",".join).map("{{{}}}".format)
    ),
    max_leaves=10,
).map(str.encode)
"""JSON as any writer may spell it: with long numbers, escapes, blanks and repeated names."""


def registry_of(kind, *subjects):
    """A decoder that has fetched no schema, and a function that encodes a city and a number."""
    machine = Machine()
    for subject in subjects:
        machine.add(subject, SCHEMAS[kind], schemaType=kind)
    encoder = Encoder(Decoder(client_of(machine)))
    return Decoder(client_of(machine)), lambda city, n=1: encoder.encode(1, {"city": city, "n": n})


@pytest.mark.parametrize("kind", SCHEMAS)
@pytest.mark.parametrize("part", ["key", "value"])
@pytest.mark.parametrize("is_in_header", [False, True])
def test_data_of_a_known_schema_has_the_text_that_the_decoder_gives(kind, part, is_in_header):
    decoder, encode = registry_of(kind, f"t-{part}")
    read = TextDecoder(decoder, "t", "auto", is_key=part == "key").read
    data, headers = encode("Orléans"), ()
    if is_in_header:
        data, headers = data[5:], ((f"__{part}_schema_id".encode(), data[:5]),)

    assert read(data, headers) is None
    decoded = decoder.detect(Part("t", part == "key", data, headers))
    text, data_type = read(data, headers)
    assert (text.decode(), data_type.id, data_type.kind) == (decoded.text(), 1, kind)
    assert read(data[:-1], headers) is None


@pytest.mark.parametrize(("subject", "is_read"), [("t-key", True), ("t-value", False)])
def test_a_key_that_may_be_a_number_is_read_only_with_a_schema_of_its_own_subject(subject, is_read):
    decoder, encode = registry_of("AVRO", subject)
    key = encode("a")
    decoder.schema(1, "t-key")

    assert len(key) == 8
    assert (TextDecoder(decoder, "t", "auto", is_key=True).read(key, ()) is not None) == is_read


@cache
def json_decoder():
    decoder, _ = registry_of("JSON", "t-value")
    decoder.schema(1, "t-value")
    return decoder


def fast_text(payload, compact=False):
    found = TextDecoder(json_decoder(), "t", "auto", is_key=False, compact=compact).read(JSON_PREFIX + payload, ())
    return found and found[0].decode()


def general_text(payload, compact=False):
    try:
        return json_decoder().decode(JSON_PREFIX + payload, topic="t").text(compact)
    except Undecodable:
        return None


def test_json_keeps_the_digits_of_its_numbers():
    assert fast_text(b'{"n":0.10000000000000000001}') == '{"n": 0.10000000000000000001}'


@given(JSON_TEXTS, st.booleans())
def test_any_json_has_the_text_that_the_decoder_gives(payload, compact):
    assert fast_text(payload, compact) == general_text(payload, compact) is not None


@given(JSON_TEXTS, st.integers(0, 40), st.binary(max_size=2))
def test_damaged_json_is_declined_or_has_the_text_that_the_decoder_gives(payload, at, replacement):
    damaged = payload[:at] + replacement + payload[at + 1 :]

    assert fast_text(damaged) in (None, general_text(damaged))


@pytest.mark.parametrize("payload", [b"[NaN]", b"\xef\xbb\xbf{}", "{}".encode("utf-16"), b'"\\ud800"'])
def test_unusual_json_is_left_to_the_decoder(payload):
    assert fast_text(payload) is None
    assert general_text(payload) is not None


def test_json_that_is_nested_too_deeply_is_declined():
    assert fast_text(b"[" * 500_000 + b"]" * 500_000) is None


@pytest.mark.parametrize("kind", SCHEMAS)
@pytest.mark.parametrize("backward", [False, True])
def test_a_search_decodes_few_records_in_full_and_misses_none(kind, backward, monkeypatch):
    monkeypatch.setattr(sieve, "RUN_BYTES", 20_000)
    decoder, encode = registry_of(kind, "t-value")
    values = [encode("Lyon" if n in (7, 500, 999) else "Paris", n) for n in range(1000)]
    values[300] = values[300][:-1]
    values[400] = json.dumps({"city": "Lyon"}).encode()
    records = RecordColumns([Record(n, 0, n.to_bytes(8), value) for n, value in enumerate(values)])
    lens, wanted = page_lens(decoder, "t", Decoders(), (), "auto"), compiled("$.city = Lyon")

    kept = {n: wanted(lens.message(0, records[n])) for n in sieve.candidates(records, wanted.needles, lens, backward)}

    assert [n for n, matches in kept.items() if matches] == sorted([7, 400, 500, 999], reverse=backward)
    assert 300 in kept
    assert len(kept) < 70


@pytest.mark.parametrize("kind", SCHEMAS)
def test_with_masks_every_record_is_decoded_and_the_field_stays_hidden(kind):
    decoder, encode = registry_of(kind, "t-value")
    records = RecordColumns([Record(n, 0, None, encode("Lyon")) for n in range(20)])
    lens = page_lens(decoder, "t", Decoders(), ["city"], "auto")

    assert list(sieve.candidates(records, compiled("Paris").needles, lens)) == list(range(20))
    assert not any("Lyon" in lens.message(0, one).value.text for one in records)
