"""This module runs SQL statements in which topics are tables. Each topic that a statement names becomes a DuckDB view
on a stream of its records.

The columns of a view come from a sample. A scan may then meet a record that they do not hold: the view is *stale*.
While the statement has had no effect, it runs again with wider columns. Once rows were returned, such records are
counted.

Invariant: all scans of a statement end at the offsets that its topics had when it began.
"""

import json
import os
import re
import threading
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, suppress
from hashlib import blake2b
from typing import Any, NamedTuple

import duckdb
from arro3.core import Array, Field, RecordBatch, RecordBatchReader

from odradek.io.base.errors import Failed
from odradek.io.client import Client
from odradek.io.client.errors import ClientError
from odradek.io.tools.sql.blobs import BYTES, Blobs
from odradek.io.tools.sql.cells import cell, valid_json
from odradek.io.tools.sql.database import QueryError, connect, interruptible
from odradek.io.tools.sql.documents import TYPED_DECODERS, RecordDecoder
from odradek.io.tools.sql.narrowing import FUNCTIONS, Call, Wanted, Window, wanted
from odradek.io.tools.sql.scan import Spans, await_transactions, chunks, narrowed, open_transaction_warning, spans_of
from odradek.io.tools.sql.table import SCHEMA, Mask, Problems, TopicTable, changed_fields
from odradek.io.tools.values.decoders import Decoders
from odradek.io.tools.values.losses import NOT_DECODED
from odradek.io.tools.values.model import parse_json
from odradek.io.tools.values.names import checked_name
from odradek.io.tools.values.shapes import (
    BRANCH,
    JSON,
    MIXED_SCALARS,
    WIDE_DECIMAL,
    column_names,
    identifier,
    mixed_fields,
)

__all__ = ["Answer", "QueryError", "Rows", "Session", "bounded_query"]


SAMPLE_RECORDS = 1000
SAMPLE_PARTITIONS = 8
SEARCH_RECORDS = 1_000_000
"""If a statement names a column that the sampled records lack, up to this many further records are searched for such a
field. After that, the name is taken to be a typo."""
RUNS_MAX = 4
PAGE_ROWS = 1000
ANSWER_CHARACTERS_MAX = 16 * 1024 * 1024
SELECT = duckdb.StatementType.SELECT
SEVERAL_FILES = re.compile(r"partition_by|per_thread_output|file_size_bytes|row_groups_per_file|/dev/", re.IGNORECASE)
"""Matches the options and targets with which a failed COPY statement leaves partial output behind. Such a statement
cannot simply be run again after it has met a record that its columns do not hold."""
LATEST = """(select unnest(newest) from (
    select arg_max(raw, o) as newest from {} as raw where r is not null group by r, p
) where newest.v is not null)"""
"""The SQL that selects what compaction would keep: the last record of each key in each partition, unless that is a
tombstone. Keys are compared as they are stored, because other bytes can decode to the same text."""
STORED_KEY = Field("r", BYTES)
"""The further column that `LATEST` needs."""


class Rows(NamedTuple):
    """One page of a query's result. A cell is plain text, or JSON text if JSON was requested; None stands for NULL."""

    columns: list[str]
    cells: list[tuple[str | None, ...]]


class Answer(NamedTuple):
    """The result of `bounded_query`.  The cells are JSON values; a fraction is a float, or a `Decimal`
    if a float would round it."""

    columns: list[str]
    rows: list[list[Any]]
    truncated: bool
    warnings: list[str]


class _Stale(Exception):
    """Raised when a scan meets a record that does not fit the columns of the topic's view, which were inferred from a
    sample. The statement is then run again with wider columns."""


