"""This module runs the rounds of an export: one, or with `--follow` one in each interval.

A round begins at the progress that the export has stored, so a round that has failed can simply be run again.
"""

from collections.abc import Callable, Generator, Iterator

from odradek.core.base.backoff import ExponentialBackoff
from odradek.core.errors import ErrorCode
from odradek.io.base.errors import Failed
from odradek.io.base.runtime import monotonic
from odradek.io.client.errors import ClientError, Unreachable
from odradek.io.client.tasks import sleep
from odradek.io.tools.sql.database import Outage
from odradek.io.tools.sql.scan import Spans, open_transaction_warning

BACKOFF = ExponentialBackoff(first_ms=500, max_ms=30_000)


def rounds[T](
    export_round: Callable[[], Generator[T, None, Spans]],
    interval_s: float | None,
    strict: bool,
    warn: Callable[[str], None],
) -> Iterator[T]:
    """Yield the results of `export_round`, which returns the offsets that open transactions hold back. With
    `interval_s`, repeat it for ever, also through outages."""
    if interval_s is None:
        if hidden := (yield from export_round()):
            if strict:
                raise Failed(open_transaction_warning(hidden))
            warn(open_transaction_warning(hidden))
        return
    hidden_before: Spans = {}
    pause_ms = BACKOFF.first_ms
    while True:
        began = monotonic()
        try:
            hidden = yield from export_round()
        except (Outage, ClientError) as error:
            if isinstance(error, ClientError) and not _is_outage(error):
                raise
            why = error.reason if isinstance(error, Unreachable) else error
            warn(f"{why}; trying again in {pause_ms / 1000:g} s")
            sleep(pause_ms / 1000)
            pause_ms = BACKOFF.after(pause_ms)
            continue
        pause_ms = BACKOFF.first_ms
        # With transactions, one is open most of the time. Only one that outlasts the interval is reported.
        if lasting := {at: span for at, span in hidden.items() if span.start in hidden_before.get(at, ())[:1]}:
            warn(open_transaction_warning(lasting))
        hidden_before = hidden
        sleep(max(0.0, began + interval_s - monotonic()))


def _is_outage(error: ClientError) -> bool:
    """Whether waiting can help. It does not help with a deleted topic, a missing right or a refused login."""
    return isinstance(error, Unreachable) or (error.retriable and error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
