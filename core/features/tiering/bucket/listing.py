"""This module lists a range of object names page by page, and repeats the requests that fail."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from odradek.core.base.backoff import ExponentialBackoff
from odradek.core.base.machine import Out
from odradek.core.effects import ListObjects
from odradek.core.events import ObjectFailed
from odradek.core.features.tiering.bucket.store_requests import Completion, StoreRequests
from odradek.core.features.tiering.layout import names
from odradek.core.features.tiering.ports import TieringServices
from odradek.core.types import MS, Now, TopicPartition

LISTED_MAX: Final = 250
BACKOFF: Final = ExponentialBackoff(first_ms=200, max_ms=2000)

ListingPage = Sequence[tuple[str, int]]
"""The names and sizes of listed objects."""


class NameRange(NamedTuple):
    """The objects below `folder` whose names lie between `after` and `before`."""

    folder: str
    after: str = ""
    before: str = "~"


def tiers_range(incarnation: bytes, partition: TopicPartition) -> NameRange:
    """Return the range of a partition's uploaded objects, in all its generations."""
    prefix = names.tiers_of(incarnation, partition)
    return NameRange(names.logs_of(incarnation), after=prefix, before=f"{prefix}~")


class Listing:
    """One pass over a range of names. `take` gets each page, and may return a name up to which the listing is to skip.
    `then` is called after the last page."""

    def __init__(
        self,
        broker: TieringServices,
        store_requests: StoreRequests,
        name_range: NameRange,
        take: Callable[[ListingPage, Now], str | None],
        then: Callable[[Now, Out], None],
    ) -> None:
        self._broker = broker
        self._store_requests = store_requests
        self._remaining = name_range
        self._take = take
        self._then = then
        self._retry_ms = BACKOFF.first_ms
        self.is_cancelled = False

    def request_page(self, now: Now, out: Out) -> None:
        """Begin or continue the listing."""
        if not self.is_cancelled:
            request = ListObjects(self._remaining.folder.rstrip("/"), self._remaining.after, LISTED_MAX, None)
            self._store_requests.send_request(request, self._listed, now, out)

    expire = request_page

    def cancel(self) -> None:
        """Send no further request, and ignore the response to the last one."""
        self.is_cancelled = True

    def _listed(self, event: Completion, now: Now, out: Out) -> None:
        if self.is_cancelled:
            return
        if isinstance(event, ObjectFailed):
            self._broker.timers.set(self, now.mono + self._retry_ms * MS)
            self._retry_ms = BACKOFF.after(self._retry_ms)
            return
        self._retry_ms = BACKOFF.first_ms
        page = [(name, size) for name, size in event.value if name < self._remaining.before]
        skip_to = self._take(page, now)
        if len(page) < LISTED_MAX:
            self._then(now, out)
            return
        self._remaining = self._remaining._replace(after=max(page[-1][0], skip_to or ""))
        self.request_page(now, out)
