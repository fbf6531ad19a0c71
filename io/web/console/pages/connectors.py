"""The pages of Kafka Connect: the list of connectors, one connector with its tasks, and the changes of their state.

The lag of a sink is that of its consumer group, and comes from the snapshot of the cluster.

Invariant: a template gets settings and traces only as a `ConnectorView`, in which the secrets are hidden.
"""

import re
from collections import Counter
from contextlib import suppress
from fnmatch import fnmatchcase
from itertools import islice
from typing import NamedTuple

from starlette.responses import RedirectResponse, Response

from odradek.io.base.masking import Secrets
from odradek.io.base.runtime import monotonic
from odradek.io.client.tasks import sleep
from odradek.io.web.console.connect_client import FAILED, ConnectClient, Connector
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.listing import listing
from odradek.io.web.console.rendering import url
from odradek.io.web.console.snapshot import GroupRow, Snapshot
from odradek.io.web.console.visit import INT32_MAX, Visit

CHANGE_WAIT_S = 3.0
"""After a change, the console waits this long for Connect to report another state."""
RETRY_S = 0.2
FAILURES_MAX = 20
PLUGINS_MAX = 100
NEVER_SECRET = re.compile(
    r"name|connector\.class|tasks\.max|topics(\.regex)?|(key|value|header)\.converter"
    r"|errors\.deadletterqueue\.topic\.name"
)
"""Settings of Connect itself. Only these are shown while it is not known which ones a plug-in declares as passwords."""
EXCEPTION = re.compile(r"(?m)^(?:Caused by: )?((?:[a-z_][\w$]*\.)+[A-Z][\w$]*)(?::|$).*")
"""The line of a Java stack trace that names an exception. The group is its class."""


class Action(NamedTuple):
    """A change that a visitor can request for a connector."""

    method: str
    path: str
    """The path below the URL of the connector."""
    verb: str
    """The words for the notice and the log, which go on with the connector's name."""


ACTIONS = {
    "pause": Action("PUT", "pause", "pause"),
    "resume": Action("PUT", "resume", "resume"),
    "restart": Action("POST", "restart?includeTasks=true", "restart"),
    "restart-failed": Action("POST", "restart?includeTasks=true&onlyFailed=true", "restart the failed parts of"),
}


class InstanceView(NamedTuple):
    """A connector's own instance, or one of its tasks."""

    task: int | None
    state: str
    worker: str
    lag: int | None
    """The lag of the partitions that a task of a sink reads now."""


class Failure(NamedTuple):
    """A stack trace as a visitor may see it, and the instances that have failed with it."""

    tasks: list[int | None]
    """None stands for the connector's own instance."""
    trace: str

    @property
    def cause(self) -> str:
        """The innermost exception of the trace, which mostly says what has gone wrong."""
        lines = [found[0].removeprefix("Caused by: ") for found in EXCEPTION.finditer(self.trace)]
        return lines[-1] if lines else self.trace.partition("\n")[0]

    @property
    def short_cause(self) -> str:
        """The cause without the Java package of its exception."""
        return re.sub(r"^(?:[a-z_][\w$]*\.)+(?=[A-Z])", "", self.cause)


class ConnectorView:
    """A connector as a visitor may see it. Secrets are looked for only in the texts that a page shows."""

    def __init__(self, visit: Visit, connector: Connector, snapshot: Snapshot) -> None:
        self.name = connector.name
        self.type = connector.type
        self.plugin = connector.plugin
        self.state = connector.status.state
        self.task_states = Counter(status.state for status in connector.tasks.values())
        self.has_failed = connector.has_failed
        self.group: GroupRow | None = snapshot.groups.get(connector.group or "")
        self.topics = _existing(snapshot, connector.settings.get("topics", ""))
        self.letter_topics = _existing(snapshot, connector.settings.get("errors.deadletterqueue.topic.name", ""))
        self.shows_messages = not (visit.options.masks or visit.options.hide_contents)
        """Whether the messages of exceptions are shown. They may quote records."""
        self._visit = visit
        self._connector = connector

    def settings(self) -> dict[str, str]:
        secrets = _secrets(self._visit, self._connector)
        settings = self._connector.settings
        return {
            name: value if NEVER_SECRET.fullmatch(name) else secrets.setting(name, value)
            for name, value in settings.items()
        }

    def instances(self) -> list[InstanceView]:
        statuses = self._connector.statuses.items()
        return [InstanceView(task, status.state, status.worker, self._lag(task)) for task, status in statuses]

    def failures(self, limit: int = FAILURES_MAX) -> list[Failure]:
        """The first `limit` different failures."""
        tasks_by_trace: dict[str, list[int | None]] = {}
        for task, status in self._connector.statuses.items():
            if status.state == FAILED:
                tasks_by_trace.setdefault(status.trace, []).append(task)
        secrets = _secrets(self._visit, self._connector)
        failures = []
        for trace, tasks in islice(tasks_by_trace.items(), limit):
            hidden = secrets.hidden_in(_without_deep_frames(trace))
            failures.append(Failure(tasks, hidden if self.shows_messages else "\n".join(EXCEPTION.findall(hidden))))
        return failures

    def _lag(self, task: int | None) -> int | None:
        if task is None or self.group is None:
            return None
        client_id = self._connector.client_id(task)
        partitions = self.group.detail.partitions.values()
        lags = [partition.lag for partition in partitions if partition.owner and partition.owner.client_id == client_id]
        return sum(lags) if lags else None


