"""`LogStream` writes log lines to standard error, and never makes the node wait for the program that reads them.

A line is written at once while the descriptor takes it. If a pipe is full, lines wait in a bounded backlog, which a
thread writes. Lines that do not fit there are dropped whole. The descriptor stays blocking, because other processes
share it.
"""

import atexit
import os
import threading
from typing import TextIO

from odradek.io.base.processes import processes

BACKLOG_BYTES_MAX = 4 * 1024 * 1024
PIECE_BYTES = 4096
EXIT_WAIT_S = 2.0
"""For how long the end of the process waits for the backlog."""


class LogStream:
    """A text stream whose `write` takes whole lines, and does not block."""

    def __init__(self, descriptor: int, encoding: str) -> None:
        self._descriptor = descriptor
        self._encoding = encoding
        self._backlog = bytearray()
        """The bytes that are not written yet. A thread runs exactly while there are any."""
        self._changed = threading.Condition()
        """It guards the backlog, and is notified when that is empty."""
        atexit.register(self.wait_until_written, EXIT_WAIT_S)

    def write(self, text: str, /) -> int:
        """Write lines, or add them to the backlog. Raises BlockingIOError if they are dropped, and another OSError if
        the descriptor cannot be written to."""
        data = text.encode(self._encoding, "backslashreplace")
        with self._changed:
            if len(self._backlog) + len(data) > BACKLOG_BYTES_MAX:
                raise BlockingIOError
            if not self._backlog:
                while data and (written := self._write_some(data, wait=False)):
                    data = data[written:]
                if data:
                    threading.Thread(target=self._write_backlog, name="log", daemon=True).start()
            self._backlog += data
        return len(text)

    def flush(self) -> None:
        """Do nothing: every line is written as soon as the descriptor takes it."""

    def wait_until_written(self, timeout_s: float) -> bool:
        """Wait until the backlog is empty. Returns False after the timeout."""
        with self._changed:
            return self._changed.wait_for(lambda: not self._backlog, timeout_s)

    def _write_some(self, data: bytes, wait: bool) -> int:
        """Write as many bytes as a writable pipe takes without blocking, and return their number."""
        size = processes.writable_bytes(self._descriptor, wait)
        try:
            return os.write(self._descriptor, data[:size]) if size else 0
        except BlockingIOError:  # The parent has made the descriptor non-blocking, and another process was first.
            return 0

    def _write_backlog(self) -> None:
        written = 0
        while True:
            with self._changed:
                del self._backlog[:written]
                if not self._backlog:
                    self._changed.notify_all()
                    return
                data = bytes(self._backlog[:PIECE_BYTES])
            try:
                written = self._write_some(data, wait=True)
            except OSError:  # The reader has gone, so the backlog is dropped. The next `write` raises the error.
                written = BACKLOG_BYTES_MAX


def non_blocking(stream: TextIO) -> LogStream | TextIO:
    """Return a `LogStream` for the descriptor of a stream, or the stream itself if it has none."""
    try:
        return LogStream(stream.fileno(), stream.encoding)
    except AttributeError, OSError, ValueError:
        return stream
