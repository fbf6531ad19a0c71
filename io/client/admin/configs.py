"""This module reads and changes the settings of any resource (topic, broker, logger), with DescribeConfigs and
IncrementalAlterConfigs.

Invariant: a request about one broker goes to that broker, as Apache Kafka requires.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import batched
from typing import NamedTuple

from odradek.core.wire.configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsRequestAlterableConfig,
    IncrementalAlterConfigsRequestAlterConfigsResource,
    ListConfigResourcesRequest,
)
from odradek.io.client import Client
from odradek.io.client.errors import ADMIN_RETRIABLE, ClientError, Unsupported, check, error_of
from odradek.io.client.link import Link
from odradek.io.client.merging import merging
from odradek.io.client.retries import Results
from odradek.io.client.tasks import together

TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP = 2, 4, 8, 16, 32
ALL_BROKERS = ""
"""The name of the broker config resource that holds the cluster-wide defaults."""

SET, DELETE = 0, 1

RESOURCES_AT_ONCE = 100
"""The most resources in one request, so that the broker can serve other clients between two requests."""

SOURCES = {
    1: "DYNAMIC_TOPIC_CONFIG",
    2: "DYNAMIC_BROKER_CONFIG",
    3: "DYNAMIC_DEFAULT_BROKER_CONFIG",
    4: "STATIC_BROKER_CONFIG",
    5: "DEFAULT_CONFIG",
    6: "DYNAMIC_BROKER_LOGGER_CONFIG",
    7: "DYNAMIC_CLIENT_METRICS_CONFIG",
    8: "DYNAMIC_GROUP_CONFIG",
}
_OWN_SOURCE = {TOPIC: 1, BROKER: 2, BROKER_LOGGER: 6, CLIENT_METRICS: 7, GROUP: 8}


class ConfigEntry(NamedTuple):
    """A `ConfigEntry` is one setting of a resource, with the source of its value."""

    name: str
    value: str | None
    source: str
    own: bool
    """Whether the value was set on this very resource."""
    sensitive: bool
    read_only: bool
    synonyms: tuple[tuple[str, str, str | None], ...]
    """Each candidate value as (source, name, value); the one in force comes first."""

    @property
    def default(self) -> bool:
        return self.source == "DEFAULT_CONFIG"


def read_configs(
    client: Client, kind: int, names: Iterable[str], *, synonyms: bool = False, keys: tuple[str, ...] | None = None
) -> Results[str, list[ConfigEntry]]:
    """Return the settings of each named resource of the type `kind`, sorted by setting name. `keys` limits the result
    to those settings. The resource name of a broker is its id."""
    step = 1 if kind in (BROKER, BROKER_LOGGER) else RESOURCES_AT_ONCE

    def read_batch(batch: tuple[str, ...]) -> Results[str, list[ConfigEntry]]:
        return configs_at(_link_to_broker(client, kind, batch[0]) or client.any(), kind, batch, synonyms, keys)

    def attempt(pending: list[str]) -> Results[str, list[ConfigEntry]]:
        results: Results[str, list[ConfigEntry]] = Results()
        for batch, outcome in together(batched(pending, step), read_batch).items():
            results |= dict.fromkeys(batch, outcome) if isinstance(outcome, ClientError) else outcome
        return results

    return client.retry_each(names, attempt, retriable=ADMIN_RETRIABLE, topic_of=str if kind == TOPIC else None)


def describe_configs(
    client: Client, kind: int, names: Iterable[str], *, synonyms: bool = False, keys: tuple[str, ...] | None = None
) -> dict[str, list[ConfigEntry]]:
    """Read the settings of each resource like `read_configs`, but raise the first error."""
    return read_configs(client, kind, names, synonyms=synonyms, keys=keys).checked()


def configs_at(
    link: Link, kind: int, names: Sequence[str], synonyms: bool = False, keys: tuple[str, ...] | None = None
) -> Results[str, list[ConfigEntry]]:
    """Read settings like `read_configs`, but with one request to one node, which is not retried."""
    resources = [
        DescribeConfigsResource(resource_type=kind, resource_name=name, configuration_keys=keys) for name in names
    ]
    results: Results[str, list[ConfigEntry]] = Results()
    for result in link.ask(DescribeConfigsRequest(resources=tuple(resources), include_synonyms=synonyms)).results:
        error = error_of(result.error_code, _subject(kind, result.resource_name), result.error_message)
        own = 3 if (kind, result.resource_name) == (BROKER, ALL_BROKERS) else _OWN_SOURCE.get(kind)
        results[result.resource_name] = error or sorted(
            ConfigEntry(
                config.name,
                config.value,
                SOURCES.get(config.config_source, "UNKNOWN"),
                config.config_source == own,
                config.is_sensitive,
                config.read_only,
                tuple([(SOURCES.get(other.source, "UNKNOWN"), other.name, other.value) for other in config.synonyms]),
            )
            for config in result.configs
        )
    return results


def config_resources(client: Client, kind: int) -> list[str]:
    """The names of the resources of one kind that have settings (KIP-1142), in order.  Raises `ClientError`."""

    def act() -> list[str]:
        link = client.any()
        typed = link.version(ListConfigResourcesRequest) >= 1
        if not typed and kind != CLIENT_METRICS:
            raise Unsupported(f"the broker at {link.address} lists only the settings of client metrics")
        response = link.ask(ListConfigResourcesRequest(resource_types=(kind,) if typed else ()))
        check(response.error_code, "the resources with settings")
        return sorted(resource.resource_name for resource in response.config_resources)

    return client.retry(act, retriable=ADMIN_RETRIABLE)


def change_configs(
    client: Client, kind: int, name: str, values: Mapping[str, str | None], *, dry: bool = False
) -> None:
    """Change individual settings of a resource. A value of None removes the setting. With `dry`, the broker only
    validates the change. Raises `ClientError`."""

    def act() -> None:
        link = _link_to_broker(client, kind, name) or client.controller()
        ask = merging(link) if kind in (TOPIC, GROUP) else link.ask
        for result in ask(change_request(kind, name, values, dry)).responses:
            check(result.error_code, _subject(kind, name), result.error_message)

    client.retry(act, retriable=ADMIN_RETRIABLE)


def change_request(
    kind: int, name: str, values: Mapping[str, str | None], dry: bool = False
) -> IncrementalAlterConfigsRequest:
    """Build the IncrementalAlterConfigs request that sets `values`; None removes a setting. With `dry`, the broker only
    validates it."""
    configs = tuple(
        IncrementalAlterConfigsRequestAlterableConfig(
            name=key, config_operation=DELETE if value is None else SET, value=value
        )
        for key, value in values.items()
    )
    resource = IncrementalAlterConfigsRequestAlterConfigsResource(
        resource_type=kind, resource_name=name, configs=configs
    )
    return IncrementalAlterConfigsRequest(resources=(resource,), validate_only=dry)


def _link_to_broker(client: Client, kind: int, name: str) -> Link | None:
    if kind not in (BROKER, BROKER_LOGGER) or name == ALL_BROKERS:
        return None
    live = [str(node) for node in sorted(client.cluster(()).nodes)]
    if name not in live:
        raise ClientError(f"no broker with the id {name[:40]!r} is running: the live ones are {', '.join(live)}")
    return client.node(int(name))


def _subject(kind: int, name: str) -> str:
    nouns = {TOPIC: "topic", GROUP: "group", CLIENT_METRICS: "client metrics"}
    return f"{nouns.get(kind, 'broker')} {name or 'defaults'}"
