"""`AuditLog` turns the administrative requests, denials and failed logins of one node into lines.

The changes of a request, with their old values, are read before its handler runs.  Their lines are written when the
handler responds, because only then is the outcome known.

Invariant: unless it goes into a summary, the line of a change is emitted before its response.  A request that gets no
response, because its connection has closed or the node stops, gets lines with the outcome `unknown`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import batched, islice
from typing import TYPE_CHECKING, Any, Final

from odradek.core.base.machine import Out
from odradek.core.cluster.links import Requester, RequestFailure
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode, received_code
from odradek.core.features.audit.change_readers import CHANGE_READERS
from odradek.core.features.audit.changes import Change, merged, with_results
from odradek.core.features.audit.lines import (
    COMMIT_SOURCES_MAX,
    DENIED,
    FAILURE,
    ITEMS_MAX,
    LOGIN,
    SUCCESS,
    UNKNOWN,
    AuditLine,
    FloodLimiter,
    Value,
    line_of,
    write,
)
from odradek.core.features.audit.ports import AuditServices
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.security.authorizer import NOT_LOADED, AuthorizedRequest, right
from odradek.core.types import MS, ConnId, Instant, Now
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import APIS
from odradek.core.wire.topics import CreateTopicsRequest, CreateTopicsResponse

if TYPE_CHECKING:
    from odradek.core.connections.authenticator import FailedLogin

WRONG_NODE: Final = (
    ErrorCode.NOT_CONTROLLER,
    ErrorCode.NOT_COORDINATOR,
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_LEADER_OR_FOLLOWER,
)
"""Errors after which a request is sent again, usually to another node.  If a handler responds so at once, it has done
nothing.  If it does later, the node has lost its role meanwhile, and its successor may still commit the change."""

UNCERTAIN: Final = (*WRONG_NODE, ErrorCode.REQUEST_TIMED_OUT)

AFTER_CLOSE_MS: Final = 5_000
"""How long a request waits for its handler's response after its connection has closed.  Some handlers send none."""
DECISION_AFTER_CLOSE_MS: Final = 60_000
"""Replaces AFTER_CLOSE_MS for a decision of the controller, whose response may wait until a dead broker is fenced."""


