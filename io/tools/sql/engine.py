"""This module runs SQL statements in which topics are tables. Each topic that a statement names becomes a DuckDB view
on a stream of its records.

Invariant: all scans of a statement end at the offsets that its topics had when it began.
"""

import json
import re
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing
from typing import Any, NamedTuple, TypeVar

import duckdb
from arro3.core import RecordBatch, RecordBatchReader

from odradek.io.base.errors import Failed
from odradek.io.client import Client
from odradek.io.client.errors import ClientError
from odradek.io.tools.sql.database import QueryError, connect, interruptible
from odradek.io.tools.sql.narrowing import Window, wanted
from odradek.io.tools.sql.scan import Spans, chunks, narrowed, spans_of
from odradek.io.tools.sql.shapes import RecordDecoder, identifier
from odradek.io.tools.sql.table import SCHEMA, Mask, Problems, TopicTable

__all__ = ["Answer", "QueryError", "Rows", "Session", "bounded_query"]

T = TypeVar("T")

SAMPLE_RECORDS = 1000
SAMPLE_PARTITIONS = 8
PAGE_ROWS = 1000
ANSWER_CHARACTERS_MAX = 16 * 1024 * 1024
SELECT = duckdb.StatementType.SELECT
LATEST = """(select unnest(newest) from (
    select arg_max(newest, (newest.t, newest.p)) as newest
    from (select arg_max(raw, o) as newest from {} as raw where k is not null group by k, p)
    group by newest.k
) where newest.v is not null)"""
"""In a partition the offset decides.  If a key is in several partitions, the time decides between them."""


class Rows(NamedTuple):
    """A page of a result.  A cell is text, or JSON text if that was asked for; None is NULL."""

    columns: list[str]
    cells: list[tuple[str | None, ...]]


class Answer(NamedTuple):
    """The result of `bounded_query`.  The cells are JSON values; a number with a fraction is a float."""

    columns: list[str]
    rows: list[list[Any]]
    truncated: bool
    warnings: list[str]


class TopicStream:
    """What DuckDB scans.  Each scan reads the spans anew; `problems` are those of the last one."""

    def __init__(self, session: "Session", table: TopicTable, spans: Spans) -> None:
        self.table = table
        self.fields = table.fields
        self.problems = Problems()
        self._session = session
        self._spans = spans

    def __arrow_c_schema__(self) -> object:
        return SCHEMA.__arrow_c_schema__()

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        self.problems = Problems(self._session.strict)
        return RecordBatchReader.from_batches(SCHEMA, self._batches(self.problems)).__arrow_c_stream__()

    def _batches(self, problems: Problems) -> Iterator[RecordBatch]:
        session = self._session
        source = chunks(session.client, self._spans, session.notes.append)
        try:
            coming = session.reader.submit(next, source, None)
            while (chunk := coming.result()) is not None:
                session.check()
                coming = session.reader.submit(next, source, None)
                with session.lock:  # DuckDB scans in several threads.
                    batch = self.table.batch(*chunk, problems)
                    session.records_read += batch.num_rows
                yield batch
        except (Exception, KeyboardInterrupt, SystemExit) as error:  # DuckDB keeps only its text.
            session.failure = error
            raise


