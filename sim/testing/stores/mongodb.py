"""This module is the recipe of MongoDB. It needs no shell: it sends its few commands itself, encoded by pymongo."""

import asyncio
import json
import re
import struct
import uuid
from collections.abc import Mapping
from contextlib import closing
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

from odradek.sim.testing.stores.description import StoreDescription
from odradek.sim.testing.stores.exchanges import Dialect, Ending, Guess, printable
from odradek.sim.testing.stores.installation import ServerError, find_program
from odradek.sim.testing.stores.recipe import Recipe, Row
from odradek.sim.testing.stores.recorder import DELETE, INSERT, UPDATE, Write, shortened
from odradek.sim.testing.stores.tools import Tools

JOURNAL_MS: Final = 500
SETTINGS: Final = (
    "--nounixsocket",
    "--quiet",
    "--initializerShuffleSeed=1",
    "--networkMessageCompressors=disabled",
    "--wiredTigerCacheSizeGB=0.25",
    "--wiredTigerEngineConfigString=log=(prealloc=false,file_max=1MB)",
    f"--journalCommitInterval={JOURNAL_MS}",
    "--setParameter=diagnosticDataCollectionEnabled=false",
)
"""The server preallocates no large files, and does little while it is idle. It shuffles the steps of its start, and
would take the seed for that from the instruction `rdrand`, which not every processor lets the tracer hide."""
OWN_DATABASES: Final = ("admin", "config", "local")
DEFAULT_DATABASE: Final = "test"
MESSAGE_HEADER: Final = struct.Struct("<4iIx")
"""The beginning of an OP_MSG with one document: its length, two ids, its code, its flags, and the kind of section."""
OP_MSG: Final = 2013

COMMAND: Final = re.compile(rb"\x02(insert|update|delete|findAndModify|find|aggregate)\0.{4}([^\0]+)\0", re.DOTALL)
VERBS: Final = {b"insert": INSERT, b"update": UPDATE, b"findAndModify": UPDATE, b"delete": DELETE}
DATABASE: Final = re.compile(rb"\x02\$db\0.{4}([^\0]+)\0", re.DOTALL)
SESSION: Final = re.compile(rb"\x03lsid\0.{4}\x05id\0.{21}|\x12txnNumber\0.{8}", re.DOTALL)
IN_TRANSACTION: Final = b"\x08autocommit\0\0"
ENDINGS: Final = {b"commitTransaction\0": Ending.COMMIT, b"abortTransaction\0": Ending.ROLLBACK}


class MongoDialect(Dialect):
    """The names of commands and fields are text in BSON, so they can be found without decoding it."""

    def guess(self, request: bytes) -> Guess:
        transaction = b"".join(SESSION.findall(request)) if IN_TRANSACTION in request else None
        if (command := COMMAND.search(request)) is None:
            ending = next((ending for name, ending in ENDINGS.items() if name in request), None)
            return Guess("", transaction=transaction, ending=ending)
        if database := DATABASE.search(request):
            self._recorder.database = database[1].decode(errors="replace")
        content = " ".join(printable(request[MESSAGE_HEADER.size :]))
        collection = command[2].decode(errors="replace")
        if (verb := VERBS.get(command[1])) is None:
            text = f"{command[1].decode()} {collection}"
            return Guess(text, transaction=transaction, read=text)
        text = shortened(" ".join(word for word in content.split() if len(word) > 2 or word.isalnum()))
        return Guess(text, Write(verb, collection, content, text, adds_row=verb == INSERT), transaction)

    def is_complete(self, response: bytes) -> bool:
        return len(response) >= max(4, int.from_bytes(response[:4], "little"))

    def is_refusal(self, response: bytes) -> bool:
        return b"\x02errmsg\0" in response

    def has_changed_nothing(self, response: bytes) -> bool:
        return b"\x10n\0\0\0\0\0" in response


