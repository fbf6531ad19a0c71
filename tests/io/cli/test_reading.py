"""Streams of bytes become records, wherever the pieces of the stream are cut."""

import codecs
import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.core.records.read import Record
from odradek.io.base.encodings import Utf8
from odradek.io.cli.records.formats import BadFormat, Format
from odradek.io.cli.records.reading import BadInput, LineFormat, Source, json_records, split_lines
from odradek.io.client import TopicPartition
from odradek.io.tools.formats.jsonlines import Wanted


def source(data, size=3):
    pieces = [data[at : at + size] for at in range(0, len(data), size)]
    return Source(lambda: pieces.pop(0) if pieces else b"")


def wanted(value, key=None, **more):
    return Wanted(
        **{"topic": None, "partition": None, "timestamp": None, "key": key, "value": value, "headers": (), **more}
    )


@given(st.lists(st.binary(max_size=8).filter(lambda line: b"\n" not in line)), st.integers(1, 9), st.booleans())
def test_each_line_is_a_value_byte_for_byte(values, size, ended):
    data = b"\n".join(values) + (b"\n" if ended or not values or not values[-1] else b"")
    if not values:
        data = b""

    assert list(source(data, size).lines()) == values


def test_a_key_is_what_stands_before_the_first_separator():
    assert split_lines([b"a::b::c", b"plain", b"::"], b"::") == ([b"a", None, b""], [b"b::c", b"plain", b""])


blobs = st.none() | st.binary(max_size=20)


@given(st.lists(st.tuples(blobs, blobs, st.integers(-1, 2**62), st.integers(0, 99)), max_size=5), st.integers(1, 9))
def test_sizes_in_a_format_carry_any_bytes_and_nulls(rows, size):
    form = "%T,%p,%K,%V,%k%v\\n"
    show = Format(form)
    data = b"".join([show(TopicPartition("t", p), [Record(0, at, key, value)]) for key, value, at, p in rows])

    found = list(LineFormat(form).records(source(data, size)))

    assert found == [wanted(value, key, timestamp=at, partition=p) for key, value, at, p in rows]


@pytest.mark.parametrize(
    ("form", "data", "found"),
    [
        ("%k\\t%v\\n", b"a\tb\nc\td", [wanted(b"b", b"a"), wanted(b"d", b"c")]),
        ("%v", b"a\nb\n", [wanted(b"a\nb\n")]),
        ("[%v]", b"[a][b]", [wanted(b"a"), wanted(b"b")]),
        ("%t %v\\n", b"x y\n", [wanted(b"y", topic="x")]),
        ("%h %v\\n", b"a=1,b,c= y\n", [wanted(b"y", headers=((b"a", b"1"), (b"b", None), (b"c", b"")))]),
        ("%v\\n", b"", []),
    ],
)
def test_a_format_reads(form, data, found):
    assert list(LineFormat(form).records(source(data))) == found


@pytest.mark.parametrize("form", ["%k%v", "%k %k", "%o %v", "%v{hex}", "text", "", "%H %v"])
def test_a_format_that_cannot_be_read_is_refused(form):
    with pytest.raises(BadFormat):
        LineFormat(form)


@pytest.mark.parametrize(
    ("form", "data", "why"),
    [
        ("%k %v\\n", b"nokey\n", "record 1: there is no b' '"),
        ("[%v]", b"[a]x", "record 2: "),
        ("%V %v", b"9 abc", "ends within a field"),
        ("%V %v", b"x abc", "not a number"),
        ("%V %v", b"-2 abc", "not a number"),
        ("%V %v", b"999999999999 abc", "too large"),
        ("%V %v", b"9" * 30 + b" abc", "not a number"),
    ],
)
def test_input_that_is_not_of_the_format_is_refused_with_its_number(form, data, why):
    with pytest.raises(BadInput, match=why):
        list(LineFormat(form).records(source(data)))


def test_json_records_are_read_and_the_bad_one_is_named():
    stream = json_records(source(b'{"value": "a"}\n\n{"value": "b"}\noops\n'))

    assert [next(stream).value, next(stream).value] == [b"a", b"b"]
    with pytest.raises(BadInput, match="line 4"):
        next(stream)


@pytest.mark.parametrize("size", [1, 3, 99])
def test_json_is_read_as_an_array_and_over_several_lines(size):
    rows = [{"value": str(number), "headers": [{"key": "a", "value": "b"}]} for number in range(3)]
    spread = "\n\n".join(json.dumps(row, indent=2) for row in rows)

    for text in (json.dumps(rows), json.dumps(rows, indent=1), spread, f"\n{spread}\n"):
        assert [record.value for record in json_records(source(text.encode(), size))] == [b"0", b"1", b"2"], text


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ('{"value": "a"}\n{"value" "b"}\n', "line 2: invalid JSON at column 10 (Expecting ':' delimiter): '\"b\"}'"),
        ('{\n "value": "a",\n oops\n}', "line 3: invalid JSON at column 2 (Expecting property name"),
        ('\n{"value": "a"', "line 2: invalid JSON at column 14 (Expecting ',' delimiter): ''"),
        ('[{"value": "a"},\n {"value": x}]', "line 2: invalid JSON at column 12 (Expecting value): 'x}]'"),
        ('[{"value": "a"}, {"topic": 1}]', 'element 2: "topic" is 1, and must be a string'),
        ('{"a": 1}\n', "line 1: unknown field 'a'"),
    ],
)
def test_what_is_wrong_with_json_is_said_with_its_place(text, why):
    with pytest.raises(BadInput) as caught:
        list(json_records(source(text.encode())))

    assert str(caught.value).startswith(why)


def test_text_that_is_not_as_its_first_bytes_say_is_refused():
    pieces = [codecs.BOM_UTF16_LE + b"a", b""]

    with pytest.raises(BadInput, match="it begins as utf-16-le, but contains other bytes"):
        list(Source(lambda: pieces.pop(0), decode=Utf8()).lines())


def test_what_has_come_is_handed_out_before_more_is_waited_for():
    events = []
    pieces = [b"a\nb", b"\n", b""]

    def more():
        events.append("wait")
        return pieces.pop(0)

    for line in Source(more, idle=lambda: events.append("idle")).lines():
        events.append(line)

    assert events == ["idle", "wait", b"a", "idle", "wait", b"b", "idle", "wait"]
