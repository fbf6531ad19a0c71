"""The console's client for the REST API of Kafka Connect. It reads connectors, and pauses, resumes and restarts them.

One request returns the state and the settings of all connectors, and a worker responds to it even during a rebalance.
Visitors share its result for `FRESH_S`, so many open pages cost Connect no more than one.

Invariant: a request ends when it has made no progress for `TIMEOUT_S`. The client never writes settings, so a mask
cannot replace a password.
"""

import re
import threading
from contextlib import suppress
from functools import lru_cache
from math import inf
from typing import NamedTuple
from urllib.parse import quote

from odradek.io.base.http.commands import endpoint_of_command
from odradek.io.base.http.endpoint import Policy
from odradek.io.base.http.exchange import NoResponse
from odradek.io.base.http.replies import Reply
from odradek.io.base.http.security import HttpSecurity
from odradek.io.base.http.urls import split_urls
from odradek.io.base.masking import Secrets
from odradek.io.base.runtime import monotonic
from odradek.io.web.console.errors import Rejected

TIMEOUT_S = 5.0
RETRY_S = 5.0
FRESH_S = 1.0
STALE_S = 60.0
GLANCE_S = 1.0
CACHED_PLUGINS_MAX = 200
FAILED = "FAILED"
JSON_HEADERS = {"Accept": "application/json", "Content-Type": "application/json"}


class Status(NamedTuple):
    """The status of a connector's own instance, or of one of its tasks."""

    state: str
    """RUNNING, PAUSED, STOPPED, FAILED, RESTARTING or UNASSIGNED."""
    worker: str
    trace: str
    """The Java stack trace of a failure, or empty. It may quote secrets."""


class Connector(NamedTuple):
    """A connector as Connect reports it. Its settings and traces may be shown only through `Secrets`."""

    name: str
    type: str
    """It is "source", "sink" or "unknown"."""
    status: Status
    tasks: dict[int, Status]
    settings: dict[str, str]

    @property
    def plugin(self) -> str:
        return self.settings.get("connector.class", "")

    @property
    def plugins(self) -> dict[str, str]:
        """The classes of the connector and of its converters, transforms and predicates, by the prefix of their
        settings."""
        plugins = {"": self.plugin}
        for name, value in self.settings.items():
            if re.fullmatch(r"(key|value|header)\.converter|(transforms|predicates)\..+\.type", name):
                plugins[f"{name.removesuffix('.type')}."] = value.strip()
        return plugins

    @property
    def has_failed(self) -> bool:
        return any(status.state == FAILED for status in self.statuses.values())

    @property
    def statuses(self) -> dict[int | None, Status]:
        """The status of the connector's own instance under None, and then that of each task."""
        statuses: dict[int | None, Status] = {None: self.status}
        statuses.update(self.tasks.items())
        return statuses

    @property
    def group(self) -> str | None:
        """The consumer group of a sink."""
        if self.type != "sink":
            return None
        return self.settings.get("consumer.override.group.id") or f"connect-{self.name}"

    def client_id(self, task: int) -> str:
        """The client id with which a task of a sink is a member of its group, unless a setting overrides it."""
        return f"connector-consumer-{self.name}-{task}"


