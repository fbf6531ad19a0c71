"""This module formats the names, times and commands inside a sentence about a cause.

Invariant: a client's text stays text: it has no control character, and cannot begin or end a recommended command.
"""

import shlex
from collections.abc import Collection
from itertools import islice

from odradek.io.base.advice import escaped
from odradek.io.base.text import lasting, plural

NAMED_MAX = 3


def argument(name: str, placeholder: str) -> str:
    """Quote a name for a shell. A name that could not be pasted, or would be taken for an option, gives
    `placeholder`."""
    return shlex.quote(name) if name and escaped(name) == name and not name.startswith("-") else placeholder


def client_named(client_id: str, user: str, host: str) -> str:
    origin = " at ".join(escaped(part) for part in (user, host) if part)
    return f"client {escaped(client_id) or 'without an id'}" + (f" ({origin})" if origin else "")


def duration(milliseconds: int) -> str:
    return lasting(max(0, milliseconds) / 1000)


def ago(milliseconds: int) -> str:
    return f"{duration(milliseconds)} ago"


def how_often(count: int, first_age_ms: int, last_age_ms: int) -> str:
    """Say when something has happened, as in "5 s ago" or "3 times in the last 4 min, last 5 s ago"."""
    if count <= 1:
        return ago(last_age_ms)
    return f"{plural(count, 'time')} in the last {duration(first_age_ms)}, last {ago(last_age_ms)}"


def first_few(items: Collection[object]) -> str:
    more = f" and {len(items) - NAMED_MAX:,} more" if len(items) > NAMED_MAX else ""
    return ", ".join(escaped(str(item)) for item in islice(items, NAMED_MAX)) + more