class TopicStream:
    """The records of a topic as a stream that DuckDB scans. Each scan reads the offset ranges again; `problems` has the
    problems of the last scan."""

    def __init__(
        self,
        session: Session,
        table: TopicTable,
        spans: Spans,
        columns: set[str] | None,
        statement: Wanted,
        *,
        is_latest: bool,
    ) -> None:
        self.table = table
        self.spans = spans
        self.columns = columns
        """The columns that the statement may use, in lower case, or None for all."""
        self.fields = table.fields
        """The types of the topic's fields (`TopicTable.fields`) as they were known when the SQL view was created. A
        later difference shows that the view is out of date."""
        self.watched = table.watched
        """The value of `TopicTable.watched` when the SQL view was created: the fields whose types were inferred from
        the size of individual values. If it changes, earlier records were checked against other types, and the view is
        out of date."""
        self.problems = Problems(columns=columns)
        self.ends_when_stale = False
        """Whether the scan fails when it meets a record that does not fit the view's columns. The statement then has no
        effect, and can run again with wider columns."""
        self.counts_when_stale = False
        """Whether the scan counts the records that do not fit the view's columns, for a warning, and continues. This is
        set when the statement can no longer be run again with wider columns."""
        self._is_latest = is_latest
        self._schema = SCHEMA.append(STORED_KEY) if is_latest else SCHEMA
        self._statement = statement
        self._session = session

    def changed_fields(self) -> list[str]:
        """The fields that the statement may use, and whose columns in the view are missing or too narrow."""
        return list(filter(self.problems.uses, changed_fields(self.fields, self.table.fields)))

    def is_stale(self) -> bool:
        return bool(self.changed_fields()) or self.watched != self.table.watched

    def losses(self) -> list[str]:
        """The sentences about records whose fields the result lacks: they did not decode, or did not fit the view."""
        if self.changed_fields():
            return self.problems.sentences()
        # `_key` and `_value` show what did not decode, unless a decoder has given them a type of number.
        typed = [
            name
            for name, kind in zip(("_key", "_value"), self.table.reader.decoders, strict=True)
            if kind in TYPED_DECODERS
        ]
        return (
            self.problems.sentences(NOT_DECODED) if any(map(self.problems.uses, [*self.table.fields, *typed])) else []
        )

    def warnings(self) -> list[str]:
        losses = self.losses()
        warnings = [sentence for sentence in self.problems.sentences() if sentence not in losses]
        if (changed := self.changed_fields()) and not self.problems.sentences():
            names = ", ".join(changed[:10])
            warnings.append(
                f"the sample of {self.table.topic} did not show the types of {names}: use a larger --sample"
            )
        for path, shape in mixed_fields(self.fields):
            # A schema declares a column of JSON, so that is no news, unless the statement takes it for text.
            steps = path.lower().split(".")
            if steps[-1] in self._statement.compared or (shape != JSON and steps[0] in (self.columns or ())):
                is_text = shape in (MIXED_SCALARS, WIDE_DECIMAL)
                cause = "more digits than a DECIMAL" if shape == WIDE_DECIMAL else "values of different types"
                effect = "text: cast it to compare numbers" if is_text else "JSON: ->> '$' gives its text"
                warnings.append(f"field {path} of {self.table.topic} has {cause}, so it is {effect}")
        return [*warnings, *self._ambiguous_names(), *self.table.hints()]

    def _ambiguous_names(self) -> Iterator[str]:
        """Yield a warning for each field that the statement may mean by a name which reads another field."""
        columns = column_names(self.table.fields)
        owners = {column.lower(): field for field, column in columns.items()}
        for field, column in columns.items():
            if field.lower() in self._statement.named and (owner := owners.get(field.lower(), field)) != field:
                yield (
                    f"SQL ignores case, so the name {field} reads the field {owner} of {self.table.topic}: "
                    f"its field {field} is in the column {column}"
                )

    def __arrow_c_schema__(self) -> object:
        return self._schema.__arrow_c_schema__()

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        self.problems = Problems(self._session.strict, self.columns)
        return RecordBatchReader.from_batches(self._schema, self._batches(self.problems)).__arrow_c_stream__()

    def _batches(self, problems: Problems) -> Iterator[RecordBatch]:
        session = self._session
        source = chunks(session.client, self.spans, session.note_gap)
        try:
            coming = session.reader.submit(next, source, None)
            while (chunk := coming.result()) is not None:
                session.check()
                coming = session.reader.submit(next, source, None)
                with session.lock:  # DuckDB scans in several threads.
                    batch = self.table.batch(*chunk, problems)
                    session.records_read += batch.num_rows
                    if self.ends_when_stale and self.is_stale():
                        raise _Stale
                    if self.counts_when_stale and self.changed_fields():
                        self.table.count_misfits(chunk[0], batch, self.fields, problems)
                yield batch.append_column(STORED_KEY, session.identities(chunk[1].keys)) if self._is_latest else batch
        except (Exception, KeyboardInterrupt, SystemExit) as error:  # DuckDB keeps only its text.
            session.failure = error
            raise


