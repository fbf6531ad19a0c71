"""This module gives a run its own Redis server, and turns its commands into events.

The server appends each change to a file before it replies. So changes survive `restart`, and that file shows
what each command has changed (`redis_log.py`).
"""

import re
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

from odradek.sim.testing.observing.observed import READS, Observed
from odradek.sim.testing.stores.database import Database, QueryError
from odradek.sim.testing.stores.installation import ServerDirectory, find_redis
from odradek.sim.testing.stores.lockstep import Lockstep, ServerProcess
from odradek.sim.testing.stores.recorder import Recorder, Write
from odradek.sim.testing.stores.redis_log import DELETIONS, AppendOnlyLog, Entry, family_of
from odradek.sim.testing.stores.redis_wire import encoded, parse, parse_replies

SETTINGS: Final = {
    "port": "0",
    "save": "",
    "appendonly": "yes",
    "appendfsync": "no",
    "auto-aof-rewrite-percentage": "0",
    "jemalloc-bg-thread": "no",
}
DATABASES: Final = 16
WORDS_SHOWN: Final = 8
WORD_BYTES_MAX: Final = 60
HANDSHAKE: Final = (b"AUTH", b"HELLO", b"CLIENT", b"SELECT", b"PING")
"""The commands that the timeline leaves out."""
ONLY_READS: Final = re.compile(
    rb"[HM]?GET|HMGET|HGETALL|H?EXISTS|H(KEYS|VALS)|SM?ISMEMBER|SMEMBERS|[SZ]CARD|[HLX]LEN|LINDEX|Z(M?SCORE|COUNT|RANK)"
    rb"|[LXZ](REV)?RANGE(BYSCORE|BYLEX)?|[HSZ]?SCAN|KEYS|P?TTL|TYPE"
)
REMOVALS: Final = (*DELETIONS, b"LREM", b"SREM", b"ZREM", b"HDEL", b"XDEL", b"LPOP", b"RPOP", b"SPOP")
HANDOVERS: Final = (b"LPOP", b"RPOP", b"LMOVE", b"RPOPLPUSH", b"ZPOPMIN", b"ZPOPMAX", b"XCLAIM", b"XGROUP")
"""These are the entries of the log with which a blocked command ends, when another connection adds an item."""
MAY_TAKE_ITEMS: Final = re.compile(rb"POP|MOVE|CLAIM|GROUP|EVAL|FCALL")
"""The names of the commands that may be logged as one of `HANDOVERS`."""


class Redis(Database):
    """This is the result of `World.redis`. It accepts the user and the password of its URL."""

    SCHEMES = ("redis",)
    DEFAULT_PORT = 6379

    def __init__(self, url: str, home: str, observed: Observed) -> None:
        super().__init__(url)
        self.database = self.database or "0"
        if not self.database.isdecimal() or int(self.database) >= DATABASES:
            raise ValueError(f"the database of a Redis URL is a number below {DATABASES}, not {self.database!r}")
        options = [word for name, value in SETTINGS.items() for word in (f"--{name}", value)]
        if self.password and self.user not in ("", "default"):
            options += ["--user", self.user, "on", f">{self.password}", "~*", "&*", "+@all"]
        elif self.password:
            options += ["--requirepass", self.password]
        program = find_redis()

        def make_engine() -> RedisEngine:
            engine = RedisEngine([str(program), *options], home, self.name)
            self._log = engine.log
            return engine

        self._serve(make_engine, observed)

    def logged_entries(self) -> list[Entry]:
        """Return all changes that the server has logged."""
        self._log.read()
        return list(self._log.entries)

    async def command(self, *words: str | bytes | float) -> Any:
        """Run one command, and return its reply, with strings as text. No fault of the network affects this.

        Raises `QueryError`.
        """
        if not words:
            raise ValueError("give the words of a command, such as 'GET', 'key'")
        login = [("AUTH", self.user or "default", self.password)] if self.password else []
        commands = [*login, ("SELECT", self.database), words]
        replies = await self._request(b"".join(map(encoded, commands)), partial(parse_replies, len(commands)))
        return replies[-1]


