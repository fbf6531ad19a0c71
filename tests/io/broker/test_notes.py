"""Notes as log lines: nothing a client sends can forge one."""

import io
import json
import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from odradek.core.base.notes import LOG_LINES_DROPPED
from odradek.io.broker.logs.log_stream import LogStream
from odradek.io.broker.logs.notes import Notes


def line(level="info", **fields):
    stream = io.StringIO()
    Notes(stream, level).tell("something happened", **fields)
    return stream.getvalue().partition(" ")[2]


def test_a_note_is_one_line_with_its_fields():
    assert line(partition=3, topic="t") == "INFO something happened partition=3 topic=t\n"


@pytest.mark.parametrize(
    ("value", "shown"),
    [
        ("a\nERROR forged", '"a\\nERROR forged"'),
        ("\x1b[2Jgone", "\\x1b[2Jgone"),
        ("{0.__class__} %s", '"{0.__class__} %s"'),
        ('say "hi"', '"say \\"hi\\""'),
        ("right\u202eleft", "right\\u202eleft"),
        ("", '""'),
        (b"\x00\xff", "00ff"),
        ("x" * 1000, "x" * 500 + "..."),
        ("\ud800", "\\ud800"),
    ],
)
def test_a_value_is_printed_harmlessly(value, shown):
    assert line(client=value) == f"INFO something happened client={shown}\n"


def test_a_note_below_the_level_is_not_written():
    assert line(level="warning") == ""
    assert Notes(io.StringIO(), "error").tell("text", level="warning") is None


def test_a_note_at_or_above_the_level_is_written():
    stream = io.StringIO()
    notes = Notes(stream, "warning")
    notes.tell("one", level="warning")
    notes.tell("two", level="error")

    assert [text.split(" ", 1)[1] for text in stream.getvalue().splitlines()] == ["WARNING one", "ERROR two"]


def test_a_closed_stream_does_not_end_the_broker():
    stream = io.StringIO()
    notes = Notes(stream, "info")
    stream.close()

    notes.tell("nobody hears this")
    notes.tell("nor this")


@pytest.mark.parametrize(
    ("value", "read"),
    [
        *((same, same) for same in (3, 0.5, True, None, 'a\n"}\x1b\x7f\u2028é')),
        ((1, 2), [1, 2]),
        (b"\x00\xff", "00ff"),
        (float("nan"), "nan"),
        ("\ud800", "\\ud800"),
        ("x" * 1000, "x" * 500 + "..."),
    ],
)
def test_a_json_line_keeps_its_values_and_no_field_replaces_its_message(value, read):
    stream = io.StringIO()
    Notes(stream, "info", "json").tell("text", message=value)

    assert stream.getvalue().removesuffix("\n").isprintable()
    assert list(json.loads(stream.getvalue()).items())[1:] == [
        ("level", "info"),
        ("message", "text"),
        ("message_", read),
    ]


def test_notes_are_counted_at_every_level_and_a_change_of_the_level_is_always_written():
    stream = io.StringIO()
    notes = Notes(stream, "info")
    notes.tell("one")
    notes.tell("log level changed", level="warning", to="error")
    notes.tell("one")

    assert notes.counts["one"] == 2
    assert [text.split()[1] for text in stream.getvalue().splitlines()] == ["INFO", "WARNING"]


@pytest.mark.parametrize(("count", "is_too_many"), [(1000, False), (10_000, True)])
def test_a_pipe_that_is_not_read_never_blocks_and_dropped_lines_are_counted(count, is_too_many):
    reading, writing = os.pipe()
    stream = LogStream(writing, "utf-8")
    notes = Notes(stream, "info", "json")
    for number in range(count):
        notes.tell("text", number=number, filler="x" * 500)

    with open(reading) as pipe, ThreadPoolExecutor() as pool:
        read = pool.submit(pipe.readlines)
        stream.wait_until_written(60)
        notes.tell("last")
        stream.wait_until_written(60)
        os.close(writing)
        lines = [json.loads(line) for line in read.result(60)]

    dropped = notes.counts.get(LOG_LINES_DROPPED, 0)
    assert bool(dropped) == is_too_many
    assert [line["number"] for line in lines if "number" in line] == list(range(count - dropped))
    assert sum(line["count"] for line in lines if line["message"] == LOG_LINES_DROPPED) == dropped
