"""This page runs one SQL query over topics, with limits on its time, its memory and its rows.

The download of a result and the list of a topic's columns are queries too, with the same masks and limits.

Invariant: if masks are configured, the SQL engine gets a record only through `Lens`, so no query can compute with a
masked value.
"""

import re
from decimal import Decimal
from functools import cache, partial
from importlib.util import find_spec
from threading import BoundedSemaphore
from typing import TYPE_CHECKING

from starlette.responses import Response

from odradek.core.records.read import Record
from odradek.io.base.installer import install_command
from odradek.io.client import missing
from odradek.io.tools.formats.formulas import CsvRows
from odradek.io.tools.topics.topic_order import is_internal
from odradek.io.tools.values.model import json_text
from odradek.io.web.console.contents import Lens
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.visit import FAILURES, Visit, explained
from odradek.io.web.console.wording import sentence

if TYPE_CHECKING:
    from odradek.io.tools.sql.engine import Answer

QUERY_S = 10.0
MEMORY_BYTES = 256 * 1024 * 1024
ROWS_MAX = 500
TEXT_CHARS_MAX = 4000
CELL_CHARS_MAX = 1000
TOPICS_MAX = 300
MODULES = ("arro3", "duckdb", "numpy")

_running = BoundedSemaphore(2)
"""Limits the number of concurrent queries, because each may take `MEMORY_BYTES` of this process."""


def query(visit: Visit) -> Response:
    if not _is_installed():
        return visit.render("query", installed=False, install_command=install_command("sql"), answer=None)
    wanted = visit.text("q").strip().lower()
    topics = [name for name in visit.backend.watch.recent().topics if wanted in name.lower()]
    topics.sort(key=lambda name: (name != visit.text("topic"), is_internal(name), name))
    limits = {"seconds": QUERY_S, "rows_max": ROWS_MAX, "topics_max": TOPICS_MAX}
    functions = {"cell": _cell, "quoted": _quoted, "is_number": _is_number}
    values = {"installed": True, "topics": topics, "columns": _columns(visit), **limits, **functions}
    text = visit.text("sql").strip()
    try:
        result = _answer(visit, text) if text else None
    except FAILURES as error:
        return visit.render("query", failure=error, answer=None, **values)
    return visit.render("query", failure=None, answer=result, formulas=_csv(result)[1] if result else 0, **values)


def download(visit: Visit) -> Response:
    """Run the query again, and return its rows as CSV. The name of the file says if the result has more rows."""
    if not _is_installed():
        raise Rejected(f"Queries need the extra “sql”: {install_command('sql')}", 501)
    result = _answer(visit, visit.required("sql").strip())
    if missing.has_essential(parts := missing.noted()):  # A file has no place for a notice.
        raise Rejected(sentence(parts[0]), 409)
    name = f"query-first-{len(result.rows)}-rows.csv" if result.truncated else "query.csv"
    data = ("\ufeff" + _csv(result)[0]).encode(errors="backslashreplace")  # Excel needs the mark to read UTF-8.
    return Response(data, media_type="text/csv", headers={"Content-Disposition": f'attachment; filename="{name}"'})


def _is_installed() -> bool:
    return all(map(find_spec, MODULES))


def _columns(visit: Visit) -> list[tuple[str, str]] | str:
    """The names and types of the columns of the chosen topic, or a sentence that says why they are not known."""
    if not visit.text("topic"):
        return []
    try:
        described = _answer(visit, f"describe select * from {_quoted(visit.text('topic'))}")
    except FAILURES as error:
        return explained(error)[1]
    columns = [(name, column_type) for name, column_type, *_ in described.rows]
    return sorted(columns, key=lambda column: column[0].startswith("_"))


def _csv(result: Answer) -> tuple[str, int]:
    """The text of the CSV file, and the number of its cells that are guarded against being run as a formula."""
    printer = CsvRows()
    rows = [[None if value is None else _text(value) for value in row] for row in result.rows]
    text = printer.text([result.columns, *rows])
    return text, printer.guarded


def _answer(visit: Visit, text: str) -> Answer:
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
                client,
                text,
                decode=decode,
                mask=mask,
                seconds=QUERY_S,
                memory_bytes=MEMORY_BYTES,
                rows_max=ROWS_MAX,
                decoders=visit.options.decoders,
                zone=str(visit.zone),
            )
    except QueryError as error:
        raise Rejected(str(error)) from None
    finally:
        _running.release()


def _masked(lens: Lens, _topic: str, record: Record) -> Record:
    message = lens.message(0, record)
    headers = tuple((name.data or b"", value.data) for name, value in message.headers)
    return Record(record.offset, record.timestamp, message.key.data, message.value.data, headers)


def _quoted(name: str) -> str:
    """The name of a topic or a column as it is written in SQL: in quotes only if it needs them."""
    if re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]*", name) and name.lower() not in _keywords():
        return name
    return '"' + name.replace('"', '""') + '"'


@cache
def _keywords() -> frozenset[str]:
    from odradek.io.tools.sql.database import connect  # noqa: PLC0415 - needs the extra

    with connect(threads=1) as database:
        rows = database.execute("select keyword_name from duckdb_keywords() where keyword_category != 'unreserved'")
        return frozenset(name for (name,) in rows.fetchall())


def _is_number(value: object) -> bool:
    return isinstance(value, int | float | Decimal) and not isinstance(value, bool)


def _text(value: object) -> str:
    return value if isinstance(value, str) else json_text(value)


def _cell(value: object) -> str:
    text = _text(value)
    return text[:CELL_CHARS_MAX] + " …" * (len(text) > CELL_CHARS_MAX)