class Session:
    """A DuckDB database in which topics can be queried. With `strict`, a record that does not decode ends the
    statement. `settings` are passed to DuckDB.

    Three stages overlap: `reader` fetches and reads the next records, a thread of DuckDB checks or decodes the previous
    ones under `lock`, and its other threads compute. While a scan may run, only `reader` uses the client.
    """

    def __init__(
        self,
        client: Client,
        decoder: RecordDecoder | None = None,
        *,
        mask: Mask | None = None,
        strict: bool = False,
        sample: int = SAMPLE_RECORDS,
        settings: dict[str, str | int | bool] | None = None,
    ) -> None:
        self.client = client
        self.strict = strict
        self.lock = threading.Lock()
        self.reader = ThreadPoolExecutor(1)
        self.notes: list[str] = []
        self.failure: BaseException | None = None
        self.records_read = 0
        self.fields_seen: dict[str, list[str]] = {}
        self._worker = ThreadPoolExecutor(1)
        self.database = connect(**settings or {})
        self._scratch = self._worker.submit(connect, threads=1)  # It opens while the first requests are made.
        self._decoder = decoder
        self._mask = mask
        self._sample = sample
        self._streams: dict[str, TopicStream] = {}
        self._columns: set[str] | None = None
        self.database.execute("""create macro latest(topic) as table from query_table('"latest:' || topic || '"')""")

    def close(self) -> None:
        self.database.interrupt()
        self._worker.shutdown()
        self.reader.shutdown(cancel_futures=True)
        self.database.close()
        self._scratch.result().close()

    def check(self) -> None:
        if self.failure is not None:
            raise self.failure

    def stop(self, why: str) -> None:
        """End the running statement with a `QueryError`; any thread may call it."""
        self.failure = QueryError(why)
        self.database.interrupt()

    def topics(self) -> list[str]:
        self._wait_for_reader()
        return sorted(self.client.metadata().topics)

    def statements(self, text: str) -> list[duckdb.Statement]:
        try:
            return self.database.extract_statements(text.encode(errors="replace").decode())
        except duckdb.Error as error:
            raise QueryError(str(error)) from None

    def run(self, statement: duckdb.Statement, as_json: bool = False) -> Iterator[Rows]:
        """The pages of the result: at least one for a query.  Raises `QueryError` and `ClientError`."""
        self.failure, self.notes = None, []
        if statement.type == duckdb.StatementType.LOAD:
            raise QueryError(
                "extensions of DuckDB are not installed or loaded: export the topic, and use DuckDB itself"
            )
        try:
            with interruptible():
                yield from self._run(statement, as_json)
        except duckdb.Error as error:
            if isinstance(self.failure, Failed):
                raise QueryError(str(self.failure)) from None
            self.check()
            raise QueryError(_explained(error, self.topics)) from None
        except Failed as error:
            raise QueryError(str(error)) from None
        except RecursionError:
            raise QueryError("the statement is nested too deeply") from None

    def warnings(self) -> list[str]:
        """The warnings about the last statement."""
        messages = list(self.notes)
        for stream in self._streams.values():
            messages += stream.problems.sentences()
            if new := [name for name, shape in stream.table.fields.items() if stream.fields.get(name) != shape]:
                messages.append(
                    f"the sample of {stream.table.topic} did not show the types of {', '.join(new[:10])}: "
                    "values may be missing or rounded; use a larger sample"
                )
        return list(dict.fromkeys(messages))

    def _run(self, statement: duckdb.Statement, as_json: bool) -> Iterator[Rows]:
        text = _without_end(statement.query)
        if re.fullmatch(r"\s*show\s+(tables|topics)\s*", text, re.IGNORECASE):
            yield Rows(["name"], [(json.dumps(name) if as_json else name,) for name in self.topics()])
            return
        self._bind(text)
        if statement.type != SELECT:
            self._awaited(self.database.execute, text)
            if statement.type == duckdb.StatementType.EXPLAIN:
                lines = [line for row in self.database.fetchall() for line in row[-1].splitlines()]
                yield Rows(["plan"], [(json.dumps(line) if as_json else line,) for line in lines])
            return
        page = self._first_page(text, as_json)
        if stale := {
            name: scanned for name, scanned in self._streams.items() if scanned.fields != scanned.table.fields
        }:
            self.database.execute("select 1")  # Ends the scans.
            for name, stream in stale.items():  # The sample was too small, and no row was returned yet.
                self._create_view(name, stream)
            page = self._first_page(text, as_json)
        yield page
        while cells := self._awaited(self.database.fetchmany, PAGE_ROWS):
            yield Rows(page.columns, cells)

    def _wait_for_reader(self) -> None:
        """A scan that was left, as by a `limit`, may still have a fetch under way."""
        self.reader.submit(int).result()

    def _first_page(self, text: str, as_json: bool) -> Rows:
        self.check()
        relation = self.database.sql(text)
        cells = [_cell(f"#{number}", str(kind), as_json) for number, kind in enumerate(relation.types, 1)]
        names = relation.columns
        self._awaited(self.database.execute, f"select {', '.join(cells)} from (\n{text}\n)")
        return Rows(names, self._awaited(self.database.fetchmany, PAGE_ROWS))

    def _awaited(self, call: Callable[..., T], argument: object) -> T:
        """DuckDB handles signals late or not at all while it computes, so the calling thread only waits."""
        outcome = self._worker.submit(call, argument)
        try:
            return outcome.result()
        finally:
            while not outcome.done():
                self.stop("interrupted")
                wait([outcome], 0.05)

    def _bind(self, text: str) -> None:
        """Make a view for each topic that the statement names."""
        for name in self._streams:
            self.database.execute(f"drop view if exists temp.{identifier(name)}")
            self.database.unregister(f"records:{name}")
        self._streams = {}
        tables, latest, self._columns = wanted(self.database, text)
        if not tables and not latest:
            return
        self._wait_for_reader()
        self.client.forget()
        topics, spans = self.topics(), {}
        own = [row[0].lower() for row in self.database.execute("select table_name from duckdb_tables()").fetchall()]
        views = [(name, name, window) for name, window in tables.items() if name.lower() not in own]
        for view, name, window in views + [(f"latest:{name}", name, Window()) for name in dict.fromkeys(latest)]:
            alike = [name] if name in topics else [topic for topic in topics if topic.lower() == name.lower()]
            if len(alike) != 1:
                continue
            if known := [bound for other, bound in self._streams.items() if other.lower() == view.lower()]:
                if known[0].table.topic != alike[0]:
                    raise QueryError(f"SQL ignores case: one statement cannot read {name} and {known[0].table.topic}")
                continue
            if alike[0] not in spans:
                spans[alike[0]] = spans_of(self.client, alike[0])
            part = narrowed(self.client, spans[alike[0]], window)
            table = self._sampled(alike[0], part if any(part.values()) else spans[alike[0]], spans[alike[0]])
            self._streams[view] = stream = TopicStream(self, table, part)
            self.database.register(f"records:{view}", stream)
            self._create_view(view, stream)

    def _sampled(self, topic: str, part: Spans, whole: Spans) -> TopicTable:
        """A table that has seen the first records of `part` and the last of the topic, in some partitions."""
        table = TopicTable(topic, self._scratch.result(), self._decoder, self._mask)
        for spans, last in ((part, False), (whole, True)):
            filled = [(at, span) for at, span in spans.items() if span][: max(SAMPLE_PARTITIONS, self._sample // 125)]
            count = max(1, self._sample // (2 * len(filled) or 1))
            sample = {at: span[-count:] if last else span[:count] for at, span in filled}
            for chunk in chunks(self.client, sample, self.notes.append):
                self.check()
                table.batch(*chunk, Problems())
        self.fields_seen[topic] = list(table.fields)
        return table

    def _create_view(self, name: str, stream: TopicStream) -> None:
        source = identifier(f"records:{name}")
        with self.lock:
            stream.fields = stream.table.fields
            query = stream.table.select(LATEST.format(source) if name.startswith("latest:") else source, self._columns)
        self.database.execute(f"create or replace temp view {identifier(name)} as {query}")


def bounded_query(
    client: Client,
    text: str,
    decode: RecordDecoder | None = None,
    mask: Mask | None = None,
    seconds: float = 10.0,
    memory_bytes: int = 256 << 20,
    rows_max: int = 1000,
) -> Answer:
    """One query without access to files.  SQL sees a record only as `mask` returns it; what has a schema is JSON by
    then.  `memory_bytes` bounds DuckDB's tables.  Raises `QueryError` and `ClientError`."""
    settings: dict[str, str | int | bool] = {"memory_limit": f"{memory_bytes}B", "threads": 1}
    late = f"the query took more than {seconds:g} s: narrow it by _timestamp, _partition or _offset"
    with closing(Session(client, decode, mask=mask, settings=settings)) as session:
        session.database.execute("set enable_external_access = false; set lock_configuration = true")
        statements = session.statements(text)
        if [statement.type for statement in statements] != [SELECT]:
            raise QueryError("write one query: only SELECT, DESCRIBE and SUMMARIZE run here")
        ended = threading.Event()

        def watch() -> None:
            wait_s = seconds
            while not ended.wait(wait_s):  # An interrupt between two calls of DuckDB is lost.
                session.stop(late)
                wait_s = 0.05

        watcher = threading.Thread(target=watch, daemon=True)
        watcher.start()
        try:
            with client.deadline.within(seconds):
                columns, rows, truncated = _first_rows(session.run(statements[0], as_json=True), rows_max)
        except ClientError:
            session.check()
            raise
        finally:
            ended.set()
            watcher.join()
        return Answer(columns, rows, truncated, session.warnings())


def _first_rows(pages: Iterator[Rows], rows_max: int) -> tuple[list[str], list[list[Any]], bool]:
    columns: list[str] = []
    rows: list[list[Any]] = []
    budget = ANSWER_CHARACTERS_MAX
    for columns, page in pages:
        for cells in page:
            budget -= sum(len(cell or "") for cell in cells)
            if len(rows) == rows_max or budget < 0:
                return columns, rows, True
            rows.append([json.loads(cell or "null", parse_constant=str) for cell in cells])
    return columns, rows, False


def _without_end(text: str) -> str:
    data = text.encode()
    ends = [at for at, _ in duckdb.tokenize(text) if data[at : at + 1] == b";"]
    return data[: ends[0]].decode() if ends else text


def _cell(column: str, kind: str, as_json: bool) -> str:
    """As text, a decimal keeps all its digits."""
    if not as_json or (kind.startswith("DECIMAL") and kind.endswith(")")):
        return f"{column}::varchar"
    if kind in ("DOUBLE", "FLOAT"):
        return f"(case when isfinite({column}) then to_json({column}) else to_json({column}::varchar) end)::varchar"
    return f"to_json({f'base64({column})' if kind == 'BLOB' else column})::varchar"


def _explained(error: duckdb.Error, topics: Callable[[], list[str]]) -> str:
    if missing := re.match(r"Catalog Error: Table with name \"?(?:latest:)?(.*?)\"? does not exist", str(error)):
        if missing[1] in topics():
            return f"this statement cannot read the topic {missing[1]}: copy it first, with `create table … as from …`"
        return f'there is no topic {missing[1]}: `show tables` lists them; quote a name with . or -, as in "my-topic"'
    return str(error)
