"""This module builds the requests that change and describe settings, with the codes of Kafka's protocol."""

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from odradek.core.wire import configs as wire
from odradek.sim.walkthroughs.peer import Peer

TOPIC, BROKER, LOGGER, SUBSCRIPTION, GROUP = 2, 4, 8, 16, 32
"""The types of resources."""
SET, DELETE, APPEND, SUBTRACT = range(4)
"""The operations of IncrementalAlterConfigs."""
OF_TOPIC, OF_BROKER, OF_CLUSTER, STATIC, DEFAULT, OF_LOGGER, OF_SUBSCRIPTION, OF_GROUP = range(1, 9)
"""The sources of a value in DescribeConfigs."""


class Resource(NamedTuple):
    """Something that has settings."""

    type: int
    name: str


NODE: Final = Resource(BROKER, "1")
CLUSTER: Final = Resource(BROKER, "")
ORDERS: Final = Resource(TOPIC, "orders")

Operation = tuple[str, int, str | None]
"""The name of a setting, the code of an operation, and a value."""


def incremental(resources: Iterable[Resource], *operations: Operation) -> wire.IncrementalAlterConfigsRequest:
    """Build the request that applies the same operations to each resource."""
    entries = tuple(
        wire.IncrementalAlterConfigsRequestAlterableConfig(name=name, config_operation=code, value=value)
        for name, code, value in operations
    )
    part = wire.IncrementalAlterConfigsRequestAlterConfigsResource
    return wire.IncrementalAlterConfigsRequest(
        resources=tuple(part(resource_type=kind, resource_name=name, configs=entries) for kind, name in resources)
    )


def replacement(resource: Resource, settings: Mapping[str, object]) -> wire.AlterConfigsRequest:
    """Build the request that replaces all settings of a resource."""
    entries = tuple(wire.AlterConfigsRequestAlterableConfig(name=name, value=str(settings[name])) for name in settings)
    part = wire.AlterConfigsRequestAlterConfigsResource
    return wire.AlterConfigsRequest(
        resources=(part(resource_type=resource.type, resource_name=resource.name, configs=entries),)
    )


def description(resource: Resource, *names: str) -> wire.DescribeConfigsRequest:
    """Build the request for these settings of a resource, or for all, with their synonyms."""
    wanted = wire.DescribeConfigsResource(
        resource_type=resource.type, resource_name=resource.name, configuration_keys=names or None
    )
    return wire.DescribeConfigsRequest(resources=(wanted,), include_synonyms=True)


def described(client: Peer, resource: Resource, *names: str) -> dict[str, wire.DescribeConfigsResourceResult]:
    (result,) = client.request(description(resource, *names)).results
    client.sandbox.expect(f"the error in the description of {resource}", result.error_code, 0)
    return {entry.name: entry for entry in result.configs}
