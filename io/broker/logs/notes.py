"""This module counts notes (the node's log messages), and writes them as log lines in text or JSON.

Invariant: one note is one line of printable characters, whatever a client sent; no value is ever used as a format.
"""

import math
import os
import time
import weakref
from contextlib import suppress
from typing import Any, TextIO

from odradek.core.base.notes import AUDIT_LINE, EMULATED_HAZARD, LOG_LINES_DROPPED, SETTING_IGNORED
from odradek.core.config.operating import LEVELS
from odradek.io.base.errors import Failed
from odradek.io.base.file_calls import file_calls
from odradek.io.broker.logs.log_stream import LogStream
from odradek.io.broker.logs.warning_rate import WarningRate
from odradek.io.broker.startup.process import ERROR_LOG_VARIABLE
from odradek.io.broker.startup.starter_warnings import FILE_VARIABLE, HAZARD, SETTING, WarningWriter

VALUE_CHARS_MAX = 500
ITEMS_MAX = 50
STARTER_CHARS_MAX = 2000
"""The bound for a value in a sentence for the starter. A hazard with long names must still end with its remedy."""

SETTING_ADJUSTED = "setting has another value than configured"

FOR_STARTER = {
    SETTING_IGNORED: (SETTING, "the setting {name} is ignored: {why}"),
    SETTING_ADJUSTED: (SETTING, "the setting {name} is {value}, and not as configured: {why}"),
    EMULATED_HAZARD: (HAZARD, "{message}"),
}
"""The notes that the starter of a node shows to its user, each with its kind and the template of its sentence."""

LEVEL_CHANGED = "log level changed"
"""The text of the note with which a node changes the log level to the note's field `to`. This note is written at every
level."""


class Notes:
    """`Notes` writes each note of at least `level` to a stream, as one line. The default level of a note is info."""

    def __init__(self, stream: TextIO | LogStream, level: str, form: str = "text") -> None:
        self.stream = stream
        self.shown = _levels_from(level)
        """The levels that are written."""
        self.line = _json_line if form == "json" else _text_line
        self.counts: dict[str, int] = {}
        """How often each log message has occurred, by its text, including those below the log level. The texts are
        constants in the code, so the size of this dict is bounded."""
        self._rates: dict[str, WarningRate] = {}
        """The recent warnings, by their text."""
        self._dropped_lines = 0
        """How many lines the stream has dropped since the last one that it took."""
        self._error_log: int | None = None
        """The descriptor of the file that gets a copy of each ERROR line."""
        self._source = ""
        """The name of this process in the error log, such as "node 1". It is needed because several processes share
        that file."""
        self._starter = WarningWriter(path) if (path := os.environ.get(FILE_VARIABLE)) else None

    def open_error_log(self, source: str) -> None:
        """If ODRADEK_ERROR_LOG names a file, append each later ERROR line to it too, as JSON.  Raises `Failed`.

        The file is opened now, because one of the errors is that no descriptor is left.
        """
        path = os.environ.get(ERROR_LOG_VARIABLE)
        if not path:
            return
        try:
            self._error_log = file_calls.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o666)
        except OSError as error:
            raise Failed(f"{ERROR_LOG_VARIABLE}: cannot open {path}: {error.strerror}") from None
        weakref.finalize(self, os.close, self._error_log)
        self._source = source

    def tell(self, text: str, *, level: str = "info", **fields: Any) -> None:
        """Count a note, and log it as one line if its level is shown. If the stream cannot be written to, logging stops
        and the node continues."""
        self.counts[text] = self.counts.get(text, 0) + 1
        if self._starter is not None and text in FOR_STARTER:
            kind, template = FOR_STARTER[text]
            values = {name: _printable(_text(value)[:STARTER_CHARS_MAX]) for name, value in fields.items()}
            self._starter.write(kind, template.format_map(values))
        if level == "warning" and text not in (LEVEL_CHANGED, AUDIT_LINE):
            if text not in self._rates:
                self._rates[text] = WarningRate(text)
            level, fields = self._rates[text].limited(fields, time.monotonic())
        if level == "error" and self._error_log is not None:
            line = _json_line(_time_stamp(), level, text, {"source": self._source} | fields)
            with suppress(OSError):  # A single write, so that the lines of several processes do not mix.
                os.write(self._error_log, f"{line}\n".encode())
        if text == LEVEL_CHANGED:
            self.shown = _levels_from(fields["to"])
        elif level not in self.shown and text != AUDIT_LINE:
            return
        format_line = _audit_line if text == AUDIT_LINE else self.line
        self.write_line(format_line(_time_stamp(), level, text, fields))

    def write_line(self, line: str) -> None:
        """Write a finished line. If the stream has dropped lines, a warning with their number comes first."""
        if self._dropped_lines:
            warning = self.line(_time_stamp(), "warning", LOG_LINES_DROPPED, {"count": self._dropped_lines})
            line = f"{warning}\n{line}"
        try:
            self.stream.write(line + "\n")
            self.stream.flush()
            self._dropped_lines = 0
        except BlockingIOError:
            self._dropped_lines += 1
            self.counts[LOG_LINES_DROPPED] = self.counts.get(LOG_LINES_DROPPED, 0) + 1
        except OSError, ValueError:
            self.shown = frozenset()


