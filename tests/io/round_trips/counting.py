"""This module counts the round trips of the client that must follow one another. It uses no clock.

A request has the *depth* of the deepest response that its thread has read, plus one. Tasks count with the thread that
runs them, and get their responses in the order of their depths, as on a line that is far slower than any processor.
The count is the sum over all threads, as if they ran one after another. The first request of a connection, for the
versions, is not counted: each broker needs one, and it is chance which brokers a command meets.
"""

from contextvars import ContextVar, copy_context

from odradek.io.client import tasks
from odradek.io.client.link import Link
from odradek.io.client.retries import Backoff
from tests.support.patches import patch_for_own_threads


class Immediate:
    """Replaces `tasks.Background`, so that a login counts with the thread that needs it."""

    def __init__(self, act) -> None:
        self.result = act

    def ends_by(self, until: float) -> bool:
        return True


class _Thread:
    depth = 0


class RoundTrips:
    """Counts for all connections of this process, until `monkeypatch` is undone."""

    def __init__(self, monkeypatch):
        self._threads: list[_Thread] = []
        self._own: ContextVar[_Thread] = ContextVar("counted thread")
        self.retries = 0
        """How often the last counted call has paused for a retry."""
        depths: dict[tuple[int, int], int] = {}
        send, receive_frame, readable, pause = Link._send, Link._receive_frame, tasks.readable, Backoff.pause

        def counting_send(link, *arguments, **keywords):
            ticket = send(link, *arguments, **keywords)
            if link.ranges:
                depths[id(link), ticket.correlation_id] = self._thread().depth + 1
            return ticket

        def counting_receive(link, ticket):
            frame, thread = receive_frame(link, ticket), self._thread()
            thread.depth = max(thread.depth, depths.pop((id(link), ticket.correlation_id), 0))
            return frame

        def shallowest_readable(links, timeout_s):
            next_depths = {link: depths[id(link), next(iter(link._in_flight))] for link in links}
            least = min(next_depths.values())
            return readable([link for link in links if next_depths[link] == least], timeout_s)

        def counting_pause(backoff):
            self.retries += 1
            return pause(backoff)

        def context_of_task():
            self._thread()
            return copy_context()

        patch_for_own_threads(monkeypatch, Link, "_send", counting_send)
        patch_for_own_threads(monkeypatch, Link, "_receive_frame", counting_receive)
        patch_for_own_threads(monkeypatch, Backoff, "pause", counting_pause)
        patch_for_own_threads(monkeypatch, tasks, "readable", shallowest_readable)
        patch_for_own_threads(monkeypatch, tasks, "copy_context", context_of_task)
        patch_for_own_threads(monkeypatch, tasks, "Background", Immediate)

    def _thread(self) -> _Thread:
        if (thread := self._own.get(None)) is None:
            self._own.set(thread := _Thread())
            self._threads.append(thread)
        return thread

    def of(self, act) -> int:
        """Call `act`, and return its round trips."""
        self._threads = []
        self.retries = 0
        self._own.set(None)
        act()
        return sum(thread.depth for thread in self._threads)