class AuditLog:
    """The audit log of one node."""

    __slots__ = ("_commits", "_denials", "_failed_logins", "_other_floods", "in_progress", "node")

    def __init__(self, node: AuditServices) -> None:
        self.node = node
        self.in_progress: dict[ConnId, dict[AuditedRequest, None]] = {}
        """The requests that have no lines yet, by their connection."""
        # Each kind has its own limiter, so that clients which cannot log in cannot crowd out the denials.
        self._failed_logins = FloodLimiter(node.config.node_id, node.timers)
        self._denials = FloodLimiter(node.config.node_id, node.timers)
        self._other_floods = FloodLimiter(node.config.node_id, node.timers)
        """Limits the lines of failed changes, and of automatic creations whose outcome is unknown."""
        self._commits = FloodLimiter(node.config.node_id, node.timers, COMMIT_SOURCES_MAX)

    def begin(self, call: Call, by_controller: bool) -> AuditedRequest:
        """Read the changes of a request that its handler is about to serve, and wait for the response."""
        request = AuditedRequest(self, call, DECISION_AFTER_CLOSE_MS if by_controller else AFTER_CLOSE_MS)
        self.in_progress.setdefault(call.session.conn, {})[request] = None
        # This hook goes first, to see the handler's own response.  The later hooks hide what the client may not see,
        # and add errors for the entries that ACLs or quotas have removed from the request.
        call.response_hooks = (request.responded, *call.response_hooks)
        return request

    def observe_own_request(self, body: object, cause: Call | None, requester: Requester) -> Requester:
        """Return the receiver of the response to a request that this node sends to the controller: `requester`, which
        for CreateTopics is wrapped to log the topics.  `cause` is the client's request that led to it, if any."""
        return AutomaticCreation(self, body, cause, requester) if isinstance(body, CreateTopicsRequest) else requester

    def changed(self, line: AuditLine, change: Change, now: Instant, out: Out) -> None:
        """Log a change.  `line` has the client, the action and the outcome."""
        line = _with_change(line, change)
        if line.outcome == FAILURE or change.routine:
            self._other_floods.write([line], now, out)
        else:
            write(self.node.config.node_id, line, out)

    def request_ended(self, changes: Iterable[tuple[AuditLine, Change]], now: Instant, out: Out) -> None:
        """Log the changes of one request.  Its routine changes that have not failed are written or summarized as a
        whole, because a part of a reset of offsets is not enough to undo it."""
        routine: dict[AuditLine, list[Change]] = {}
        for line, change in changes:
            if change.routine and line.outcome != FAILURE:
                routine.setdefault(line, []).append(change)
            else:
                self.changed(line, change, now, out)
        for line, together in routine.items():
            self._commits.write([_with_change(line, merged(part)) for part in batched(together, ITEMS_MAX)], now, out)

    def denied(self, call: AuthorizedRequest, resource_type: int, name: str, why: str, out: Out) -> None:
        """Log that the authorizer has denied a request the use of one resource."""
        kind = ResourceType(resource_type).name.lower()
        if call.api_key == ApiKey.DELETE_TOPICS and why is not NOT_LOADED:
            # DESCRIBE is checked first, to hide whether the topic exists.  A grant of DELETE implies it.
            may_delete = self.node.authorizer.allows(call.session, Operation.DELETE, resource_type, name)
            why = why if may_delete else f"needs {right(Operation.DELETE, resource_type)}"
        line = line_of(call)._replace(outcome=DENIED, resource_type=kind, resource=name, reason=why)
        if isinstance(call, Call) and call.api_key in CHANGE_READERS and self._denials.admits(line):
            line = line._replace(new=self._requested(call, kind, name))
        self._denials.write([line], call.received, out)

    def _requested(self, call: Call, resource_type: str, name: str) -> Value:
        """Return the value that a denied request has for a resource, or a list if it has several.  A denial on the
        cluster concerns all its changes.  This reads the whole request, so a summary goes without it."""
        values = (
            change.new
            for change in CHANGE_READERS[call.api_key].changes(self.node, call.body)
            if resource_type == "cluster" or (change.resource_type, change.resource) == (resource_type, name)
        )
        found = [value for value in islice(values, ITEMS_MAX + 1) if value is not None]
        return found[0] if len(found) == 1 else found or None

    def login_failed(self, login: FailedLogin, now: Now, out: Out) -> None:
        """Log a failed SASL login or TLS handshake.  Its principal is the one that the client claimed to be."""
        principal = f"User:{login.user.removeprefix('User:')}" if login.user else None
        line = AuditLine(
            principal, login.host, login.client_id, LOGIN, FAILURE, "listener", login.listener, reason=login.why
        )
        self._failed_logins.write([line], now.mono, out)

    def connection_closed(self, conn: ConnId, now: Now) -> None:
        """Limit how long the requests of a closed connection wait for their responses."""
        for request in self.in_progress.get(conn, ()):
            self.node.timers.set(request, now.mono + request.after_close_ms * MS)

    def flush(self, out: Out) -> None:
        """Write everything that is held back, because the node halts."""
        for request in [request for requests in self.in_progress.values() for request in requests]:
            request.abandon("the node has stopped", out)
        for limiter in (self._failed_logins, self._denials, self._commits, self._other_floods):
            limiter.flush(out)