def _time_stamp() -> str:
    now = time.time()
    return f"{time.strftime('%Y-%m-%dT%H:%M:%S', time.gmtime(now))}.{int(now * 1000) % 1000:03}Z"


def _levels_from(level: str) -> frozenset[str]:
    return frozenset(LEVELS[LEVELS.index(level) :])


def _text_line(stamp: str, level: str, text: str, fields: dict[str, Any]) -> str:
    pairs = [f"{harmless(name)}={quoted(value)}" for name, value in fields.items()]
    return " ".join([stamp, level.upper(), harmless(text), *pairs])


def _json_line(stamp: str, level: str, text: str, fields: dict[str, Any]) -> str:
    import json  # noqa: PLC0415 - a node that logs text starts without it

    line = {"time": stamp, "level": level, "message": text}
    return json.dumps(
        line | {f"{name}_" if name in line else name: _json_value(value) for name, value in fields.items()}
    )


def _audit_line(stamp: str, level: str, text: str, fields: dict[str, Any]) -> str:
    """Format a line of the audit log.  It is JSON in every log format, and the node has bounded its values."""
    import json  # noqa: PLC0415 - a node that logs text starts without it

    return json.dumps({"time": stamp, "level": level, "message": text} | fields)


def _json_value(value: Any) -> Any:
    """A value for JSON: numbers and short lists stay as they are, and everything else becomes text."""
    if value is None or isinstance(value, int) or (isinstance(value, float) and math.isfinite(value)):
        return value
    if type(value) in (tuple, list) and len(value) <= ITEMS_MAX:
        return [_json_value(item) for item in value]
    return _cut(_text(value)).encode(errors="backslashreplace").decode()


def _text(value: Any) -> str:
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value[: VALUE_CHARS_MAX // 2]).hex()
    text = str(value)
    if "://" not in text or not ("@" in text or "?" in text):
        return text
    from odradek.io.base.masking import without_url_credentials  # noqa: PLC0415 - start-up time

    return without_url_credentials(text[: 2 * VALUE_CHARS_MAX])  # The errors of libraries quote whole URLs.


def _cut(text: str) -> str:
    return text[:VALUE_CHARS_MAX] + "..." if len(text) > VALUE_CHARS_MAX else text


def quoted(value: Any) -> str:
    """A value as one word: quoted when it is empty, or has blanks or quotes."""
    text = harmless(_text(value))
    if not text or any(char in text for char in ' "='):
        text = '"' + text.replace('"', '\\"') + '"'
    return text


def harmless(text: str) -> str:
    """The text without line ends, terminal escapes and other characters that cannot be printed; long texts are cut."""
    return _printable(_cut(text))


def _printable(text: str) -> str:
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else char.encode("unicode_escape").decode() for char in text)
