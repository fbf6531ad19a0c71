"""What is shown of a record, and what a filter finds in it."""

import csv
import html
import io
import json
import re
from contextlib import suppress
from datetime import UTC
from functools import partial
from zoneinfo import ZoneInfo

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.core.records.read import Record
from odradek.io.base.masking import MASK
from odradek.io.base.quantities import time_ms
from odradek.io.tools.formats.jsonlines import BadLine, record_from
from odradek.io.web.console.contents import Decoded, Lens
from odradek.io.web.console.downloads import csv_lines, json_lines
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.filters import Calendar, compiled
from odradek.io.web.console.jsontext import indented, masked
from odradek.io.web.console.wording import highlighted, moment, visible
from tests.io.web.console.console_scene import order, record

TEXTS = st.text('ab"\\:,]}é <&\n', max_size=6)
DOCUMENTS = st.recursive(
    st.none() | st.booleans() | st.integers() | TEXTS,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.just("pin") | TEXTS, inner, max_size=3),
    max_leaves=10,
)
BLOBS = st.none() | st.binary(max_size=12)


@given(DOCUMENTS)
def test_json_is_indented_as_the_standard_library_does_it(document):
    assert indented(json.dumps(document)) == json.dumps(document, indent=2)


def test_numbers_and_repeated_names_stay_as_written():
    text = '{"a":9007199254740993,"a":1.10,"b":1e999}'
    assert "".join(indented(text).split()) == text


@given(TEXTS | DOCUMENTS.map(json.dumps))
def test_colours_change_no_character_and_let_no_markup_through(text):
    bare = re.sub(r'<span class="j-\w+">|</span>', "", str(highlighted(text)))
    assert "<" not in bare
    assert html.unescape(bare) == text


@given(DOCUMENTS, st.sampled_from([None, 1]))
def test_a_mask_replaces_its_fields_and_nothing_else(document, indent):
    expected = json.loads(json.dumps(document), object_hook=lambda one: one | ({"pin": MASK} if "pin" in one else {}))
    assert json.loads(masked(json.dumps(document, indent=indent), "pin".__eq__)) == expected


@pytest.mark.parametrize(
    "value",
    [
        *(b'{"PIN" : 4711}', b'{"\\u0070in": [4711]}', b'{"pin": 4711, "pin": 1}', b'\xef\xbb\xbf{"pin": 4711}'),
        *(b'{"pin": 4711', b'{"pin": 4711, "a": "\xe9"}', '{"pin": 4711}'.encode("utf-16")),
        json.dumps({"after": json.dumps({"pin": 4711})}).encode(),
        *(b'[17,{"pin":4711', b"[null, -1.5, {pin: 4711}]", b'1\n{"pin": 4711}', b'// note\n{"\\u0070in"\n: 4711}'),
        *(b'"{\\"pin\\": 4711', b"INFO got {'pin': 4711}", b'"pin": 4711'),
        *(json.dumps([text]).encode() for text in ('[null, {"pin": 4711}]', 'got {"pin": 4711}', "{'pin': 4711}")),
        json.dumps({'{"pin": 4711}': 1}).encode(),
        pytest.param(b'{"a":' * 5000 + b'{"pin":4711}' + b"}" * 5000, id="deep"),
    ],
)
def test_a_masked_value_reaches_no_filter_and_no_download(value):
    message = Lens(["p?n"], "hex").message(0, record(value, value, [(b"Pin", b"4711"), (b"other", value)], ms=0))
    assert MASK in message.value.text.replace("\\", "")
    assert not compiled("4711")(message)
    assert b"4711" not in json_lines("t", [message]) + csv_lines("t", [message])


@given(st.lists(st.tuples(st.sampled_from(["string", "array", "value", "name"]), DOCUMENTS), max_size=6), st.booleans())
def test_a_mask_holds_however_its_field_is_wrapped(wrappings, cut):
    value = {"pin": "SECRET"}
    for kind, beside in wrappings:
        text = json.dumps(value)
        value = {"string": text, "array": [beside, value], "value": {"a": beside, "b": value}, "name": {text: 1}}[kind]
    text = json.dumps(value)
    assert "SECRET" not in Lens(["pin"]).content((text[:-1] if cut else text).encode()).text