class AuditedRequest:
    """The changes of one request, from before its handler runs until their lines are written."""

    __slots__ = (
        "_changes",
        "_conn",
        "_decided",
        "_in_handler",
        "_log",
        "_origin",
        "_reader",
        "_received",
        "after_close_ms",
    )

    def __init__(self, log: AuditLog, call: Call, after_close_ms: int) -> None:
        self._log = log
        self._conn = call.session.conn
        self._received = call.received
        self._origin = line_of(call)
        self._reader = CHANGE_READERS[call.api_key]
        self._changes = list(self._reader.changes(log.node, call.body))
        self._decided: dict[object, Value] = {}
        """The new values that the controller has chosen, where the request alone does not determine them.  The key is
        the `Change.read_new` function that read the value."""
        self._in_handler = True
        self.after_close_ms = after_close_ms

    def handler_returned(self) -> None:
        """Read the new values now, before a later request can change them again."""
        if self._in_handler:
            self._in_handler = False
            self._decided = {change.read_new: change.read_new() for change in self._changes if change.read_new}

    def responded(self, call: Call, response: object, out: Out) -> None:
        """Write the lines, now that the handler's response shows the outcomes."""
        at_once = self._in_handler
        self.handler_returned()
        if self._end():
            self._log.request_ended(self._outcomes(response, at_once), self._received, out)

    def _outcomes(self, response: object, at_once: bool) -> Iterator[tuple[AuditLine, Change]]:
        for change, result in with_results(self._reader, self._changes, response):
            code = result.error_code
            # Only the handler of CreateDelegationToken checks a right itself, and that denial has its line already.
            if (at_once and code in WRONG_NODE) or code == ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED:
                continue
            line = _with_outcome(self._origin, result)
            if code:
                yield line, change
                continue
            decided = change._replace(new=self._decided.get(change.read_new, change.new))
            for done in self._reader.completed(decided, result):
                yield line, done

    def expire(self, now: Now, out: Out) -> None:
        """Handle the timer: the connection has closed, and the handler has not responded since."""
        self.abandon("the connection has closed", out)

    def abandon(self, why: str, out: Out) -> None:
        """Write the lines without waiting for the outcomes."""
        if self._end():
            line = self._origin._replace(outcome=UNKNOWN, reason=why)
            self._log.request_ended([(line, change) for change in self._changes], self._received, out)

    def _end(self) -> bool:
        """Stop waiting for the response.  Returns False if the wait had ended before."""
        requests = self._log.in_progress.get(self._conn, {})
        if self not in requests:
            return False
        del requests[self]
        if not requests:
            del self._log.in_progress[self._conn]
        self._log.node.timers.cancel(self)
        return True


class AutomaticCreation:
    """Logs the topics that this node has the controller create, and passes the response on to `requester`.

    The controller writes no line for them, because only this node knows the request of a client that caused them.
    """

    __slots__ = ("_changes", "_line", "_log", "_requester")

    def __init__(self, log: AuditLog, request: CreateTopicsRequest, cause: Call | None, requester: Requester) -> None:
        self._log = log
        self._requester = requester
        self._changes = list(CHANGE_READERS[ApiKey.CREATE_TOPICS].changes(log.node, request))
        line = AuditLine(None, None, None, "") if cause is None else line_of(cause)
        self._line = line._replace(action=APIS[ApiKey.CREATE_TOPICS].name, reason="automatic creation")

    def on_response(self, body: CreateTopicsResponse, now: Now, out: Out) -> None:
        """Log each topic, unless another request has created it first."""
        reader = CHANGE_READERS[ApiKey.CREATE_TOPICS]
        for change, result in with_results(reader, self._changes, body):
            line = _with_outcome(self._line, result)
            if not result.error_code:
                (created,) = reader.completed(change, result)
                self._log.changed(line, created, now.mono, out)
            elif result.error_code != ErrorCode.TOPIC_ALREADY_EXISTS:
                self._log.changed(line, change._replace(routine=True), now.mono, out)
        self._requester.on_response(body, now, out)

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        """Log the topics with the outcome `unknown` if the request may have reached the controller."""
        if why.may_have_arrived:
            for change in self._changes:
                self._log.changed(self._line, change._replace(routine=True), now.mono, out)
        self._requester.on_no_response(why, now, out)


def _with_change(line: AuditLine, change: Change) -> AuditLine:
    return line._replace(resource_type=change.resource_type, resource=change.resource, old=change.old, new=change.new)


def _with_outcome(line: AuditLine, result: Any) -> AuditLine:
    if not result.error_code:
        return line._replace(outcome=SUCCESS)
    return line._replace(
        outcome=UNKNOWN if result.error_code in UNCERTAIN else FAILURE,
        error=received_code(result.error_code).name,
        reason=getattr(result, "error_message", None) or line.reason,
    )
