"""This module applies faults inside a node, by wrapping the handlers of client requests. A node without
`testing.faults.enable` does not import it.

Invariant: the requests of one connection are served and responded to in their order.  Requests of other nodes are never
struck.
"""

from __future__ import annotations

import re
from collections import Counter
from functools import partial
from typing import TYPE_CHECKING, Any

from odradek.core.base.machine import Out
from odradek.core.connections.session import NO_RESPONSE, Call, Session
from odradek.core.errors import ErrorCode
from odradek.core.kernel.broker import Broker, Handler
from odradek.core.requests.loggers import BROKER_LOGGER
from odradek.core.types import MS, Now
from odradek.core.wire.configs import DescribeConfigsResourceResult
from odradek.core.wire.fetch import FetchResponse
from odradek.io.faults.fault import (
    AFTER_MS_MAX,
    CLEANING,
    CONTROL_CLIENT,
    EVERY_FAULT,
    HANDSHAKES,
    KEYS,
    Fault,
    decoded,
    encoded,
)
from odradek.io.faults.selection import FETCH, concerns, reject

if TYPE_CHECKING:
    from odradek.core.node import Node
    from odradek.io.faults.cleaning import Cleaning

FAULTS_MAX = 1000
DESCRIBE_CONFIGS, INCREMENTAL_ALTER_CONFIGS = 32, 44
NODE_CLIENT = re.compile("node-[0-9]+")

ANSWER_LOOK_NS = 2 * MS
CLOSED_LOOK_NS = 1000 * MS


class Injector:
    """An `Injector` holds the faults of one node. Creating it wraps the handlers of the broker."""

    def __init__(self, node: Node) -> None:
        self.faults: dict[str, Fault] = {}
        self.hits: Counter[str] = Counter()
        self.clogged: dict[Session, list[tuple[Handler, Call]]] = {}
        """For each connection whose incoming requests are blocked by a fault, the requests that wait."""
        self.cleanings: dict[str, Cleaning] = {}
        """The latest cleanings by their names, the oldest first."""
        self.node = node
        self.broker = node.broker
        for served in self.broker.handlers_by_listener[0].values():
            if served.key not in HANDSHAKES:
                served.handler = partial(self._serve, served.handler)

    def _serve(self, handler: Handler, broker: Broker, call: Call, now: Now, out: Out) -> None:
        if call.session in self.clogged:
            self.clogged[call.session].append((partial(self._serve, handler), call))
        elif call.client_id == CONTROL_CLIENT:
            self._control(call, now)
            handler(broker, call, now, out)
        elif not self.faults or self._passes(handler, call, now, out):
            handler(broker, call, now, out)

    def _candidates(self, call: Call) -> dict[str, Fault]:
        if NODE_CLIENT.fullmatch(call.client_id or ""):
            return {}
        return {
            name: fault
            for name, fault in self.faults.items()
            if fault.client_id in (None, call.client_id)
            and (fault.api is None or KEYS[fault.api] == call.api_key)
            and (fault.times is None or self.hits[name] < fault.times)
        }

    def _passes(self, handler: Handler, call: Call[Any], now: Now, out: Out) -> bool:
        """Apply the injected faults that match the request `call`, in the order in which they were added.

        Returns True if the request is to go to its `handler` now. If a fault has rejected only some of its topics or
        partitions, the handler gets the others. Returns False if a fault has rejected the whole request, or delays it.
        """
        candidates = self._candidates(call)
        if call.api_key == FETCH and any(fault.topic or fault.error for fault in candidates.values()):
            if call.body.session_epoch > 0:  # Only a fetch without a session names all its partitions (KIP-227).
                self.broker.reply(call, FetchResponse(error_code=ErrorCode.FETCH_SESSION_ID_NOT_FOUND), out)
                return False
            call.body.session_epoch = -1
        for name, fault in candidates.items():
            if not concerns(self.broker, call, fault):
                continue
            self.hits[name] += 1
            out.note("fault on request", fault=name, kind=fault.kind, key=call.api_key, client_id=call.client_id)
            if fault.error is not None:
                if not reject(self.broker, call, fault, out):
                    return False
            elif fault.way == "in":
                self.clogged[call.session] = [(handler, call)]
                _Blockage(self, call, fault, None, now)
                return False
            else:
                _Blockage(self, call, fault, _plug(call), now)
        return True

    def _control(self, call: Call[Any], now: Now) -> None:
        """Handle a request that sets or lists faults, which is sent as a request for the node's logger settings. It is
        passed to the normal handler with its changes removed, so that the handler checks the permissions. The result of
        the fault operation is then put into the handler's response."""
        if call.api_key not in (DESCRIBE_CONFIGS, INCREMENTAL_ALTER_CONFIGS):
            return
        if [resource.resource_type for resource in call.body.resources] != [BROKER_LOGGER]:
            return
        if call.api_key == DESCRIBE_CONFIGS:
            call.response_hooks += (self._list,)
        else:
            changes, call.body.resources[0].configs = call.body.resources[0].configs, ()
            call.response_hooks += (partial(self._change, changes, now),)

    def _list(self, call: Call, response: Any, out: Out) -> None:
        for result in response.results:
            result.configs = tuple(
                DescribeConfigsResourceResult(name=name, value=encoded(fault, self.hits[name]))
                for name, fault in self.faults.items()
                if not result.error_code
            )

    def _change(self, changes: Any, now: Now, call: Call, response: Any, out: Out) -> None:
        for result in response.responses:
            try:
                for change in () if result.error_code else changes:
                    if not change.name.startswith(CLEANING):
                        self._set(change.name[:40], change.value, now)
                    elif waits_for := self._clean(change.name[:40], change.value or "", now):
                        result.error_code = ErrorCode.REQUEST_TIMED_OUT
                        result.error_message = f"the cleaning waits for {waits_for}"
            except ValueError as error:
                result.error_code, result.error_message = ErrorCode.INVALID_REQUEST, str(error)

    def _clean(self, name: str, text: str, now: Now) -> str | None:
        """Begin a cleaning unless this request is a repeat, and return what it waits for. The client repeats its
        request until that is None."""
        from odradek.io.faults.cleaning import Cleaning  # noqa: PLC0415 - start-up time

        if name not in self.cleanings:
            topic, _, after_ms = text.partition(" ")
            if not 0 <= int(after_ms) <= AFTER_MS_MAX:
                raise ValueError(f"the time is {after_ms} ms: use one between 0 and 1000 years")
            if len(self.cleanings) >= FAULTS_MAX:
                oldest = next(iter(self.cleanings))
                if self.cleanings[oldest].waits_for:
                    raise ValueError(f"{FAULTS_MAX} cleanings have begun since one that still runs: wait for it")
                del self.cleanings[oldest]
            self.cleanings[name] = Cleaning(self.node, topic, int(after_ms), now)
        if failure := self.cleanings[name].failure:
            raise ValueError(failure)
        return self.cleanings[name].waits_for

    def _set(self, name: str, text: str | None, now: Now) -> None:
        if text is None:
            for fault_id in list(self.faults) if name == EVERY_FAULT else [name]:
                self.faults.pop(fault_id, None)
                del self.hits[fault_id]
            return
        if len(self.faults) >= FAULTS_MAX:
            raise ValueError(f"there are {FAULTS_MAX} faults already: remove some")
        self.faults[name] = decoded(text)[0]
        for call in self.broker.parked:  # A fetch that waits would still bring the records that are written next.
            if call.api_key == FETCH and call in self.broker.timers and name in self._candidates(call):
                self.broker.timers.set(call, now.mono)


