"""This module handles ApiVersions, which lists the APIs, versions and features that this node supports.

It also builds the fallback response to an unknown version of ApiVersions, which every client must be able to read.

Invariant: an API is advertised only if it has a handler, and a forwarded API only if the active controller supports it
too.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache, partial
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.cluster.controllers import LANE as CONTROL
from odradek.core.cluster.introduction import read_introduction
from odradek.core.connections.session import Call, Handlers
from odradek.core.controller.brokers.features import levels, supported
from odradek.core.errors import ErrorCode
from odradek.core.kernel.broker import Broker
from odradek.core.raft.reconfig import FEATURE as QUORUM_FEATURE
from odradek.core.raft.voters import QUORUM_VERSIONS
from odradek.core.types import RELEASE_QUERY, VERSION, Now
from odradek.core.wire.frames import API_VERSIONS, encode_response
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import APIS, OWN_KEYS
from odradek.core.wire.versions import (
    ApiVersion,
    ApiVersionsRequest,
    ApiVersionsResponse,
    FinalizedFeatureKey,
    SupportedFeatureKey,
)

ADVERTISED_MIN: Final[dict[int, int]] = {ApiKey.PRODUCE: 0}
"""Produce is advertised from version 0, although 0 to 2 are refused: without them librdkafka before 2.11.1 sends
everything uncompressed (KAFKA-18659)."""


def served_range(key: int) -> tuple[int, int]:
    """Return the lowest and the highest version of an API that this node serves. Versions that are not final yet are
    left out."""
    return APIS[key].lowest, APIS[key].settled


def lowest_list_offsets(broker: Broker) -> int:
    """Return the lowest version of ListOffsets that this node serves now. Kafka 4.0 has removed version 0."""
    return 1 if broker.metadata.image.emulation.refuses_list_offsets_v0 else 0


@lru_cache(8)
def advertised(keys: tuple[int, ...], list_offsets_min: int = 0) -> tuple[ApiVersion, ...]:
    """The version ranges for a client, by ascending key."""
    lowest = ADVERTISED_MIN | {ApiKey.LIST_OFFSETS: list_offsets_min}
    ranges = []
    for key in sorted(keys):
        low, high = served_range(key)
        ranges.append(ApiVersion(api_key=key, min_version=lowest.get(key, low), max_version=high))
    return tuple(ranges)


def serve(broker: Broker, call: Call[ApiVersionsRequest], now: Now, out: Out) -> None:
    """Handle an ApiVersions request (key 18)."""
    body = call.body
    handlers = call.session.handlers
    at_controllers = handlers is not broker.handlers_by_listener[0]
    code = _error_of(broker, call, at_controllers)
    if code:
        broker.reply(call, ApiVersionsResponse(error_code=code), out)
        return
    if call.version >= 3:
        call.session.software = (body.client_software_name, body.client_software_version)
    by_key = {served.key: served for served in handlers.values()}
    listed = [key for key, served in by_key.items() if served.advertised_if is None or served.advertised_if(broker)]
    if not at_controllers and not call.session.is_own_client:
        listed = [key for key in listed if key < OWN_KEYS]  # Some proxies fail on keys that they do not know.
    ranges = advertised(tuple(listed), lowest_list_offsets(broker))
    finalized = levels(broker.metadata.image)
    raft = broker.metadata.raft
    if raft is not None and raft.history.kraft_version:
        finalized[QUORUM_FEATURE] = raft.history.kraft_version
    features = [*supported(broker.limits), (QUORUM_FEATURE, *QUORUM_VERSIONS)]  # A voter needs the last (KIP-853).
    if body.client_software_name == RELEASE_QUERY:
        features.append((f"{RELEASE_QUERY}={VERSION}", 1, 1))
    response = ApiVersionsResponse(
        api_keys=ranges if at_controllers else tuple(_as_the_controller(broker, handlers, ranges)),
        # Below version 4, clients take a lowest level of 0 as an error (KAFKA-17011).
        supported_features=tuple(
            SupportedFeatureKey(name=name, min_version=low, max_version=high)
            for name, low, high in features
            if low > 0 or call.version >= 4
        ),
        finalized_features_epoch=broker.metadata.applied,
        finalized_features=tuple(
            FinalizedFeatureKey(name=name, min_version_level=level, max_version_level=level)
            for name, level in sorted(finalized.items())
        ),
    )
    peer = read_introduction(body.introduction)
    if peer is None or broker.metadata.admission is None:
        broker.reply(call, response, out)
    else:
        broker.metadata.admission.judge(call.session, peer, partial(_reply_to_node, broker, call, response), now, out)


def _reply_to_node(broker: Broker, call: Call, response: ApiVersionsResponse, introduction: bytes, out: Out) -> None:
    response.introduction = introduction
    broker.reply(call, response, out)


def _error_of(broker: Broker, call: Call[ApiVersionsRequest], at_controllers: bool) -> ErrorCode:
    """Validate an ApiVersions request, and return its error code.

    A client may name the cluster and the broker that it expects at this address. If another one has the address now,
    the client must begin again with its bootstrap servers (KIP-1242).
    """
    body = call.body
    if call.version >= 3 and not all(map(_is_software, (body.client_software_name, body.client_software_version))):
        return ErrorCode.INVALID_REQUEST
    if (body.cluster_id is None) != (body.node_id == -1):
        return ErrorCode.INVALID_REQUEST
    expected = (body.cluster_id, body.node_id)
    if body.cluster_id is None or at_controllers or expected == (broker.cluster_id, broker.config.node_id):
        return ErrorCode.NONE
    return ErrorCode.REBOOTSTRAP_REQUIRED


def fall_back(call: Call, out: Out) -> None:
    """Respond to an unsupported version of ApiVersions with UNSUPPORTED_VERSION, in a version 0 response that lists the
    supported versions of ApiVersions (KIP-511)."""
    low, high = served_range(API_VERSIONS)
    body = ApiVersionsResponse(
        error_code=ErrorCode.UNSUPPORTED_VERSION,
        api_keys=(ApiVersion(api_key=API_VERSIONS, min_version=low, max_version=high),),
    )
    call.session.finish(call, encode_response(API_VERSIONS, 0, call.correlation_id, body), out)


def _as_the_controller(broker: Broker, handlers: Handlers, ranges: tuple[ApiVersion, ...]) -> Iterator[ApiVersion]:
    """Yield the version ranges, with those of forwarded APIs narrowed to what the active controller supports too. In a
    rolling upgrade it may be older than this node, or newer."""
    controller = broker.metadata.controller_address
    controller_ranges = (
        {} if controller is None else broker.links.api_versions(CONTROL, controller.host, controller.port)
    )
    for api in ranges:
        if not controller_ranges or not handlers[api.api_key, api.max_version].forwarded:
            yield api
            continue
        controller_min, controller_max = controller_ranges.get(api.api_key, (0, -1))
        low, high = max(api.min_version, controller_min), min(api.max_version, controller_max)
        if low <= high:
            yield ApiVersion(api_key=api.api_key, min_version=low, max_version=high)


def _is_software(name: str) -> bool:
    """Whether a client's name or version has the form that KIP-511 requires."""
    if not name or not (name[0].isascii() and name[0].isalnum() and name[-1].isascii() and name[-1].isalnum()):
        return False
    return all(char.isascii() and (char.isalnum() or char in ".-") for char in name)
