"""This module defines client quotas: their entities, their keys, and which quota applies to a client (KIP-546).

What clients have used is tracked in `connections/throttling.py`.

Invariant: each key is resolved on its own, and the most specific entity that has it wins.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Final, Protocol

from odradek.core.errors import ErrorCode, Refused
from odradek.core.security.acl import TEXT_BYTES_MAX, address

if TYPE_CHECKING:
    pass

USER: Final = "user"
CLIENT_ID: Final = "client-id"
IP: Final = "ip"

PRODUCE_RATE: Final = "producer_byte_rate"
FETCH_RATE: Final = "consumer_byte_rate"
REQUEST_PERCENTAGE: Final = "request_percentage"
MUTATION_RATE: Final = "controller_mutation_rate"
CONNECTION_RATE: Final = "connection_creation_rate"
OF_CLIENTS: Final = (PRODUCE_RATE, FETCH_RATE, REQUEST_PERCENTAGE, MUTATION_RATE)

VALUE_MIN: Final = 1e-9
VALUE_MAX: Final = float(2**63)
LENIENT_VALUE_MAX: Final = 1e300
"""Kafka has no maximum, but a rate must stay finite when it is multiplied by a window."""

Entity = tuple[tuple[str, str | None], ...]
"""A quota entity, as (entity type, name) pairs sorted by type. A name of None stands for the default entity of that
type."""

Quotas = Mapping[Entity, Mapping[str, float]]


class EntityPart(Protocol):
    """One part of an entity, as requests, responses and metadata records have it."""

    entity_type: str
    entity_name: str | None


def entity_of(parts: Iterable[EntityPart]) -> Entity:
    """Build an `Entity` from the entity parts of a request, a response or a record. An IP address is normalized to its
    canonical form."""
    pairs = [
        (part.entity_type, part.entity_name) for part in sorted(parts, key=lambda entity_part: entity_part.entity_type)
    ]
    return tuple((kind, (address(name) or name) if kind == IP and name else name) for kind, name in pairs)


def check_types(kinds: list[str]) -> None:
    """Raise INVALID_REQUEST unless the entity types are a valid combination: user, client-id, both of these, or ip."""
    if sorted(kinds) not in ([USER], [CLIENT_ID], [CLIENT_ID, USER], [IP]):
        named = ", ".join(kinds)[:80]
        raise _invalid(f"An entity is a user, a client-id, both, or an ip; not {named!r}.")


def check(entity: Entity, key: str, value: float | None, is_lenient: bool = False) -> None:
    """Raise INVALID_REQUEST if a quota is invalid. A `value` of None means that the quota is being removed. With
    `is_lenient`, any key may be removed, and a fraction may be far larger, as in Kafka."""
    for kind, name in entity:
        if name is not None and not 0 < len(name.encode()) <= TEXT_BYTES_MAX:
            raise _invalid(f"The name of a {kind} has 1 to {TEXT_BYTES_MAX} bytes.")
        if kind == IP and name is not None and address(name) is None:
            raise _invalid(f"{name[:80]!r} is not an IP address.")
    keys = (CONNECTION_RATE,) if entity[0][0] == IP else OF_CLIENTS
    if key not in keys and not (is_lenient and value is None):
        raise _invalid(f"{key[:80]!r} is not a quota of this entity: use {', '.join(keys)}.")
    is_whole = key in (PRODUCE_RATE, FETCH_RATE, CONNECTION_RATE)
    most = LENIENT_VALUE_MAX if is_lenient and not is_whole else VALUE_MAX
    if value is not None and not VALUE_MIN <= value <= most:
        raise _invalid(f"{key} must be greater than 0 and less than 2^63, not {value:g}.")
    if value is not None and is_whole and value != int(value):
        raise _invalid(f"{key} must be a whole number, not {value}.")


def _invalid(why: str) -> Refused:
    return Refused(ErrorCode.INVALID_REQUEST, why)


def of_client(quotas: Quotas, key: str, user: str, client_id: str) -> tuple[Entity, float] | None:
    """Return the entity that shares a client's allowance for `key`, and the quota's value; None if there is no quota. A
    default quota gives each user or client id an allowance of its own."""
    names = {USER: user, CLIENT_ID: client_id}
    users: tuple[Entity, ...] = (((USER, user),), ((USER, None),), ())
    clients: tuple[Entity, ...] = (((CLIENT_ID, client_id),), ((CLIENT_ID, None),), ())
    for entity in (client + owner for owner in users for client in clients):
        if key in quotas.get(entity, ()):
            return tuple((kind, names[kind]) for kind, _ in entity), quotas[entity][key]
    return None


def of_host(quotas: Quotas, host: str) -> tuple[Entity, float] | None:
    """Return the quota entity of a client address and its connection creation rate, or None if no quota applies to the
    address."""
    entity = ((IP, address(host) or host),)
    values = quotas.get(entity) or quotas.get(((IP, None),))
    return None if values is None else (entity, values[CONNECTION_RATE])