class MongoDb(Recipe):
    """The server is a replica set with one member if a URL has `replicaSet`, which transactions need."""

    DIALECT = MongoDialect
    NOUN = "collection"
    CAN_DUMP = True

    def __init__(self, descriptions: list[StoreDescription]) -> None:
        super().__init__(descriptions)
        self._replica_set = next(filter(None, (url.parameters.get("replicaset") for url in self._urls)), "")
        self._is_running = descriptions[0].server is not None
        self.flush_s = 0.0 if self._replica_set else 1.2 * JOURNAL_MS / 1000

    def check_installation(self) -> None:
        if not (self._is_running or self._descriptions[0].command):
            _find_server()
        if find_spec("pymongo") is None:
            raise ServerError("a store in MongoDB needs pymongo: pip install pymongo")
        for description in self._descriptions:
            _commands_in(description.schema)

    def command(self, tools: Tools) -> list[str]:
        words = [str(_find_server()), f"--dbpath={tools.data}", "--bind_ip=127.0.0.1", f"--port={tools.server.port}"]
        return [*words, *SETTINGS, *([f"--replSet={self._replica_set}", "--oplogSize=64"] if self._replica_set else ())]

    async def is_ready(self, tools: Tools) -> bool:
        try:
            state = await self._execute(tools, "admin", {"hello": 1})
            if state.get("isreplicaset") and not tools.has_prepared_data and not self._is_running:
                member = {"_id": 0, "host": f"{self._urls[0].host}:{self._urls[0].port}"}
                await self._execute(
                    tools, "admin", {"replSetInitiate": {"_id": self._replica_set, "members": [member]}}
                )
        except ServerError:
            return False
        return bool(state.get("isWritablePrimary"))

    async def prepare(self, tools: Tools) -> None:
        logins = {
            (url.parameters.get("authsource") or url.database or "admin", url.user): url.password
            for url in self._urls
            if url.user and not self._is_running
        }
        for (database, user), password in logins.items():
            roles = [{"role": "root", "db": "admin"}]
            await self._execute(tools, database, {"createUser": user, "pwd": password, "roles": roles})
        for description, url in zip(self._descriptions, self._urls, strict=True):
            for command in _commands_in(description.schema):
                await self._execute(tools, url.database or DEFAULT_DATABASE, command)

    async def dump(self, tools: Tools) -> list[Row]:
        names = [url.database for url in self._urls if url.database and self._is_running]
        if not names:
            listed = await self._execute(tools, "admin", {"listDatabases": 1, "nameOnly": True})
            names = [entry["name"] for entry in listed["databases"] if entry["name"] not in OWN_DATABASES]
        rows = []
        for database in sorted(names):
            listing = {"listCollections": 1, "nameOnly": True, "filter": {"type": {"$ne": "view"}}}
            for name in sorted(entry["name"] for entry in await self._documents(tools, database, listing)):
                if not name.startswith("system."):
                    documents = await self._documents(tools, database, {"find": name, "batchSize": 1 << 20})
                    rows += [Row(database, name, _json_of(document)) for document in documents]
        return rows

    async def _documents(self, tools: Tools, database: str, command: Mapping[str, object]) -> list[Any]:
        """Return all documents of a command that opens a cursor."""
        cursor = (await self._execute(tools, database, command))["cursor"]
        documents = list(cursor["firstBatch"])
        while cursor["id"]:
            more = {"getMore": cursor["id"], "collection": cursor["ns"].partition(".")[2]}
            cursor = (await self._execute(tools, database, more))["cursor"]
            documents += cursor["nextBatch"]
        return documents

    async def _execute(self, tools: Tools, database: str, command: Mapping[str, object]) -> Mapping[str, Any]:
        name = next(iter(command))
        if self._is_running:
            response = await asyncio.to_thread(self._execute_with_driver, tools, database, command)
        else:
            response = await _exchange(tools, {**command, "$db": database})
        for failure in (response, *response.get("writeErrors", ())):
            if "errmsg" in failure:
                raise ServerError(f"MongoDB refuses the command {name}: {failure['errmsg']}")
        return response

    def _execute_with_driver(self, tools: Tools, database: str, command: Mapping[str, object]) -> Mapping[str, Any]:
        """The user's own server may demand a login, which only the whole driver can perform."""
        import pymongo  # noqa: PLC0415 - it is optional

        url = self._urls[0]
        login: dict[str, Any] = {"username": url.user, "password": url.password} if url.user else {}
        source = url.parameters.get("authsource") or url.database or "admin"
        try:
            with pymongo.MongoClient[dict[str, Any]](
                *tools.server, directConnection=True, authSource=source, **login
            ) as client:
                return client[database].command(dict(command))
        except pymongo.errors.PyMongoError as error:
            return {"errmsg": str(error)}


def _find_server() -> Path:
    advice = "install it, as with `micromamba create -p DIR -c conda-forge mongodb`, and add its directory to PATH"
    return find_program(["mongod"], "the server of MongoDB, mongod,", advice, [])


async def _exchange(tools: Tools, command: Mapping[str, object]) -> Mapping[str, Any]:
    """Send one command on a connection of its own. A driver would keep threads and connections busy during the run."""
    import bson  # noqa: PLC0415 - it is optional

    body = bson.encode(command)
    try:
        reader, writer = await asyncio.open_connection(*tools.server)
        with closing(writer):
            writer.write(MESSAGE_HEADER.pack(MESSAGE_HEADER.size + len(body), 1, 0, OP_MSG, 0) + body)
            size, *_ = MESSAGE_HEADER.unpack(await reader.readexactly(MESSAGE_HEADER.size))
            options = bson.CodecOptions[dict[str, Any]](datetime_conversion=bson.DatetimeConversion.DATETIME_AUTO)
            return bson.decode(await reader.readexactly(size - MESSAGE_HEADER.size), options)
    except (OSError, EOFError) as error:
        raise ServerError(f"MongoDB does not respond: {error}") from None


def _json_of(document: Mapping[str, object]) -> str:
    """Ids, times and decimals become text, so that they compare with the values of records."""

    def text_of(value: object) -> str:
        if not isinstance(value, bytes):
            return str(value)
        return str(uuid.UUID(bytes=value)) if len(value) == 16 else value.decode(errors="backslashreplace")

    return json.dumps(document, default=text_of)


def _commands_in(schema: str) -> list[Mapping[str, object]]:
    """Parse a schema file: database commands in Extended JSON, as an array or one on each line."""
    from bson import errors, json_util  # noqa: PLC0415 - it is optional

    lines = [line for line in schema.split("\n") if line.strip()]
    for text in (schema, f"[{','.join(lines)}]"):
        try:
            parsed = json_util.loads(text)
        except ValueError, TypeError, RecursionError, errors.BSONError:
            continue
        commands = parsed if isinstance(parsed, list) else [parsed]
        if all(isinstance(command, dict) and command for command in commands):
            return commands
    example = '{"createIndexes": "orders", "indexes": [{"key": {"id": 1}, "name": "id", "unique": true}]}'
    raise ServerError(f"the schema of MongoDB has commands in JSON, such as {example}. Run a script with `prepare`")