class ConnectClient:
    """A client for one Connect cluster. Threads may share it.

    `url` has the URLs of one or more workers, with commas between them. Each may have `user:password@`; the attribute
    `url` omits that part. The constructor raises ValueError for a bad URL, and `Failed` for a bad file or login. The
    methods raise `Rejected`.
    """

    def __init__(self, url: str, security: HttpSecurity | None = None) -> None:
        policy = Policy(TIMEOUT_S, RETRY_S, follows_redirects=True, headers=JSON_HEADERS)
        self._endpoint = endpoint_of_command(split_urls(url, "Kafka Connect"), policy, security or HttpSecurity())
        self.url = self._endpoint.url
        self._lock = threading.Lock()
        self._latest: dict[str, Connector] | Rejected = {}
        self._latest_at = -inf
        """The monotonic time at which `_latest` has arrived."""
        self._passwords_of = lru_cache(CACHED_PLUGINS_MAX)(self._read_passwords)
        self._plugin_failed_at = -inf
        """The monotonic time at which the description of a plug-in has last failed to arrive."""

    def connectors(self, *, fresh: bool = False) -> dict[str, Connector]:
        """All connectors by name. With `fresh`, the result of an earlier call is not used."""
        oldest = monotonic() - (0 if fresh else FRESH_S)
        with self._lock:
            if self._latest_at < oldest:
                try:
                    self._latest = self._read_connectors()
                except Rejected as error:
                    self._latest = error
                self._latest_at = monotonic()
            latest = self._latest
        if isinstance(latest, Rejected):
            raise Rejected(str(latest), latest.status)
        return latest

    def failed_connectors(self) -> list[str] | None:
        """The names of the connectors that have failed, or None if Connect does not respond. A page about the cluster
        must not wait for Connect, so after `GLANCE_S` this uses the previous response."""
        if not self._lock.locked():
            reader = threading.Thread(target=self._refresh, daemon=True)
            reader.start()
            reader.join(GLANCE_S)
        latest = self._latest
        if isinstance(latest, Rejected) or self._latest_at < monotonic() - STALE_S:
            return None
        return [name for name, connector in latest.items() if connector.has_failed]

    def _refresh(self) -> None:
        with suppress(Rejected):  # `_latest` keeps it.
            self.connectors()

    def passwords_of(self, plugin: str) -> frozenset[str] | None:
        """The settings that a plug-in declares as passwords (KIP-769), or None if Connect does not respond. After such
        a failure it gets a rest, so that a page with many plug-ins waits only once."""
        if monotonic() < self._plugin_failed_at + FRESH_S:
            return None
        try:
            return self._passwords_of(plugin)
        except LookupError:
            return frozenset()
        except Rejected:
            self._plugin_failed_at = monotonic()
            return None

    def change(self, connector: Connector, method: str, path: str, secrets: Secrets) -> None:
        """Send a request for `path` below the connector's URL. Connect may carry it out after its response."""
        self._check(self._send(method, f"/connectors/{_segment(connector.name)}/{path}"), secrets)

    def _read_connectors(self) -> dict[str, Connector]:
        reply = self._send("GET", "/connectors?expand=status&expand=info")
        self._check(reply, Secrets({}))
        document = reply.document()
        if not isinstance(document, dict) or not all(_object(entry, "status") for entry in document.values()):
            raise Rejected(f"The server at {self.url} does not respond like Kafka Connect 2.3 or later.", 502)
        return {name: _connector(name, document[name]) for name in sorted(document)}

    def _read_passwords(self, plugin: str) -> frozenset[str]:
        """Raises LookupError, which is not cached, if this worker lacks the plug-in or is older than 3.2."""
        reply = self._send("GET", f"/connector-plugins/{_segment(plugin)}/config")
        if reply.status in (400, 404):
            raise LookupError(plugin)
        definitions = reply.document()
        if reply.status != 200 or not isinstance(definitions, list):
            raise Rejected(f"Kafka Connect does not describe the plug-in (HTTP {reply.status}).", 502)
        return frozenset(_text(entry, "name") for entry in definitions if _text(entry, "type") == "PASSWORD")

    def _send(self, method: str, target: str) -> Reply:
        try:
            return self._endpoint.request(method, target, is_repeatable=method != "POST")  # A POST restarts something.
        except NoResponse as error:
            doubt = " It may still carry out the request." if error.sent and method != "GET" else ""
            why = Secrets({}).hidden_in(str(error))
            raise Rejected(f"Kafka Connect at {self.url} does not respond: {why}.{doubt}", 502) from None

    def _check(self, reply: Reply, secrets: Secrets) -> None:
        if 200 <= reply.status < 300:
            return
        if message := _text(reply.document(), "message"):  # It may quote a connector's settings.
            remarks = f": {secrets.hidden_in(message)[:500]}{reply._replace(body=b'').remarks()}"
        else:
            remarks = secrets.hidden_in(self._endpoint.remarks(reply)) or ": it gives no reason"
        if reply.status in (401, 403):
            remarks += "; give the console a login with permission for this, as in --connect https://USER:PASSWORD@HOST"
        status = reply.status if reply.status == 409 else 502
        raise Rejected(f"Kafka Connect at {self.url} has responded with HTTP {reply.status}{remarks}", status)


def _segment(name: str) -> str:
    return quote(name, safe="", errors="replace")


def _member(document: object, name: str) -> object:
    return document.get(name) if isinstance(document, dict) else None


def _object(document: object, name: str) -> dict[str, object]:
    value = _member(document, name)
    return value if isinstance(value, dict) else {}


def _text(document: object, name: str) -> str:
    value = _member(document, name)
    return "" if value is None else str(value)


def _status(document: object) -> Status:
    return Status(_text(document, "state") or "UNASSIGNED", _text(document, "worker_id"), _text(document, "trace"))


def _connector(name: str, document: object) -> Connector:
    status = _object(document, "status")
    config = _object(_object(document, "info"), "config")
    entries = status.get("tasks")
    tasks = {}
    for entry in entries if isinstance(entries, list) else ():
        if isinstance(number := _member(entry, "id"), int):
            tasks[number] = _status(entry)
    return Connector(
        name=name,
        type=_text(status, "type") or "unknown",
        status=_status(status.get("connector")),
        tasks=dict(sorted(tasks.items())),
        settings={setting: _text(config, setting) for setting in sorted(config)},
    )
