"""`python -m odradek.sim.history`: what it prints, what it exits with, and how it refuses malformed input."""

import io
import json
from pathlib import Path
from typing import Any

import pytest

from odradek.sim.history import __main__ as command
from odradek.sim.history.__main__ import INVALID, UNREADABLE, VALID, main
from odradek.sim.history.sample import sample

INVOKED = {"type": "invoke", "process": 0, "f": "send", "value": [["send", 0, "a"]]}
ACKED = {"type": "ok", "process": 0, "f": "send", "value": [["send", 0, [0, "a"]]]}


def written(path: Path, *entries: Any) -> str:
    path.write_text("".join(json.dumps(entry) + "\n" for entry in entries), "utf-8")
    return str(path)


@pytest.mark.parametrize(
    ("second", "why"),
    [
        ("", "line 2: not JSON"),
        ("{", "line 2: not JSON"),
        ("[" * 100_000, "line 2: not JSON"),
        ("7", "line 2: not an entry"),
        ('{"f": "send", "type": "ok", "process": 9, "value": []}', "line 2: process 9 completes 'send'"),
        ('{"f": "send", "type": "maybe", "process": 0, "value": []}', "line 2: not an entry"),
        ('{"f": "send", "type": "invoke", "process": 0, "value": []}', "line 2: process 0 already has an operation"),
        (
            '{"f": "send", "type": "ok", "process": 0, "value": [["send", 0, [0, "b"]]]}',
            "line 2: ['send', 0, [0, 'b']]",
        ),
        ('{"f": "send", "type": "ok", "process": 0, "value": [["send", 0, ["x", "a"]]]}', "line 2: not an entry"),
        ('{"f": "send", "type": "ok", "process": 0, "value": []}', "line 2: an ok completion must hold every send"),
        ('{"f": "sing", "type": "invoke", "process": 1}', "line 2: an operation needs a process and a known f"),
        ('{"f": "config", "value": {}}', "line 2: config must come before the first operation"),
    ],
)
def test_what_is_no_history_is_refused_with_its_line(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], second: str, why: str
) -> None:
    file = tmp_path / "history.jsonl"
    file.write_text(f"{json.dumps(INVOKED)}\n{second}\n", "utf-8")

    assert main([str(file)]) == UNREADABLE
    assert capsys.readouterr().err.startswith(f"{file}: {why}")


def test_a_line_without_end_is_refused_before_it_is_read_to_its_end(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(command, "LINE_BYTES_MAX", 100)
    file = tmp_path / "history.jsonl"
    file.write_text(json.dumps(INVOKED) + " " * 200, "utf-8")

    assert main([str(file)]) == UNREADABLE
    assert "line 1: longer than 100 bytes" in capsys.readouterr().err


def test_a_file_that_is_not_there_cannot_be_judged(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main([str(tmp_path / "none")]) == UNREADABLE
    assert "No such file" in capsys.readouterr().err


@pytest.mark.parametrize("wrong", [[], ["--unheard-of"], ["a", "b"]])
def test_a_wrong_command_line_is_no_verdict(wrong: list[str]) -> None:
    with pytest.raises(SystemExit) as exit_:
        main(wrong)
    assert exit_.value.code == UNREADABLE


def test_help_shows_an_example_that_is_a_history(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    with pytest.raises(SystemExit) as exit_:
        main(["--help"])
    shown = [line.strip() for line in capsys.readouterr().out.split("\n") if line.startswith('  {"type"')]
    entries = [json.JSONDecoder().raw_decode(line)[0] for line in shown]

    assert exit_.value.code == VALID
    assert len(entries) == 6
    assert main([written(tmp_path / "shown.jsonl", *entries)]) == VALID


def test_the_command_line_overrules_what_a_history_says_of_itself(tmp_path: Path) -> None:
    file = written(tmp_path / "history.jsonl", {"f": "config", "value": {"complete": True}}, INVOKED, ACKED)

    assert main([file]) == INVALID
    assert main([file, "--incomplete"]) == VALID


def test_a_sample_is_a_valid_history(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--sample", "200", "--seed", "7"]) == VALID
    file = tmp_path / "sample.jsonl"
    file.write_text(capsys.readouterr().out, "utf-8")

    assert main([str(file), "--json", "--figures"]) == VALID
    output = capsys.readouterr()
    assert json.loads(output.out)["information"]["entries"] >= 200
    assert set(json.loads(output.err)) == {"seconds", "cpu_seconds", "peak_mib"}


def test_a_history_may_come_from_standard_input(monkeypatch: pytest.MonkeyPatch) -> None:
    text = "".join(json.dumps(entry) + "\n" for entry in sample(1, entries=50))
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(text.encode())))

    assert main(["-"]) == VALID


def test_a_wholly_broken_history_is_told_in_a_few_lines(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Ten thousand values at one offset, read by every client: what is kept and printed has a bound."""
    records = [[0, f"v{number}"] for number in range(10_000)]
    polls = [
        {
            "type": type_,
            "process": process,
            "f": "poll",
            "value": [["poll", {"0": records}] if type_ == "ok" else ["poll"]],
        }
        for process in range(3)
        for type_ in ("invoke", "ok")
    ]

    assert main([written(tmp_path / "history.jsonl", *polls)]) == INVALID
    assert len(capsys.readouterr().out) < 20_000
