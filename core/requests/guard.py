"""This module authorizes a request before its handler sees it.

Each API declares the rights that it requires as a list of `Need`s.  The field `if_denied` of a need selects what
happens if the right is missing: the whole request is rejected, entries are removed from the request, or parts of the
response are hidden.  Changes to the response are registered in `call.response_hooks`, and applied when the handler
responds. The authorizer evaluates the ACLs.  Traffic between nodes (`node_traffic.py`) needs no right but
CLUSTER_ACTION.

Invariant: a handler gets no entry that its client may not use, and a response names no resource that the client may not
see.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from odradek.core.base.machine import Out
from odradek.core.connections.session import NO_RESPONSE, Call
from odradek.core.errors import ErrorCode
from odradek.core.kernel.broker import Broker, Handler
from odradek.core.requests.declaration import Api
from odradek.core.requests.node_traffic import takes_dead_letters
from odradek.core.requests.precedence import Precedence, once_each
from odradek.core.security.acl import CLUSTER_NAME, Operation, ResourceType
from odradek.core.security.rights import IfDenied, Need
from odradek.core.types import NO_EPOCH, NO_OFFSET, NO_TOPIC_ID, Now
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.produce import ProduceRequest, TopicProduceData
from odradek.core.wire.refusal import ListPair, add_refused, entries, lists_of, refusal
from odradek.core.wire.registry import APIS
from odradek.core.wire.schema import shape
from odradek.core.wire.topics import CreateTopicsResponse

if TYPE_CHECKING:
    from odradek.core.wire.commits import OffsetFetchRequest, OffsetFetchResponse

PRODUCE: Final = int(ApiKey.PRODUCE)
CLUSTER: Final = ResourceType.CLUSTER


def guarded(api: Api, version: int, handler: Handler) -> Handler:
    """Wrap the handler of one version of an API in the checks of the rights that the API declares."""
    needs = tuple(need for need in api.needs if version in need.versions and need.if_denied is not IfDenied.BY_HANDLER)
    if not needs:
        return handler
    return _producing(needs, handler) if api.key == PRODUCE else partial(_serve, needs, handler)


def _serve(needs: tuple[Need, ...], handler: Handler, broker: Broker, call: Call[Any], now: Now, out: Out) -> None:
    """Check the rights, and run the handler with what is allowed. A produce with acks=0 has no response, so a denial
    closes its connection, as any other error does."""
    has_no_response = call.api_key == PRODUCE and call.body.acks == 0
    amended = call.response_hooks
    response = _check(needs, broker, call, out)
    partly_denied = call.response_hooks is not amended
    if response is None:
        handler(broker, call, now, out)
    elif has_no_response:
        call.session.finish(call, NO_RESPONSE, out)
    else:
        broker.reply(call, response, out)
    if has_no_response and (partly_denied or response is not None):
        call.session.close(out)


def _producing(needs: tuple[Need, ...], handler: Handler) -> Handler:
    """Wrap the Produce handler in the check of its ACL rights, `needs`. A request without a transactional id whose
    topics are all allowed goes straight to the handler; any other gets the general check (`_serve`). Node traffic is
    allowed only a topic that takes dead letters now, since the topic may have been unknown when the request arrived."""
    _, written = needs
    operation, resource = int(written.operation), int(written.resource)

    def serve(broker: Broker, call: Call[ProduceRequest], now: Now, out: Out) -> None:
        body = call.body
        if body.transactional_id is None:
            for data in body.topic_data:
                topic = broker.topics.get(data.name) or broker.topics_by_id.get(data.topic_id)
                if topic is None or not (
                    broker.authorizer.allows(call.session, operation, resource, topic.name)
                    or (call.is_node_traffic and takes_dead_letters(broker.metadata.image, topic.name))
                ):
                    break
            else:
                handler(broker, call, now, out)
                return
        _serve(needs, handler, broker, call, now, out)

    return serve


def _check(needs: tuple[Need, ...], broker: Broker, call: Call, out: Out) -> object:
    """Check each ACL right in `needs` for a request, and remove the entries that are denied. Returns the finished
    response if the whole request or all of its entries are denied, and None if the handler must still run."""
    is_node_right_enough = call.is_node_traffic and call.api_key != PRODUCE  # `_producing` admits dead letters.
    for need in needs:
        if is_node_right_enough and need.operation is not Operation.CLUSTER_ACTION:
            continue
        if need.or_on_cluster is not None and broker.authorizer.allows(
            call.session, need.or_on_cluster, CLUSTER, CLUSTER_NAME
        ):
            continue
        response = _CHECKS[need.if_denied](need, broker, call, out)
        if response is not None:
            return response
    return None


def _name(need: Need, broker: Broker, entry: object) -> str | None:
    """The name of the resource of an entry; None for a topic id that this node does not know."""
    if need.resource is CLUSTER:
        return CLUSTER_NAME
    if isinstance(entry, str):
        return entry
    topic_id = getattr(entry, "topic_id", NO_TOPIC_ID)
    if topic_id == NO_TOPIC_ID:
        return None if need.field is None else getattr(entry, need.field) or ""
    topic = broker.metadata.image.topics_by_id.get(bytes(topic_id))
    return None if topic is None else topic.name


# Checks of the request -----------------------------------------------------------------------------------------------


def _request(need: Need, broker: Broker, call: Call, out: Out) -> object:
    body = call.body
    if need.when is not None and not need.when.holds(body, None):
        return None
    if broker.authorizer.admits(call, need.operation, need.resource, _name(need, broker, body), out):
        if need.until_response:
            call.response_hooks = (partial(_refuse_if_revoked, need, broker), *call.response_hooks)
        return None
    return refusal(body, call.version, need.error, need.error_message)


def _entries(need: Need, broker: Broker, call: Call, out: Out) -> object:
    """Remove the denied entries from the request, and arrange for their errors to be added to the response. An unknown
    topic id is rejected here, because the handler may run later, when the topic is known."""
    body = call.body
    list_fields = _list_of(call)
    entries_by_code: dict[int, list[Any]] = {}
    precedence = Precedence(broker, call, getattr(body, list_fields.request_list))
    for entry in precedence.entries:
        code = 0
        if need.when is None or need.when.holds(body, entry):
            name = _name(need, broker, entry)
            if name is None and call.api_key == ApiKey.TXN_OFFSET_COMMIT:
                successor = broker.successor_of(entry.topic_id)
                name = None if successor is None else successor.name
            if name is None:
                code = precedence.error_of_unknown_id(entry)
            elif not broker.authorizer.allows(call.session, need.operation, need.resource, name) and (
                not need.only_deny_counts
                or broker.authorizer.forbids(call.session, need.operation, need.resource, name)
            ):
                code = precedence.error_of(entry, name)
                if not code:
                    broker.authorizer.admits(call, need.operation, need.resource, name, out)
                    code = need.error
        entries_by_code.setdefault(code, []).append(entry)
    allowed = entries_by_code.pop(0, [])
    if not entries_by_code:
        return None
    if ErrorCode.INVALID_REQUEST in entries_by_code:
        entries_by_code[ErrorCode.INVALID_REQUEST] = once_each(entries_by_code[ErrorCode.INVALID_REQUEST])
    if need.if_denied is IfDenied.REFUSE_ALL_ENTRIES:
        entries_by_code[ErrorCode.OPERATION_NOT_ATTEMPTED], allowed = allowed, []

    if call.api_key == PRODUCE:
        _drop_records(entries_by_code)
    setattr(body, list_fields.request_list, tuple(allowed))
    call.response_hooks += (partial(_add_denied, need, list_fields, entries_by_code),)
    return None if allowed else APIS[call.api_key].response()


def _drop_records(denied: dict[int, list[TopicProduceData]]) -> None:
    """Remove the records of denied topics. They are slices of the frame, and would keep it while the request waits."""
    for topics in denied.values():
        for topic in topics:
            for partition in topic.partition_data:
                partition.records = None


_LISTS: Final[dict[tuple[int, int], ListPair]] = {}


def _list_of(call: Call) -> ListPair:
    key = (call.api_key, call.version)
    if key not in _LISTS:
        (_LISTS[key],) = lists_of(call.body, call.version)
    return _LISTS[key]


def _add_denied(
    need: Need, list_fields: ListPair, denied: dict[int, list[Any]], call: Call, response: object, out: Out
) -> None:
    for code, denied_entries in denied.items():
        add_refused(
            response,
            list_fields,
            denied_entries,
            call.version,
            code,
            need.error_message if code == need.error else None,
        )


# Checks of the response ----------------------------------------------------------------------------------------------


def _later(amend: Callable[..., None], need: Need, broker: Broker, call: Call, out: Out) -> None:
    call.response_hooks += (partial(amend, need, broker),)


def _refuse_if_revoked(need: Need, broker: Broker, call: Call, response: object, out: Out) -> None:
    """Turn the response into a refusal if the client has lost the right while its request waited."""
    if not broker.authorizer.admits(call, need.operation, need.resource, _name(need, broker, call.body), out):
        refused = refusal(call.body, call.version, need.error, need.error_message)
        for field in shape(type(refused)).fields:
            setattr(response, field.name, getattr(refused, field.name))


def _hide(need: Need, broker: Broker, call: Call, response: object, out: Out) -> None:
    *path, listed, name = (need.field or "").split(".")
    allows = partial(broker.authorizer.allows, call.session, need.operation, need.resource)
    for holder in entries(response, ".".join(path)):
        setattr(holder, listed, tuple(entry for entry in getattr(holder, listed) if allows(getattr(entry, name))))


def _hide_settings(need: Need, broker: Broker, call: Call, response: CreateTopicsResponse, out: Out) -> None:
    for topic in response.topics:
        if not topic.error_code and not broker.authorizer.allows(call.session, *need[:2], topic.name):
            topic.topic_config_error_code = need.error
            topic.num_partitions, topic.replication_factor, topic.configs = -1, -1, ()


def _hide_offsets(
    need: Need, broker: Broker, call: Call[OffsetFetchRequest], response: OffsetFetchResponse, out: Out
) -> None:
    """Hide the offsets of topics that the client may not see: a topic that the request named gets an error, and any
    other is left out. Before version 8 the request and the response have the fields of their only group (KIP-163,
    KIP-709)."""
    named = {requested.group_id: requested.topics is not None for requested in call.body.groups or (call.body,)}
    for group in response.groups or (response,):
        shown: list[Any] = []  # The class of a topic depends on the version.
        for topic in group.topics:
            name = topic.name or _name(need, broker, topic)
            if name is None or broker.authorizer.allows(call.session, need.operation, need.resource, name):
                shown.append(topic)
            elif named[getattr(group, "group_id", call.body.group_id)]:
                broker.authorizer.admits(call, need.operation, need.resource, name, out)  # It logs the denial.
                shown.append(topic)
                for partition in topic.partitions:
                    partition.error_code, partition.metadata = need.error, ""
                    partition.committed_offset, partition.committed_leader_epoch = NO_OFFSET, NO_EPOCH
        group.topics = tuple(shown)


_CHECKS: Final[dict[IfDenied, Callable[[Need, Broker, Call, Out], object]]] = {
    IfDenied.REFUSE_REQUEST: _request,
    IfDenied.REFUSE_ENTRY: _entries,
    IfDenied.REFUSE_ALL_ENTRIES: _entries,
    IfDenied.HIDE_ENTRY: partial(_later, _hide),
    IfDenied.HIDE_SETTINGS: partial(_later, _hide_settings),
    IfDenied.HIDE_OFFSETS: partial(_later, _hide_offsets),
}