class Session:
    """A DuckDB database in which topics can be queried. With `strict`, anything that is rounded, replaced by NULL or
    not read ends the statement. `decoders` has the choice for each topic, and under "" that for all others. `settings`
    are passed to DuckDB. `load_files` returns a decoder that has these schema files; without it, a statement cannot
    name any.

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
        decoders: Mapping[str, Decoders] | None = None,
        search: int = SEARCH_RECORDS,
        load_files: Callable[[Sequence[str]], RecordDecoder | None] | None = None,
    ) -> None:
        self.client = client
        self.strict = strict
        self.lock = threading.Lock()
        self.reader = ThreadPoolExecutor(1)
        self.notes: list[str] = []
        self._gaps: list[str] = []
        self.failure: BaseException | None = None
        self.records_read = 0
        self.fields_seen: dict[str, list[str]] = {}
        self._worker = ThreadPoolExecutor(1)
        self.database = connect(**settings or {})
        self._scratch = self._worker.submit(connect, threads=1)  # It opens while the first requests are made.
        self._decoder = decoder
        self._load_files = load_files
        self._mask = mask
        self._salt = os.urandom(16)
        self._sample = sample
        self._streams: dict[str, TopicStream] = {}
        self._decoders = decoders or {}
        self._search = search
        self._search_was_cut = False
        self._has_used_transactions = False
        for function in FUNCTIONS:
            view = f"""'"{function}:' || topic || '/' || key || '/' || value || '"'"""
            self.database.execute(
                f"create macro {function}(topic, key := '', value := '') as table from query_table({view})"
            )

    def close(self) -> None:
        self.database.interrupt()
        self._worker.shutdown()
        self.reader.shutdown(cancel_futures=True)
        self.database.close()
        self._scratch.result().close()

    def check(self) -> None:
        if self.failure is not None:
            raise self.failure

    def identities(self, keys: Blobs) -> Array:
        """Return values that are equal where the stored keys are. They reveal nothing that a mask hides."""
        if self._mask is not None:
            keys = Blobs.of([key and blake2b(key, digest_size=16, key=self._salt).digest() for key in keys.as_list()])
        return keys.as_arrow()

    def not_read(self, warning: str) -> None:
        """Report records that the statement cannot read."""
        if self.strict:
            raise QueryError(warning)
        self.notes.append(warning)

    def note_gap(self, sentence: str) -> None:
        """Report records that were deleted before the statement could read them."""
        if self.strict:
            raise QueryError(sentence)
        self._gaps.append(sentence)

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
        self.failure = None
        self.notes = []
        self._gaps = []
        self._search_was_cut = False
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
            hint = f"\nOnly the first {self._search:,} records were searched for columns: use a larger --sample."
            advice = "".join(f"\n{line}" for stream in self._streams.values() for line in stream.table.hints())
            advice += hint * self._search_was_cut
            raise QueryError(_explained(error, statement.query, self.topics) + advice) from None
        except Failed as error:
            raise QueryError(str(error)) from None
        except RecursionError:
            raise QueryError("the statement is nested too deeply") from None

    def losses(self) -> list[str]:
        """Why the result of the last statement may be wrong: records or fields that were not read."""
        of_streams = [sentence for stream in self._streams.values() for sentence in stream.losses()]
        return list(dict.fromkeys([*self._gaps, *of_streams]))

    def warnings(self) -> list[str]:
        """The other remarks about the last statement, such as the numbers that their type has rounded."""
        of_streams = [warning for stream in self._streams.values() for warning in stream.warnings()]
        return list(dict.fromkeys([*self.notes, *of_streams]))

    def _run(self, statement: duckdb.Statement, as_json: bool) -> Iterator[Rows]:
        text = _without_end(statement.query)
        if re.fullmatch(r"\s*show\s+(tables|topics)\s*", text, re.IGNORECASE):
            yield Rows(["name"], [(json.dumps(name) if as_json else name,) for name in self.topics()])
            return
        self._bind(text)
        if statement.type == SELECT:
            page = self._first_rows(text, as_json)
            while True:
                yield Rows(page.columns, [tuple(map(valid_json, row)) for row in page.cells]) if as_json else page
                if not (page := page._replace(cells=self._awaited(self.database.fetchmany, PAGE_ROWS))).cells:
                    return
        self._has_used_transactions |= statement.type == duckdb.StatementType.TRANSACTION
        self._execute(text)
        if statement.type == duckdb.StatementType.EXPLAIN:
            lines = [line for row in self.database.fetchall() for line in row[-1].splitlines()]
            yield Rows(["plan"], [(json.dumps(line) if as_json else line,) for line in lines])

    def _first_rows(self, text: str, as_json: bool) -> Rows:
        """Run a query, and return the first page of its result. If the scan met records that do not fit the columns
        inferred so far, the query is run again with wider columns, up to `RUNS_MAX` runs in all."""
        self._find_columns(lambda: self.database.sql(text))
        has_seen_all = False
        for run in range(1, RUNS_MAX + 1):
            try:
                page = self._first_page(text, as_json)
            except duckdb.Error:
                if self.failure is not None or run == RUNS_MAX or not self._is_stale():
                    raise
            else:
                must_see_all = self.strict and len(page.cells) == PAGE_ROWS and not has_seen_all and self._may_learn()
                with self.lock:
                    if run == RUNS_MAX or not (must_see_all or self._is_stale()):
                        for stream in self._streams.values():
                            stream.counts_when_stale = True
                        break
                if must_see_all:
                    self._learn_from_all()
                    has_seen_all = True
            self._renew_views()
        if self.strict and run == RUNS_MAX and self._is_stale():
            raise QueryError("the sample did not show the types of all fields: use a larger --sample")
        return page

    def _execute(self, text: str) -> None:
        """Run a statement that has an effect. If its columns turn out to be too narrow, it fails before it has that
        effect, and runs again."""
        if not self._streams:
            self._awaited(self.database.execute, text)
            return
        self._find_columns(lambda: self.database.execute(f"explain {text}").fetchall())
        if not self._has_used_transactions and not SEVERAL_FILES.search(text):  # A failure would end the transaction.
            for stream in self._streams.values():
                stream.ends_when_stale = True
            try:
                self._awaited(self.database.execute, text)
                return
            except duckdb.Error:
                if not isinstance(self.failure, _Stale):
                    raise
            self.failure = None
        self._learn_from_all()
        self._renew_views()
        for stream in self._streams.values():
            stream.ends_when_stale = False
            stream.counts_when_stale = True
        self._awaited(self.database.execute, text)

    def _is_stale(self) -> bool:
        return any(stream.is_stale() for stream in self._streams.values())

    def _may_learn(self) -> bool:
        """Whether reading further records could still change the inferred columns of any topic in the statement."""
        return any(stream.table.may_learn for stream in self._streams.values())

    def _renew_views(self) -> None:
        self.database.execute("select 1")  # Ends the scans.
        for name, stream in self._streams.items():
            self._create_view(name, stream)

    def _learn(self, table: TopicTable, spans: Spans) -> Iterator[int]:
        """Read the records in the offset ranges `spans` only so that `table` infers its columns from them, without
        running the statement. Yields the number of records in each batch."""
        self._wait_for_reader()
        for partition, records in chunks(self.client, spans, lambda warning: None):
            self.check()
            with self.lock:
                table.batch(partition, records, Problems(columns=()))
            yield records.size

    def _learn_until_settled(self, table: TopicTable, *parts: Spans) -> None:
        watched = None
        while watched != table.watched:
            watched = table.watched
            for spans in parts:
                sum(self._learn(table, spans))

    def _learn_from_all(self) -> None:
        self.database.execute("select 1")  # Ends the scans.
        for stream in self._streams.values():
            self._learn_until_settled(stream.table, stream.spans)

    def _find_columns(self, bind: Callable[[], object]) -> None:
        """If the statement does not fit the columns of the sample, search further records for the missing ones."""
        if not self._may_learn() or _binds(bind):
            return
        for name, stream in self._streams.items():
            searched = 0
            with suppress(ClientError):  # The statement may not need the partition that has failed.
                others = {at: span for at, span in spans_of(self.client, stream.table.topic)[0].items() if span}
                for spans in (
                    (stream.spans, {} if others == stream.spans else others) if stream.table.is_inferred else ()
                ):
                    for count in self._learn(stream.table, spans):
                        searched += count
                        if stream.fields is not stream.table.fields:
                            self._create_view(name, stream)
                            if _binds(bind):
                                self._search_was_cut = False
                                return
                        if searched >= self._search:
                            self._search_was_cut = True
                            break

    def _wait_for_reader(self) -> None:
        """Block until the reader thread is idle. A scan that ended early, for example because of a `limit`, may still
        have a fetch in flight."""
        self.reader.submit(int).result()

    def _first_page(self, text: str, as_json: bool) -> Rows:
        self.check()
        relation = self.database.sql(text)
        cells = [cell(f"#{number}", kind, as_json) for number, kind in enumerate(relation.types, 1)]
        names = relation.columns
        self._awaited(self.database.execute, f"select {', '.join(cells)} from (\n{text}\n)")
        return Rows(names, self._awaited(self.database.fetchmany, PAGE_ROWS))

    def _awaited[T](self, call: Callable[..., T], argument: object) -> T:
        """Run `call(argument)` in the worker thread, and return its result. DuckDB handles signals late or not at all
        while it computes, so the calling thread only waits, and interrupts the query if a signal ends the wait."""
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
        statement = wanted(self.database, text)
        tables, calls, columns = statement.tables, statement.calls, statement.columns
        if not tables and not calls:
            return
        self._wait_for_reader()
        self.client.forget()
        topics = self.topics()
        own = [row[0].lower() for row in self.database.execute("select table_name from duckdb_tables()").fetchall()]
        views = [(name, Call("", name), window) for name, window in tables.items() if name.lower() not in own]
        views += [(f"{call.function}:{call.topic}/{call.key}/{call.value}", call, Window()) for call in calls]
        uses = Counter(call.topic.lower() for _, call, _ in views)
        bounds: dict[str, tuple[Spans, Spans]] = {}
        for view, call, window in views:
            name = call.topic
            alike = [name] if name in topics else [topic for topic in topics if topic.lower() == name.lower()]
            if len(alike) != 1:
                continue
            if known := [bound for other, bound in self._streams.items() if other.lower() == view.lower()]:
                if known[0].table.topic != alike[0]:
                    raise QueryError(f"SQL ignores case: one statement cannot read {name} and {known[0].table.topic}")
                continue
            if alike[0] not in bounds:
                bounds[alike[0]] = self._settled_spans(alike[0], window if uses[name.lower()] == 1 else None)
            whole, hidden = bounds[alike[0]]
            if hidden := self._wanted_part(hidden, window):
                self.not_read(open_transaction_warning(hidden))
            part = narrowed(self.client, whole, window)
            decoder, decoders = self._chosen(call, alike[0])
            table = TopicTable(alike[0], self._scratch.result(), decoder, self._mask, decoders)
            table.shows_event_type = re.search(rf"\b{BRANCH}\b", text, re.IGNORECASE) is not None
            self._sample_into(table, part if any(part.values()) else whole, whole)
            if not any(whole.values()):  # The partitions that the statement does not read may show the columns.
                with suppress(ClientError):
                    whole = spans_of(self.client, alike[0])[0]
                    self._sample_into(table, whole, whole)
            used = columns | {"_key"} if columns is not None and call.function == "latest" else columns
            self._streams[view] = stream = TopicStream(
                self, table, part, used, statement, is_latest=call.function == "latest"
            )
            self.database.register(f"records:{view}", stream)
            self._create_view(view, stream)

    def _settled_spans(self, topic: str, window: Window | None) -> tuple[Spans, Spans]:
        """Like `spans_of`, but first wait for the transactions that hide committed records."""
        readable, hidden = spans_of(self.client, topic, window)
        if wanted_part := self._wanted_part(hidden, window or Window()):
            await_transactions(self.client, hidden, wanted_part)
            return spans_of(self.client, topic, window)
        return readable, hidden

    def _wanted_part(self, hidden: Spans, window: Window) -> Spans:
        """ListOffsets finds no timestamp behind an open transaction, so only the other bounds narrow these spans."""
        return {at: span for at, span in narrowed(self.client, hidden, window.without_time()).items() if span}

    def _chosen(self, call: Call, topic: str) -> tuple[RecordDecoder | None, Decoders]:
        """Return the key and value decoders for a topic: those that the SQL call of `latest` or `decoded` names, or
        else the session's defaults. They come after the decoder that has their schemas."""
        default = self._decoders.get(topic) or self._decoders.get("") or Decoders()
        try:
            chosen = Decoders(checked_name(call.key or default.key), checked_name(call.value or default.value))
        except ValueError as error:
            raise QueryError(f"{call.function}('{topic}'): the decoder {error}") from None
        if self._mask is not None and chosen != default:
            raise QueryError("fields are masked here, so no decoder can be chosen")
        if set(chosen.files) <= set(default.files):
            return self._decoder, chosen
        if self._load_files is None:
            raise QueryError(f"{call.function}('{topic}'): a query cannot name a schema file here")
        return self._load_files(chosen.files), chosen

    def _sample_into(self, table: TopicTable, part: Spans, whole: Spans) -> None:
        """Let `table` infer its columns from a sample of a limited number of partitions. The sample has the first
        records of `part`, the offset ranges that the statement reads, and the last records of `whole`, the ranges of
        the whole topic."""
        samples = []
        for spans, last in ((part, False), (whole, True)):
            filled = [(at, span) for at, span in spans.items() if span][: max(SAMPLE_PARTITIONS, self._sample // 125)]
            count = max(1, self._sample // (2 * len(filled) or 1))
            samples.append({at: span[-count:] if last else span[:count] for at, span in filled})
        self._learn_until_settled(table, *samples)
        self.fields_seen[table.topic] = list(table.fields)

    def _create_view(self, name: str, stream: TopicStream) -> None:
        source = identifier(f"records:{name}")
        with self.lock:
            stream.fields = stream.table.fields
            stream.watched = stream.table.watched
            query = stream.table.select(LATEST.format(source) if name.startswith("latest:") else source, stream.columns)
        self.database.execute(f"create or replace temp view {identifier(name)} as {query}")


def _binds(bind: Callable[[], object]) -> bool:
    """Call `bind`, which makes DuckDB resolve the names of a statement. Returns False if the statement names a column
    that does not exist, or uses a column as another type, and otherwise True."""
    try:
        bind()
    except duckdb.InterruptException:
        raise
    except duckdb.Error as error:  # The statement itself reports any other error.
        return not isinstance(error, duckdb.BinderException)
    return True


def bounded_query(
    client: Client,
    text: str,
    decode: RecordDecoder | None = None,
    mask: Mask | None = None,
    seconds: float = 10.0,
    memory_bytes: int = 256 << 20,
    rows_max: int = 1000,
    decoders: Mapping[str, Decoders] | None = None,
    zone: str = "UTC",
) -> Answer:
    """Run one query with limits on time, memory and rows, and without access to files.

    SQL sees a record only as `mask` returns it; keys and values that have a schema are decoded to JSON before the mask
    is applied. `memory_bytes` bounds DuckDB's tables. A time that names no zone is in `zone`.
    Raises `QueryError` and `ClientError`.
    """
    settings: dict[str, str | int | bool] = {"memory_limit": f"{memory_bytes}B", "threads": 1}
    late = f"the query took more than {seconds:g} s: narrow it by _timestamp, _partition or _offset"
    with closing(
        Session(client, decode, mask=mask, settings=settings, decoders=decoders, search=SEARCH_RECORDS // 10)
    ) as session:
        session.database.execute("set TimeZone = ?", [zone])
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
        return Answer(columns, rows, truncated, [*session.losses(), *session.warnings()])


def _first_rows(pages: Iterator[Rows], rows_max: int) -> tuple[list[str], list[list[Any]], bool]:
    columns: list[str] = []
    rows: list[list[Any]] = []
    budget = ANSWER_CHARACTERS_MAX
    for columns, page in pages:
        for cells in page:
            budget -= sum(len(text or "") for text in cells)
            if len(rows) == rows_max or budget < 0:
                return columns, rows, True
            rows.append([parse_json(text or "null") for text in cells])
    return columns, rows, False


def _without_end(text: str) -> str:
    data = text.encode()
    ends = [at for at, _ in duckdb.tokenize(text) if data[at : at + 1] == b";"]
    return data[: ends[0]].decode() if ends else text


def _explained(error: duckdb.Error, statement: str, topics: Callable[[], list[str]]) -> str:
    pattern = r"Catalog Error: Table with name \"?(?:latest:|decoded:)?(.*?)(?:/.*/.*?)?\"? does not exist"
    if missing := re.match(pattern, str(error)):
        name = missing[1]
        if name not in topics():
            return f'there is no topic {name}: `show tables` lists them; quote a name with . or -, as in "my-topic"'
        if "." in name and not re.search(f"[\"']{re.escape(name)}[\"']", statement):
            return f'the name of the topic {name} needs quotes: from "{name}"'
        return f"this statement cannot read the topic {name}: copy it first, with `create table … as from …`"
    return str(error)
