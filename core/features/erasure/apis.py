"""This module declares the APIs that erase records. Kafka lacks them."""

# ruff: noqa: PLC0415 - a handler is imported with its first request

from typing import Final

from odradek.core.kernel.broker import Handler
from odradek.core.requests.declaration import (
    AUDITED,
    BETWEEN_NODES,
    IN_ORDER,
    NODE_TRAFFIC,
    READS_ONLY,
    REQUEST_TIME,
    THIS_NODE,
    Api,
    BoundedBy,
    Lazy,
    Listeners,
)
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.security.rights import Need, checked_by_handler, on_cluster
from odradek.core.wire.keys import ApiKey


def _erase_records() -> Handler:
    from odradek.core.features.erasure.handlers import erase_records

    return erase_records


def _describe_erasures() -> Handler:
    from odradek.core.features.erasure.handlers import describe_erasures

    return describe_erasures


def _alter_erasures() -> Handler:
    from odradek.core.features.erasure.handlers import alter_erasures

    return alter_erasures


_RANGES_LIMIT: Final = BoundedBy("the limit on the ranges of a partition")

# fmt: off
APIS: Final = (
    Api(ApiKey.ERASE_RECORDS, Lazy(_erase_records), Listeners.CLIENTS, THIS_NODE,
        rights=(Need(Operation.DELETE, ResourceType.TOPIC, "topic"),),
        quota=REQUEST_TIME, work=_RANGES_LIMIT, order=IN_ORDER, audit=AUDITED),
    Api(ApiKey.DESCRIBE_ERASURES, Lazy(_describe_erasures), Listeners.CLIENTS, THIS_NODE,
        rights=(checked_by_handler(Operation.DESCRIBE, ResourceType.TOPIC),),
        quota=REQUEST_TIME, work=BoundedBy("the number of partitions"), order=IN_ORDER, audit=READS_ONLY),
    Api(ApiKey.ALTER_ERASURES, Lazy(_alter_erasures), Listeners.CONTROLLERS, THIS_NODE,
        rights=(on_cluster(Operation.CLUSTER_ACTION),),
        quota=BETWEEN_NODES, work=_RANGES_LIMIT, order=IN_ORDER, audit=NODE_TRAFFIC),
)
# fmt: on
