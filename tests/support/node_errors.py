"""A pytest plugin that fails a test if a real node logs an ERROR line that the test has not declared.

Every node that a test starts inherits the variable ODRADEK_ERROR_LOG, whether it runs as a `Broker`, in a `Cluster`,
as a command or in a shell script.  It appends its ERROR lines to that file, and the plugin reads the new lines after
each test, and again after its fixtures have ended.

A test that provokes an error declares it with some words of the message, in one of two ways:

    @pytest.mark.expects_errors("the disk is full")    # on a test, or in `pytestmark` for a whole file
    expect_errors("the disk is full")                  # in a running test, or in a function that provokes the error

A declaration allows the line and does not demand it.  It ends with the test.  So if a node outlives the test and may
repeat the error, mark the whole file.  Nodes of releases before 0.4.0 do not know the variable, and are not checked.
"""

import json
import os
import tempfile
from collections.abc import Generator

import pytest

from odradek.io.broker.startup.process import ERROR_LOG_VARIABLE

MARKER = "expects_errors"
LINES_SHOWN = 10


class ErrorLog:
    """The file to which the nodes of this pytest process append their ERROR lines."""

    def __init__(self) -> None:
        self.file = tempfile.NamedTemporaryFile(prefix="node-errors-", suffix=".jsonl")  # noqa: SIM115
        self.expected: list[str] = []
        """Words of the messages that the running test has declared."""
        self._partial_line = b""

    def fail_on_unexpected_lines(self) -> None:
        """Read the lines that were added since the last call, and fail the test if one of them is not declared."""
        *lines, self._partial_line = (self._partial_line + self.file.read()).split(b"\n")
        errors = [json.loads(line) for line in lines]
        unexpected = [error for error in errors if not any(words in error["message"] for words in self.expected)]
        if unexpected:
            pytest.fail(_report(unexpected), pytrace=False)


_logs: list[ErrorLog] = []
"""The error log of each pytest session in this process; the last is that of the running session."""


def expect_errors(*messages: str) -> None:
    """Allow, until the running test ends, the ERROR lines whose message contains one of these texts."""
    assert messages, "name the expected errors with some words of their messages"
    assert all(messages), "an empty text would allow every error"
    if _logs:  # Code that tests share also runs as commands, without pytest.
        _logs[-1].expected += messages


def _report(errors: list[dict]) -> str:
    shown = "\n".join(f"    {json.dumps(error, ensure_ascii=False)}" for error in errors[:LINES_SHOWN])
    messages = dict.fromkeys(error["message"].partition(":")[0] for error in errors)
    arguments = ", ".join(json.dumps(message, ensure_ascii=False) for message in messages)
    return (
        f"A real node logged {len(errors)} unexpected ERROR line(s):\n{shown}\n"
        "This is a bug, unless the test provokes the error on purpose.  In that case, declare it above the test:\n"
        f"    @pytest.mark.{MARKER}({arguments})\n"
        f"or call expect_errors({arguments}) from tests.support.node_errors while the test runs."
    )


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", f"{MARKER}(*words): real nodes may log ERROR lines that contain these words")
    _logs.append(ErrorLog())
    os.environ[ERROR_LOG_VARIABLE] = _logs[-1].file.name


def pytest_unconfigure() -> None:
    _logs.pop().file.close()
    os.environ.pop(ERROR_LOG_VARIABLE, None)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    _logs[-1].expected.clear()
    for marker in item.iter_markers(MARKER):
        expect_errors(*marker.args)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call() -> Generator[None]:
    """A test that fails by itself keeps its own failure; the lines are then reported with its teardown."""
    yield
    _logs[-1].fail_on_unexpected_lines()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown() -> Generator[None]:
    try:
        yield
    finally:
        _logs[-1].fail_on_unexpected_lines()
