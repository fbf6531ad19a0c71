"""This module limits the requests that only serve a sentence.

Invariant: such a request fails nothing, and a broker that hangs delays its caller by a bounded time.  Only a broker
that does not respond makes the observations a missing part: any other error is a response, such as a denial.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from odradek.io.client import Client, missing
from odradek.io.client.admin.notes import NodeNotes
from odradek.io.client.errors import ClientError, Unreachable
from odradek.io.client.results import Results
from odradek.io.client.tasks import is_in_task

PATIENCE_S = 0.2
"""How long a request is retried: long enough to find a coordinator or a leader that has moved."""

NO_NOTES = NodeNotes(notes=[], writers=[], nodes=(), is_partial=True, lacks_brokers=True)


@contextmanager
def briefly(client: Client, seconds: float) -> Iterator[None]:
    """End all requests of the block within `seconds`, with few retries. A `ClientError` only ends the block.
    Inside a task only the time is limited, because the other tasks share the client's patience."""
    patience_s, ran_out = client.patience_s, client.deadline.ran_out
    if not is_in_task():
        client.patience_s = min(patience_s, PATIENCE_S)
    try:
        with client.deadline.within(seconds), missing.optional():
            yield
    except ClientError as error:
        _note(error)
    finally:
        if not is_in_task():
            client.patience_s = patience_s
            client.deadline.ran_out = ran_out


def unless_failed[T](read: Callable[[], T]) -> T | None:
    """Return what `read` returns, or None if its request fails, as it does without a right."""
    try:
        return read()
    except ClientError as error:
        _note(error)
        return None


def answered[K, T](results: Results[K, T]) -> dict[K, T]:
    """Return the values of the items that have succeeded. Their failures count as that of a whole request does."""
    for error in results.errors.values():
        _note(error)
    return results.succeeded


def _note(error: ClientError) -> None:
    if isinstance(error, Unreachable):
        with missing.optional():
            missing.note("some observations", error)
