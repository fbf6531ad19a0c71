"""A long table: searched by name, sorted by a column, one page at a time.

Invariant: a page has at most `ROWS` rows, however large the cluster is.
"""

from collections.abc import Callable, Iterable, Sequence
from operator import attrgetter
from typing import Any, NamedTuple

from odradek.io.web.console.visit import INT32_MAX, Visit

ROWS = 50


class Listing(NamedTuple):
    """One page of a long table, after searching and sorting. `sort` is the name of the rows' attribute to sort by, with
    the prefix `-` for descending order. `page` counts from 1."""

    rows: list[Any]
    total: int
    page: int
    pages: int
    sort: str


def listing(
    visit: Visit, rows: Iterable[Any], sorts: Sequence[str] = (), name: Callable[[Any], str] = attrgetter("name")
) -> Listing:
    """Return the page of `rows` that the URL's parameters select: `q` (text to find in a row's name), `sort` and
    `page`. `sorts` lists the attributes to sort by, the default first. Rows in which that attribute is None come
    last."""
    wanted = visit.text("q").strip().casefold()
    found = [row for row in rows if not wanted or wanted in name(row).casefold()]
    sort = ""
    if sorts:
        sort = visit.choice("sort", [*sorts, *(column[1:] if column[0] == "-" else f"-{column}" for column in sorts)])
        key = attrgetter(sort.lstrip("-"))
        known = sorted((row for row in found if key(row) is not None), key=key, reverse=sort[0] == "-")
        found = known + [row for row in found if key(row) is None]
    pages = max(1, -(-len(found) // ROWS))
    page = min(visit.number("page", 1, INT32_MAX, 1), pages)
    return Listing(found[(page - 1) * ROWS : page * ROWS], len(found), page, pages, sort)
