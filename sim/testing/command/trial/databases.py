"""This module starts the stores of one run, and reads the effects of the services back from them.

Invariant: an effect comes from the state or the log of its store, and never from the traffic that has caused it.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from odradek.sim.testing.command.trial.written_files import WrittenFiles
from odradek.sim.testing.judging.fields import IDENTIFIER, STATE_VALUE, Fields, flattened
from odradek.sim.testing.judging.model import SETUP, ServiceTest, Target, Unseen
from odradek.sim.testing.observing.observed import DATABASE_COMMIT
from odradek.sim.testing.real.databases import RealPostgres, RealRedis
from odradek.sim.testing.real.relayed_stage import RelayedStage
from odradek.sim.testing.scenarios.world import PromiseBroken, World
from odradek.sim.testing.services.stage import Stage
from odradek.sim.testing.stores.database import QueryError, server_name
from odradek.sim.testing.stores.description import Product, StoreDescription, by_server
from odradek.sim.testing.stores.installation import ServerError
from odradek.sim.testing.stores.postgres import SUPERUSER, Postgres
from odradek.sim.testing.stores.proxy import Proxy, SimulatedProxy
from odradek.sim.testing.stores.recipe import Row
from odradek.sim.testing.stores.redis import Redis
from odradek.sim.testing.stores.redis_log import KEY_ID, family_of
from odradek.sim.testing.stores.redis_state import Key, read_keys
from odradek.sim.testing.stores.server import FileStore, Server, recipe_for

ADVANCE_SEQUENCES: Final = """
    select setval(seqrelid, nextval(seqrelid) + least(10000 * rank, (seqmax - seqstart) / 2))
    from (select *, row_number() over (order by seqrelid) as rank from pg_sequence) as ranked
    where seqmax - 30000 > seqstart and seqstart >= 0"""
"""This gives each sequence a range of its own, so that its numbers cannot be taken for those of another."""
NUMBERED_STATE: Final = re.compile(r"(?:status|state)\W{1,5}(\d{1,3})\b", re.IGNORECASE)
NAMED_VALUE: Final = re.compile(rf"""(\w{{1,63}})["`]? ?[:=] ?["']?({STATE_VALUE.pattern})(?![\w.:-])""")
"""A field with a value that may be a state, in a row or in a statement."""
NO_DUMP: Final = "no command prints its state. Give it a `dump`"

Tables = dict[str, Counter[str]]
"""The rows of each table as JSON text, by the name of its target, such as `the table orders`."""


class Databases:
    """These are the stores of one run. The methods raise `PromiseBroken` if one does not work."""

    def __init__(self, test: ServiceTest, world: World, stage: Stage) -> None:
        self.changed: set[str] = set()
        """The names of the servers in which `effects` has found something, or into which it cannot look."""
        self._test = test
        self._world = world
        self._stage = stage
        self._postgres: list[Postgres] = []
        self._redis: list[Redis] = []
        self._dumped: list[Server | FileStore] = []
        self._unseen_servers: list[Server] = []
        self._files = WrittenFiles(world, stage, has_other_tables=any(map(_has_tables, test.stores)))
        self._initial_rows: dict[str, Tables] = {}
        self._initial_keys: dict[str, list[Key]] = {}
        """This and the previous one are by the name of the server."""
        self._dumped_targets: set[str] = set()
        self._stored_words: set[str] = set()
        self._events_read = 0

    async def start(self) -> None:
        """Start the servers, and apply their schemas."""
        groups = by_server(self._test.stores)
        for group in groups:
            with _explaining(group[0].name):
                if group[0].url is None:
                    self._dumped.append(store := FileStore(group[0], self._stage, self._world.home))
                    await store.start()
                elif not group[0].runs_in_lockstep:
                    await self._start_server(group)
                elif group[0].product is Product.POSTGRES:
                    await self._start_postgres(group)
                else:
                    await self._start_redis(group[0], sum(other[0].product is Product.REDIS for other in groups) > 1)

    async def _start_server(self, group: list[StoreDescription]) -> None:
        url = group[0].url
        assert url is not None
        name = server_name(url)
        dialect = recipe_for(group).DIALECT
        proxy: Proxy
        if isinstance(self._stage, RelayedStage):
            proxy = self._stage.serve_store(name, url.port, group[0].server, dialect)
        else:
            proxy = SimulatedProxy(name, url.address._replace(host=url.host), self._stage.observed, dialect)
        proxy.prefixes = self._prefixes(group)
        server = Server(group, proxy, self._stage, self._world.home)
        await server.start(Path(self._test.shared_directory or Path(self._world.home).parent))
        self._world.databases.append(server)
        if server.can_dump:
            self._dumped.append(server)
        else:
            self._unseen_servers.append(server)
            self.changed.add(name)

    async def _start_postgres(self, group: list[StoreDescription]) -> None:
        urls = [description.url for description in group if description.url is not None]
        more = [url.text for url in urls[1:]]
        if isinstance(self._stage, RelayedStage):
            server: Postgres = await self._stage.start_database(RealPostgres, urls[0].text, *more)
            self._world.databases.append(server)
        else:
            server = self._world.postgres(urls[0].text, *more)
        self._postgres.append(server)
        server.front.prefixes = self._prefixes(group)
        for description in group:
            if description.schema:
                try:
                    await server.query(description.schema, _database_of(description))
                except QueryError as error:
                    raise PromiseBroken(
                        f"{SETUP}: PostgreSQL refuses the schema of {description.name}: {error}"
                    ) from None

    async def _start_redis(self, description: StoreDescription, is_one_of_several: bool) -> None:
        assert description.url is not None
        if isinstance(self._stage, RelayedStage):
            server: Redis = await self._stage.start_database(RealRedis, description.url.text)
            self._world.databases.append(server)
        else:
            server = self._world.redis(description.url.text)
        self._redis.append(server)
        if is_one_of_several:
            server.front.prefixes[""] = f"{description.name}."

    def _prefixes(self, group: list[StoreDescription]) -> dict[str, str]:
        """If several stores have tables, the name of each table begins with that of its store."""
        are_several = sum(map(_has_tables, self._test.stores)) > 1
        prefixes = {_database_of(description): f"{description.name}." * are_several for description in group}
        return {"": next(iter(prefixes.values()))} | prefixes

    async def note_initial_data(self) -> None:
        """Remember what the stores hold before the first input, since that is no effect of an input."""
        self._initial_rows = await self._rows()
        self._initial_keys = {redis.name: await read_keys(redis) for redis in self._redis}
        self._files.note_initial_state()

    async def advance_sequences(self) -> None:
        """Let the stores generate other serial numbers than in the other runs, as they do after a rollback."""
        for postgres in self._postgres:
            for database in postgres.databases:
                await postgres.query(ADVANCE_SEQUENCES, database)
        for store in self._dumped:
            if isinstance(store, Server):
                with _explaining(store.name):
                    await store.advance_sequences()

    async def effects(self) -> dict[Target, list[Fields]]:
        """Return what the services have changed in the stores so far."""
        changes_by_server = {
            name: _changed_rows(self._initial_rows.get(name, {}), rows) for name, rows in (await self._rows()).items()
        }
        for redis in self._redis:
            initial = self._initial_keys.get(redis.name, [])
            changes_by_server[redis.name] = _key_effects(
                redis, [key for key in await read_keys(redis) if key not in initial]
            )
        changes_by_server[""] = (change for tables in self._files.sqlite_tables() for change in _changed_rows(*tables))
        effects: dict[Target, list[Fields]] = {}
        for name, changes in changes_by_server.items():
            for target, fields in changes:
                effects.setdefault(target, []).append(fields)
                self.changed.add(name)
        return effects

    def unseen(self) -> dict[str, Unseen]:
        """Return what the services have written and no check can read, by its name."""
        used = {f"the store {server.name}": Unseen(NO_DUMP) for server in self._unseen_servers if server.clients}
        has_file_store = any(isinstance(store, FileStore) for store in self._dumped)
        return used | self._files.unread(self._test, is_home_read=has_file_store)

    def stored_words(self) -> frozenset[str]:
        """Return the `Observation.stored_words` of all changes that the stores have committed so far."""
        events = self._stage.observed.events
        for event in events[self._events_read :]:
            if event.kind == DATABASE_COMMIT:
                text = " ".join(change.content for change in event.changes)
                self._stored_words.update(map(str.lower, IDENTIFIER.findall(text)), NUMBERED_STATE.findall(text))
                self._stored_words.update("=".join(field).lower() for field in NAMED_VALUE.findall(text))
        self._events_read = len(events)
        return frozenset(self._stored_words)

    def queues(self) -> set[str]:
        """Return the names of the targets that the services may have deleted from. Only a log could rule that out, so
        it includes every table that is known only from a dump."""
        dumped = {store.name for store in self._dumped}
        events = (event for event in self._stage.observed.events if event.detail not in dumped)
        tables = {change.removes_from for event in events for change in event.changes if change.removes_from}
        nouns = ("the table", "the Redis key", "the expiring Redis key")
        return self._dumped_targets | {f"{noun} {table}" for table in tables for noun in nouns}

    async def _rows(self) -> dict[str, Tables]:
        """Return the tables of each server."""
        servers: dict[str, Tables] = {}
        for postgres in self._postgres:
            tables = servers[postgres.name] = {}
            for database in postgres.databases:
                for table, row in await postgres.rows(database):
                    tables.setdefault(f"the table {postgres.front.table_name(database, table)}", Counter())[row] += 1
        for store in self._dumped:
            tables = servers[store.name] = {}
            with _explaining(store.name):
                for dumped in await store.rows():
                    tables.setdefault(self._target_of(store, dumped), Counter())[dumped.text] += 1
            self._dumped_targets.update(tables)
        return servers

    def _target_of(self, store: Server | FileStore, row: Row) -> str:
        if not row.table:
            return f"the store {store.name}"
        if isinstance(store, Server):
            return f"the {store.recipe.NOUN} {store.front.table_name(row.database, row.table)}"
        return f"the table {store.name}.{row.table}"


@contextmanager
def _explaining(store: str) -> Iterator[None]:
    try:
        yield
    except ServerError as error:
        raise PromiseBroken(f"{SETUP}: the store {store} does not work: {error}") from None


def _has_tables(description: StoreDescription) -> bool:
    return description.url is not None and description.product is not Product.REDIS


def _database_of(description: StoreDescription) -> str:
    url = description.url
    assert url is not None
    return url.database or (url.user or SUPERUSER if url.product is Product.POSTGRES else "")


def _changed_rows(initial_tables: Tables, tables: Tables) -> Iterator[tuple[Target, Fields]]:
    for name in tables | initial_tables:
        rows = tables.get(name, Counter())
        initial = initial_tables.get(name, Counter())
        for row in (rows - initial).elements():
            yield Target(name, is_append_only=False), flattened(row=row.encode())
        if rows.total() < initial.total():
            for row in (initial - rows).elements():
                yield (
                    Target(f"the deletions from {name.split(maxsplit=2)[2]}", is_append_only=False),
                    flattened(row=row.encode()),
                )


def _key_effects(redis: Redis, keys: Iterable[Key]) -> Iterator[tuple[Target, Fields]]:
    for _, key, kind, content, expires in keys:
        family = redis.front.table_name("", family_of(_bytes(key)))
        if kind == "stream":
            values: list[object] = [_members(pairs) for _, pairs in content]
        elif kind == "hash" and "*" in family and not any(map(KEY_ID.search, content[::2])):
            values = [_members(content)]  # The hash is one object, and not a map from ids.
        elif kind in ("hash", "zset"):
            values = [{"member": name, "value": value} for name, value in _members(content).items()]
        else:
            values = list(map(_bytes, [content] if kind == "string" else content))
        target = Target(f"the {'expiring ' * expires}Redis key {family}", kind == "stream", expires=expires)
        for value in values:
            yield target, flattened(key=key, value=value)


def _members(pairs: list[str]) -> dict[str, bytes]:
    return dict(zip(pairs[::2], map(_bytes, pairs[1::2]), strict=True))


def _bytes(text: str) -> bytes:
    return text.encode(errors="surrogateescape")
