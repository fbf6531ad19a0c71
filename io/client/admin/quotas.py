"""This module lists, sets and removes the quotas of users, client ids and addresses."""

from collections.abc import Mapping

from odradek.core.security.quota import Entity, entity_of
from odradek.core.wire import quotas as wire
from odradek.io.client import Client
from odradek.io.client.errors import ADMIN_RETRIABLE, check
from odradek.io.client.merging import merging


def list_quotas(client: Client, having: Entity = ()) -> dict[Entity, dict[str, float]]:
    """Return the quotas of every entity that has all components in `having`, such as a certain user."""
    parts = (wire.ComponentData(entity_type=kind, match_type=int(name is None), match=name) for kind, name in having)
    request = wire.DescribeClientQuotasRequest(components=tuple(parts))
    response = client.retry(lambda: client.ask_any(request))
    check(response.error_code, "quotas", response.error_message)
    return {
        entity_of(entry.entity): {quota.key: quota.value for quota in entry.values} for entry in response.entries or ()
    }


def alter_quotas(client: Client, entity: Entity, values: Mapping[str, float | None], *, dry: bool = False) -> None:
    """Set the quotas of one entity, and remove those whose value is None. With `dry`, the changes are only
    validated."""
    named = wire.AlterClientQuotasRequestEntityData
    entry = wire.AlterClientQuotasRequestEntryData(
        entity=tuple(named(entity_type=kind, entity_name=name) for kind, name in entity),
        ops=tuple(wire.OpData(key=key, value=value or 0.0, remove=value is None) for key, value in values.items()),
    )
    request = wire.AlterClientQuotasRequest(entries=(entry,), validate_only=dry)

    def act() -> None:
        for result in merging(client.controller())(request).entries:
            check(result.error_code, "quotas", result.error_message)

    client.retry(act, retriable=ADMIN_RETRIABLE)
