"""A file is UTF-8 or is refused, and a stream becomes UTF-8 wherever it is cut."""

import codecs

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.io.base.encodings import MARKS, NotUtf8, Utf8, text_of

TEXT = "käse:brot\r\nzwei\r\n€\r"
marks = tuple(mark for mark, _ in MARKS)


def passed(data, size, **options):
    decode = Utf8(**options)
    return b"".join([decode(data[at : at + size]) for at in range(0, len(data), size)]) + decode(b"")


@given(st.binary().filter(lambda data: not data.startswith(marks)), st.integers(1, 5))
def test_a_stream_without_a_mark_is_passed_on_byte_for_byte(data, size):
    assert passed(data, size) == data


@pytest.mark.parametrize(("mark", "encoding"), MARKS)
@pytest.mark.parametrize("size", [1, 2, 3, 4, 99])
def test_a_mark_says_what_a_stream_is_and_is_no_part_of_it(mark, encoding, size):
    assert passed(mark + TEXT.encode(encoding), size) == "käse:brot\nzwei\n€\r".encode()


def test_a_stream_that_is_not_as_its_mark_says_is_an_error():
    with pytest.raises(UnicodeDecodeError):
        passed(codecs.BOM_UTF16_LE + b"a", 9)


@pytest.mark.parametrize(
    ("data", "line"),
    [("a\nZürich".encode("cp1252"), 2), (codecs.BOM_UTF8 + b"\n\n\xff", 3), ("a\nb".encode("utf-16"), 1)],
)
def test_a_file_that_is_not_utf_8_is_refused_with_its_name_and_the_line(data, line):
    with pytest.raises(NotUtf8, match=rf"^a\.txt is not UTF-8 \(line {line}\): save it as UTF-8$"):
        text_of(data, "a.txt")


@pytest.mark.parametrize(("data", "line"), [("log.dirs=/data".encode("utf-16-le"), 1), (b"a=1\nb=2\0\n", 2)])
def test_utf_16_without_a_mark_and_a_stray_zero_byte_are_refused(data, line):
    with pytest.raises(NotUtf8, match=f"line {line} has zero bytes"):
        text_of(data, "a.txt")


def test_what_was_typed_is_there_at_once():
    decode = Utf8()
    assert [decode(b"a"), decode(b"\r"), decode(b"\n")] == [b"a", b"\r", b"\n"]


@given(st.lists(st.sampled_from([b"\r", b"\n", b"a"])).map(b"".join), st.integers(1, 5))
def test_windows_line_ends_are_noticed_or_removed_wherever_the_pieces_end(data, size):
    decode = Utf8()
    for at in range(0, len(data) + size, size):
        decode(data[at : at + size])

    assert decode.has_kept_cr == (b"\r\n" in data)
    assert passed(data, size, strip_cr=True) == data.replace(b"\r\n", b"\n")
    assert passed(codecs.BOM_UTF8 + data, size, strip_cr=False) == data