@pytest.mark.parametrize("text", ["[INFO] a pin", '[2024-01-01] "a": 1', '{"a": "[1, 2] it\'s C:\\\\pin"}', "C:\\"])
def test_text_without_a_secret_field_is_shown(text):
    assert Lens(["pin"]).content(text.encode()).text == text


def test_masks_apply_to_what_a_schema_decodes_and_withhold_what_it_does_not():
    assert Lens(["pin"], decode=lambda *_: Decoded('{"pin": 1}', "Avro", 1)).content(b"x").document == {"pin": MASK}
    assert Lens(["pin"], decode=lambda *_: Decoded(note="no registry")).content(b"x").kind == "withheld"


def test_each_kind_of_content_is_told_from_the_others():
    kinds = {None: "null", b"": "empty", b"null": "text", b"{}": "JSON", b"{": "text"}
    kinds |= {b"\xff": "binary", b"\0\0\0\1": "binary", b"[1e99999999999999999999]": "text"}
    assert {data: Lens().content(data).kind for data in kinds} == kinds


def test_invisible_characters_and_impossible_times_are_spelt_out():
    assert visible("a\u202eb").striptags() == "a\\u202eb"
    assert moment(2**62, UTC) == f"{2**62} ms"


@given(BLOBS, BLOBS, st.lists(st.tuples(st.binary(max_size=4), BLOBS), max_size=2))
def test_json_lines_keep_every_byte(key, value, headers):
    back = record_from(json_lines("t", [Lens().message(0, record(value, key, headers))]))
    assert (back.key, back.value, list(back.headers)) == (key, value, headers)


@pytest.mark.parametrize("text", ["=1+1", "+1", "-1", "@A1", "\t=1", " =1", '=a,"b"\r\nc'])
def test_a_formula_is_text_in_csv(text):
    lines = csv_lines("t", [Lens().message(0, record(text.encode(), text.encode()))]).decode()
    (row,) = csv.reader(io.StringIO(lines, newline=""))
    assert row[4] == row[6] == f"'{text}"


@pytest.mark.parametrize(
    ("finds", "misses"),
    [
        ("ZÜRICH", "praha"),
        ("order-1", '"key = order-1"'),
        ("source", "print(1)"),
        ('"id": 1', ".*"),
        ("$.total > 9", "$.total > 100"),
        ("$.id = 2 or $.id = 1", "$.id = 2 OR $.id = 3"),
        ("$.id = 1 || $.id = 2 and $.id = 3", "$.id = 2 or $.id = 1 and $.id = 3"),
        ('$.total < "100" and $.total > +04', "$.total < 04"),
        ("$.total = 37.50", "$.status > 1"),
        ("$.id=1 AND $.status != paid", "$.id = 1 and $.status = paid"),
        ("$.items[*].sku ~ SPOOL", "$.items[1]"),
        ("""value['items'][-1]["count"] <= 2""", "$.id = true"),
        ("$.customer.email", "$.__class__"),
        ("key = 'order-1'", "key = order"),
        ("header.source = web", "header.other ~ web"),
        ("value != null", "value = null"),
        ("customer.city = Zürich", "customer.city = Praha"),
        ('["customer"].city ~ rich and total > 9', "customer.city = Zürich and total > 99"),
        ("$.id = 1 and items[0].count = 2", "$.id = 1 and keyword = 2"),
        ("offset = 0 and Partition < 1", "offset > 0"),
        ("Key = order-1 and size > 100", "size < 100"),
        ("time > 1700000000000", "timestamp < 1700000000000"),
    ],
)
def test_a_filter(finds, misses):
    message = Lens().message(0, order(1))
    assert (compiled(finds)(message), compiled(misses)(message)) == (True, False)


def test_what_reads_as_a_condition_on_a_column_is_also_found_as_text():
    assert compiled("level=error")(Lens().message(0, record(b"time=12 level=error")))


def test_a_field_goes_before_a_column_of_the_table_with_its_name():
    message = Lens().message(0, record(b'{"size": 3}'))
    assert (compiled("size = 3")(message), compiled("size = 11")(message)) == (True, False)