def listed(visit: Visit) -> Response:
    connect = _client(visit)
    snapshot = visit.snapshot()
    try:
        views = [ConnectorView(visit, connector, snapshot) for connector in connect.connectors().values()]
    except Rejected as error:
        return _unavailable(visit, "Connect", error)
    views.sort(key=lambda view: (not view.has_failed, view.state == "RUNNING"))
    return visit.render("connectors", snapshot=snapshot, table=listing(visit, views), views=views)


def single(visit: Visit) -> Response:
    connect = _client(visit)
    name = visit.required("connector")
    snapshot = visit.snapshot()
    try:
        connectors = connect.connectors()
    except Rejected as error:
        return _unavailable(visit, name, error)
    return visit.render("connector", snapshot=snapshot, view=ConnectorView(visit, _named(connectors, name), snapshot))


def change(visit: Visit) -> Response:
    """Pause, resume or restart a connector, or restart one task. That loses nothing, and needs no confirmation."""
    connect = _client(visit)
    name = visit.required("connector")
    page = url("connector", connector=name)
    if not visit.posted:
        return RedirectResponse(page, 303)
    if visit.text("task"):
        task = visit.number("task", 0, INT32_MAX)
        action = Action("POST", f"tasks/{task}/restart", f"restart task {task} of")
    else:
        visit.required("action")
        action = ACTIONS[visit.choice("action", ACTIONS)]
    connector = _named(connect.connectors(fresh=True), name)
    connect.change(connector, action.method, action.path, _secrets(visit, connector))
    response = visit.done(f"Kafka Connect has accepted the request to {action.verb} {name}.", page)
    deadline = monotonic() + CHANGE_WAIT_S
    with suppress(Rejected):  # The next page reports that.
        while connect.connectors(fresh=True).get(name) == connector and monotonic() < deadline:
            sleep(RETRY_S)
    return response


def _client(visit: Visit) -> ConnectClient:
    if visit.backend.kafka_connect is None:
        raise Rejected("This console has no Kafka Connect for this cluster: start it with --connect URL.", 404)
    return visit.backend.kafka_connect


def _named(connectors: dict[str, Connector], name: str) -> Connector:
    if name not in connectors:
        raise Rejected(f"Kafka Connect has no connector “{name[:200]}”.", 404)
    return connectors[name]


def _unavailable(visit: Visit, title: str, error: Rejected) -> Response:
    """A page that shows the failure, and refreshes itself until Connect is back."""
    response = visit.render("connect_unavailable", heading=title, reason=str(error))
    response.status_code = 200 if visit.automatic else error.status
    return response


def _declared_passwords(connect: ConnectClient, connector: Connector) -> set[str] | None:
    """The settings that any plug-in of the connector declares as passwords, or None if they are not all known."""
    if len(plugins := connector.plugins) > PLUGINS_MAX:
        return None
    passwords: set[str] = set()
    for prefix, plugin in plugins.items():
        if (names := connect.passwords_of(plugin)) is None:
            return None
        passwords.update(prefix + name for name in names)
    return passwords


def _secrets(visit: Visit, connector: Connector) -> Secrets:
    passwords = _declared_passwords(_client(visit), connector)

    def is_secret(name: str) -> bool:
        if passwords is None:
            return not NEVER_SECRET.fullmatch(name)
        spellings = (name.lower(), name.lower().rpartition(".")[2])
        is_masked = any(fnmatchcase(spelling, mask.lower()) for mask in visit.options.masks for spelling in spellings)
        return name in passwords or is_masked

    return Secrets(connector.settings, is_secret)


def _existing(snapshot: Snapshot, names: str) -> list[str]:
    return [name for name in map(str.strip, names.split(",")) if name in snapshot.topics]


def _without_deep_frames(trace: str) -> str:
    """Keep 12 frames of each exception, so that the causes at the end of a long trace are not cut off."""
    return re.sub(r"(?m)((?:^\tat .*\n){12})(?:^\tat .*\n)+", "\\1\t...\n", trace)
