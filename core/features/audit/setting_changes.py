"""This module describes changes of settings to the audit log.

Invariant: a value is logged only if its setting is known, can be changed, and is not sensitive.  Any other value may be
a password, for example under a misspelled name.
"""

from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from typing import Final

from odradek.core.config.groups import GROUP
from odradek.core.config.setting import Setting
from odradek.core.config.topic import ACCEPTED
from odradek.core.controller.state.image import BROKER_RESOURCE, CLIENT_METRICS_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE
from odradek.core.controller.topics.describe import broker_setting_named
from odradek.core.controller.topics.settings import DELETE
from odradek.core.controller.topics.subscriptions import setting_definitions
from odradek.core.features.audit.changes import Change, ChangeReader, Results, newest_image
from odradek.core.features.audit.ports import AuditServices
from odradek.core.requests.loggers import BROKER_LOGGER, ROOT
from odradek.core.wire.configs import (
    AlterConfigsRequest,
    AlterConfigsRequestAlterConfigsResource,
    AlterConfigsResponse,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsRequestAlterConfigsResource,
    IncrementalAlterConfigsResponse,
)
from odradek.core.wire.keys import ApiKey

ChangedResource = AlterConfigsRequestAlterConfigsResource | IncrementalAlterConfigsRequestAlterConfigsResource

HIDDEN: Final = "[hidden]"
DEFAULT_ENTITY: Final = "<default>"
"""The name under which Kafka's tools show the defaults for all brokers, users or clients."""

RESOURCE_TYPES: Final = {
    TOPIC_RESOURCE: "topic",
    BROKER_RESOURCE: "broker",
    BROKER_LOGGER: "broker_logger",
    CLIENT_METRICS_RESOURCE: "client_metrics",
    GROUP_RESOURCE: "group",
}

Settings = Mapping[str, str | None]
"""Values by the names of their settings; None for a setting that is not set."""


def without_secrets(resource_type: int, settings: Settings) -> Settings:
    """Return the settings of a resource with `HIDDEN` in place of each value that may be a secret."""
    return {
        name: text if text is None or _is_public(resource_type, name) else HIDDEN for name, text in settings.items()
    }


def _is_public(resource_type: int, name: str) -> bool:
    if resource_type == BROKER_RESOURCE:
        setting = broker_setting_named(name)
        return setting.dynamic and not setting.sensitive
    if resource_type == BROKER_LOGGER:
        return name == ROOT
    definitions: Mapping[str, Setting] = GROUP if resource_type == GROUP_RESOURCE else ACCEPTED
    if resource_type == CLIENT_METRICS_RESOURCE:
        definitions = setting_definitions()
    return name in definitions and not definitions[name].sensitive


def _stored(node: AuditServices, resource: ChangedResource) -> Settings:
    if resource.resource_type == BROKER_LOGGER:
        return {ROOT: node.log_level or None}
    return newest_image(node).settings(resource.resource_type, resource.resource_name)


def _read(node: AuditServices, resource: ChangedResource, names: Iterable[str]) -> Settings:
    """Return the current values of these settings.  Those that are set come first, because a long line is cut."""
    stored = _stored(node, resource)
    ordered = sorted(names, key=lambda name: name not in stored)
    return without_secrets(resource.resource_type, {name: stored.get(name) for name in ordered})


def _change(node: AuditServices, resource: ChangedResource, requested: Settings) -> Change:
    return Change(
        RESOURCE_TYPES.get(resource.resource_type, str(resource.resource_type)),
        resource.resource_name or DEFAULT_ENTITY,
        old=_read(node, resource, requested),
        new=without_secrets(resource.resource_type, requested),
        key=(resource.resource_type, resource.resource_name),
        read_new=partial(_read, node, resource, requested),
    )


def _alter_configs(node: AuditServices, request: AlterConfigsRequest) -> Iterator[Change]:
    for resource in request.resources:
        removed = dict.fromkeys(_stored(node, resource))
        yield _change(node, resource, removed | {entry.name: entry.value for entry in resource.configs})


def _incremental_alter_configs(node: AuditServices, request: IncrementalAlterConfigsRequest) -> Iterator[Change]:
    for resource in request.resources:
        values = {entry.name: None if entry.config_operation == DELETE else entry.value for entry in resource.configs}
        yield _change(node, resource, values)


def _by_resource(response: AlterConfigsResponse | IncrementalAlterConfigsResponse) -> Results:
    return [((result.resource_type, result.resource_name), result) for result in response.responses]


CHANGE_READERS: Final[dict[int, ChangeReader]] = {
    ApiKey.ALTER_CONFIGS: ChangeReader(_alter_configs, _by_resource),
    ApiKey.INCREMENTAL_ALTER_CONFIGS: ChangeReader(_incremental_alter_configs, _by_resource),
}