@pytest.mark.parametrize(
    ("typed", "conditions", "text", "note"),
    [
        ("a.b=Lyon AND ['c d'][*] > 1", '$.a.b = Lyon and $["c d"][*] > 1', "a.b=Lyon AND ['c d'][*] > 1", ""),
        ("key = 'a b' || header.x", "key = 'a b' or header.x", None, ""),
        ("customer.city", "", "customer.city", ""),
        ("city=New York", "", "city=New York", "not a condition from “York” on"),
        ("status in (paid, open)", "", "status in (paid, open)", "not a condition from “in (paid, open)” on"),
        ("level=error msg=full", "", "level=error msg=full", "searched as text"),
        ("size = large", "$.size = large", "size = large", "“large” is no size of a message"),
        ("retry (3)", "", "retry (3)", ""),
        ("<b>", "", "<b>", "searched as text"),
        ("a -> b", "", "a -> b", ""),
        ("offset>7", "$.offset > 7", "offset>7", "without the field offset, the offset is compared"),
    ],
)
def test_a_filter_says_how_it_was_read(typed, conditions, text, note):
    read = compiled(typed)
    notes = "".join([*read.notes, read.advice])
    assert (read.conditions, read.text, bool(notes)) == (conditions, text, bool(note))
    assert note in notes


def test_a_filter_knows_long_numbers_escapes_and_null():
    message = Lens().message(0, record(b'{"n": 9007199254740993, "city": "Z\\u00fcrich"}'))
    assert all(compiled(text)(message) for text in ("$.n > 9007199254740992", "zürich", "key = null"))


@pytest.mark.parametrize(
    "text",
    [
        "$.",
        "$.a >",
        "$.a == ",
        "$.a = 1 or",
        "$.a()",
        'key = "a',
        "a" * 501,
        "city = New York",
        "status <> paid",
        "status<>paid",
        "(a=1 or b=2) and c<3",
        "not a = 1",
        "a === 1",
        "time > 18:00",
        "size > 1MB",
        "a >",
    ],
)
def test_a_filter_outside_the_grammar_is_rejected(text):
    with pytest.raises(Rejected, match="The filter"):
        compiled(text)


@given(st.lists(st.sampled_from([*"$.[]*\"'=<~ 1a\\", " and ", "key", "NaN", "null"]), max_size=8), DOCUMENTS)
def test_any_filter_is_rejected_or_decides(parts, document):
    with suppress(Rejected):
        assert compiled("$.*" + "".join(parts))(Lens().message(0, record(json.dumps(document).encode()))) in (0, 1)


def test_a_download_of_decoded_data_is_produced_with_its_bytes_unless_masks_apply():
    record = Record(0, 1, b"\0key", b"\0value")

    def line(masks):
        lens = Lens(masks, decode=lambda *_: Decoded('{"n": 1}', "Avro", 7))
        return json_lines("t", [lens.message(0, record)])

    assert json.loads(line(()))["value"] == '{"n": 1}'
    assert record_from(line(()))[3:5] == (record.key, record.value)
    with pytest.raises(BadLine, match="masked or left out"):
        record_from(line(("password",)))


@pytest.mark.parametrize(
    "stored",
    ["2026-05-01T10:50:35.670Z", "2026-05-01 12:50:35.670", 1777632635.67, 1777632635670, "1777632635670000000"],
)
@pytest.mark.parametrize("path", ["time", "$.at[0]"])
def test_a_time_is_compared_as_a_time_wherever_it_stands(stored, path):
    zone = ZoneInfo("Europe/Prague")
    first_ms = partial(time_ms, now_ms=1777632635670 + 600_000, zone=zone)
    calendar = Calendar(first_ms, lambda text: first_ms(text) + 999, zone)
    message = Lens().message(0, record(json.dumps({"time": stored, "at": [stored]}).encode()))
    holding = ["> -15m", "< -5m", '= "2026-05-01 12:50:35"', '<= "2026-05-01 12:50:35"']
    failing = ["> -5m", "< -15m", '= "2026-05-01 10:50:35"', '!= "2026-05-01 12:50:35"']
    assert [text for text in holding + failing if compiled(f"{path} {text}", calendar)(message)] == holding


def test_a_number_may_be_typed_as_the_pages_print_it():
    message = Lens().message(0, record(b'{"id": 1995, "text": "1,990"}'))
    matches = [compiled(text)(message) for text in ("id > 1,990", "id = 1,995", "text = 1,990", "id > 1,999")]
    assert matches == [True, True, True, False]