def _plug(call: Call) -> Call:
    """Insert a placeholder request, which has no response yet, before `call` in its connection's queue, and return it.
    Responses are sent in order, so the placeholder holds back the response to `call`."""
    plug = Call(call.session, call.api_key, call.version, call.correlation_id, None, None, 0, call.received)
    call.session.calls.insert(call.session.calls.index(call), plug)
    return plug


class _Blockage:
    """A `_Blockage` is the timer that ends an injected delay on a connection. If it has a `plug`, the placeholder
    request that holds back a response, the delay counts from when that response is ready. The timer polls for that
    moment, so that the code that responds needs no hook."""

    def __init__(self, injector: Injector, call: Call, fault: Fault, plug: Call | None, now: Now) -> None:
        self._injector = injector
        self._call = call
        self._fault = fault
        self._plug = plug
        self._until: int | None = None
        injector.broker.timers.set(self, now.mono)

    def expire(self, now: Now, out: Out) -> None:
        broker, session = self._injector.broker, self._call.session
        if self._until is None and (self._plug is None or self._call.response is not None):
            self._until = now.mono + (self._fault.ms or 0) * MS
        until = now.mono + ANSWER_LOOK_NS if self._until is None else self._until
        if now.mono < until and not session.closing:
            broker.timers.set(self, min(until, now.mono + CLOSED_LOOK_NS))
            return
        if self._fault.kind != "clog":
            session.close_at_once(out)
        if self._plug is None:
            for handler, call in self._injector.clogged.pop(session):
                if not session.closing:
                    handler(broker, call, now, out)
        elif not session.closing:
            session.finish(self._plug, NO_RESPONSE, out)
