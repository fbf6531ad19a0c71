"""This page runs one SQL query over topics, with limits on its time, its memory and its rows.

Invariant: if masks are configured, the SQL engine gets a record only through `Lens`, so no query can compute with a
masked value.
"""

from functools import partial
from importlib.util import find_spec
from threading import BoundedSemaphore
from typing import TYPE_CHECKING

from starlette.responses import Response

from odradek.core.records.read import Record
from odradek.io.tools.values.model import json_text
from odradek.io.web.console.contents import Lens
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.visit import FAILURES, Visit

if TYPE_CHECKING:
    from odradek.io.tools.sql.engine import Answer

QUERY_S = 10.0
MEMORY_BYTES = 256 * 1024 * 1024
ROWS_MAX = 500
TEXT_CHARS_MAX = 4000
CELL_CHARS_MAX = 1000
MODULES = ("arro3", "duckdb", "numpy")

_running = BoundedSemaphore(2)
"""Limits the number of concurrent queries, because each may take `MEMORY_BYTES` of this process."""


def query(visit: Visit) -> Response:
    installed = all(map(find_spec, MODULES))
    page = partial(visit.render, "query", installed=installed, seconds=QUERY_S, rows_max=ROWS_MAX, cell=_cell)
    text = visit.text("sql").strip()
    try:
        return page(answer=_answer(visit, text) if text and installed else None)
    except FAILURES as error:
        return page(failure=error, answer=None)


def _answer(visit: Visit, text: str) -> "Answer":
    from odradek.io.tools.sql.engine import QueryError, bounded_query  # noqa: PLC0415 - needs the extra
    from odradek.io.web.registry.columns import record_decoder  # noqa: PLC0415 - needs the extra

    if len(text) > TEXT_CHARS_MAX:
        raise Rejected(f"The query has {len(text):,} characters: use at most {TEXT_CHARS_MAX:,}.")
    decode = record_decoder(visit.backend.decoder) if visit.backend.decoder else None
    mask = partial(_masked, Lens(visit.options.masks)) if visit.options.masks else None
    if not _running.acquire(blocking=False):
        raise Rejected("The console is busy with other queries: try again.", 503)
    try:
        with visit.client() as client:
            return bounded_query(
                client, text, decode=decode, mask=mask, seconds=QUERY_S, memory_bytes=MEMORY_BYTES, rows_max=ROWS_MAX
            )
    except QueryError as error:
        raise Rejected(str(error)) from None
    finally:
        _running.release()


def _masked(lens: Lens, _topic: str, record: Record) -> Record:
    message = lens.message(0, record)
    headers = tuple((name.data or b"", value.data) for name, value in message.headers)
    return Record(record.offset, record.timestamp, message.key.data, message.value.data, headers)


def _cell(value: object) -> str:
    text = json_text(value) if isinstance(value, dict | list | bool) else str(value)
    return text[:CELL_CHARS_MAX] + " …" * (len(text) > CELL_CHARS_MAX)