class RedisEngine:
    """This `bridge.Engine` starts a Redis server, and watches its append-only file. Raises ServerError."""

    def __init__(self, command: list[str], home: str, name: str) -> None:
        self.directory = ServerDirectory(Path(home, f".server-{name}"))
        self.socket_path = str(self.directory.path / "socket")
        self._command = [*command, "--dir", str(self.directory.path), "--unixsocket", self.socket_path]
        self.log = AppendOnlyLog(self.directory.path, lambda: self._wall_ns() // 1_000_000)
        self._wall_ns: Callable[[], int] = time.time_ns
        self._entries_before_step = 0

    def prepare_start(self) -> list[str]:
        return self._command

    def decoder(self, recorder: Recorder, process: ServerProcess | None) -> RedisDecoder:
        return RedisDecoder(recorder, self)

    def follow_log(self, server: Lockstep, clock: Callable[[], int]) -> None:
        self._wall_ns = lambda: max(clock(), server.now_ns)

    def before_step(self) -> None:
        self.log.read()
        self._entries_before_step = len(self.log.entries)

    def claim(self, is_own: Callable[[Entry], bool]) -> list[Entry]:
        """Return the changes since `before_step` that a connection takes for its own, and that no other has taken."""
        log = self.log
        log.read()
        unclaimed = (index for index in range(self._entries_before_step, len(log.entries)) if index not in log.claimed)
        indexes = [index for index in unclaimed if not log.entries[index].is_expiration and is_own(log.entries[index])]
        log.claimed.update(indexes)
        return [log.entries[index] for index in indexes]


class RedisDecoder:
    """This `bridge.Decoder` follows one connection."""

    def __init__(self, recorder: Recorder, engine: RedisEngine) -> None:
        self._recorder = recorder
        self._engine = engine
        self._buffer = bytearray()
        self._unanswered: list[list[bytes]] = []
        """The commands since the last reply, or since MULTI."""
        self._in_transaction = False

    def from_client(self, data: bytes) -> None:
        self._buffer += data
        try:
            while True:
                words, end = parse(self._buffer, 0)
                del self._buffer[:end]
                if isinstance(words, list) and words and all(isinstance(word, bytes) for word in words):
                    self._requested(words)
        except EOFError:
            pass
        except ValueError, QueryError, RecursionError:  # An inline command, or nonsense. The server judges it.
            self._buffer.clear()

    def from_server(self, data: bytes) -> bool:
        if self._in_transaction:
            return False
        commands = self._unanswered
        self._unanswered = []
        may_take_items = any(MAY_TAKE_ITEMS.search(words[0].upper()) for words in commands)
        only_waits = all(_may_block(words) for words in commands)
        entries = self._engine.claim(lambda entry: may_take_items if entry.words[0] in HANDOVERS else not only_waits)
        if entries:
            self._recorder.commit(
                [write for entry in entries for write in _writes_of(entry)], list(map(_shown, commands))
            )
        return bool(entries)

    def waits(self) -> None:
        """Do nothing when the server waits: a command that blocks has already been recorded as an event."""

    def closed(self) -> None:
        """Do nothing when the connection closes: Redis has no open transaction to roll back."""

    def _requested(self, words: list[bytes]) -> None:
        name = words[0].upper()
        if name in HANDSHAKE:
            return
        read = name.decode().lower() if ONLY_READS.fullmatch(name) else ""
        self._recorder.statement(f"sent {_shown(words)}", READS, read)
        if name in (b"INFO", b"MEMORY"):
            self._recorder.warn_of_real_values(f"the command {name.decode()}")
        if name in (b"MULTI", b"EXEC", b"DISCARD"):
            self._in_transaction = name == b"MULTI"
        else:
            self._unanswered.append(words)


def _may_block(words: list[bytes]) -> bool:
    name = words[0].upper()
    return name == b"XREADGROUP" or (name.startswith(b"B") and bool(MAY_TAKE_ITEMS.search(name)))


def _writes_of(entry: Entry) -> list[Write]:
    name, *arguments = entry.words
    commands = [[name, key] for key in arguments] if name in DELETIONS else [entry.words]
    return [
        Write(
            name.decode(errors="replace"),
            family_of(words[1]) if arguments else "",
            b" ".join(words).decode(errors="replace"),
            _shown(words),
            removes=name in REMOVALS,
        )
        for words in commands
    ]


def _shown(words: list[bytes]) -> str:
    shown = [word[:WORD_BYTES_MAX].decode(errors="backslashreplace") for word in words[:WORDS_SHOWN]]
    return " ".join(shown) + (" …" if len(words) > WORDS_SHOWN else "")
