"""This module exposes the log level of this node as a config resource (KIP-412), with the single logger `root`.

A change emits a `Note`, on which the driver changes the level of what it writes.

Invariant: the level belongs to this process.  It is not stored, and changing it needs no controller.
"""

from collections.abc import Sequence
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.config.setting import shown
from odradek.core.controller.topics.settings import SET, AlterConfigsResult, ResourceChange
from odradek.core.errors import ErrorCode, Refused
from odradek.core.kernel.broker import Broker
from odradek.core.wire.configs import DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResult

BROKER_LOGGER: Final = 8
DYNAMIC_BROKER_LOGGER_CONFIG: Final = 6
ROOT: Final = "root"

LEVEL_OF: Final = {
    "DEBUG": "debug",
    "ERROR": "error",
    "FATAL": "error",
    "INFO": "info",
    "TRACE": "debug",
    "WARN": "warning",
}
"""Maps each of Kafka's log levels to the corresponding level of this node's log."""


def describe(broker: Broker, resource: DescribeConfigsResource) -> DescribeConfigsResult:
    """Return the DescribeConfigs result for one logger resource, with the current level of this node."""
    result = DescribeConfigsResult(
        error_message=None, resource_type=BROKER_LOGGER, resource_name=resource.resource_name
    )
    try:
        _check_node(broker, resource.resource_name)
    except Refused as refused:
        result.error_code, result.error_message = refused.code, refused.message
        return result
    if ROOT in (resource.configuration_keys or (ROOT,)):
        level = broker.log_level or next(name for name, own in LEVEL_OF.items() if own == broker.config.logger_level)
        result.configs = (
            DescribeConfigsResourceResult(name=ROOT, value=level, config_source=DYNAMIC_BROKER_LOGGER_CONFIG),
        )
    return result


def change(
    broker: Broker, resources: Sequence[ResourceChange], validate_only: bool, out: Out
) -> tuple[AlterConfigsResult, ...]:
    """Apply the resources of an IncrementalAlterConfigs request, which are all loggers."""
    by_name: dict[str, list[ResourceChange]] = {}
    for resource in resources:
        by_name.setdefault(resource.resource_name, []).append(resource)
    results = []
    for name, node_resources in by_name.items():
        try:
            _check_node(broker, name)
            level = _wanted(node_resources)
        except Refused as refused:
            results.append(AlterConfigsResult(refused.code, refused.message, BROKER_LOGGER, name))
            continue
        if level and not validate_only:
            broker.log_level = level
            out.note("log level changed", level="warning", to=LEVEL_OF[level])
        results.append(AlterConfigsResult(ErrorCode.NONE, None, BROKER_LOGGER, name))
    return tuple(results)


def _check_node(broker: Broker, name: str) -> None:
    node_id = broker.config.node_id
    if name != str(node_id):
        raise Refused(
            ErrorCode.INVALID_REQUEST, f"This is node {node_id}; ask node '{shown(name)}' for its own loggers."
        )


def _wanted(node_resources: Sequence[ResourceChange]) -> str | None:
    """Validate the resources that name this node, and return the level that they set, or None if they have no
    operation."""
    operations = node_resources[0].configs
    for operation in operations:
        if operation.name != ROOT:
            raise Refused(
                ErrorCode.INVALID_CONFIG, f"There is no logger '{shown(operation.name)}'; the only one is {ROOT}."
            )
        if operation.config_operation != SET or operation.value is None:
            raise Refused(ErrorCode.INVALID_REQUEST, f"The level of the {ROOT} logger can only be set to a value.")
        if operation.value not in LEVEL_OF:
            raise Refused(
                ErrorCode.INVALID_CONFIG,
                f"'{shown(operation.value)}' is not a log level; use one of {', '.join(LEVEL_OF)}.",
            )
    if len(node_resources) > 1 or len(operations) > 1:
        raise Refused(ErrorCode.INVALID_REQUEST, "Each resource and each logger must appear at most once.")
    return operations[0].value if operations else None
