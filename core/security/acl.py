"""This module defines an access control entry (ACL), its filter, and their enums, with Kafka's codes.

It decides which entries are valid, which operations an entry covers, and which entries a filter matches.  The entries
of a cluster are stored in `access.py`.

Invariant: names and principals are compared as text, hosts as addresses; only a whole `*` is a wildcard.
"""

from collections.abc import Collection, Sequence
from enum import IntEnum
from functools import lru_cache
from typing import Any, Final, NamedTuple

from odradek.core.errors import ErrorCode, Refused

WILDCARD: Final = "*"
EVERY_USER: Final = "User:*"
CLUSTER_NAME: Final = "kafka-cluster"
"""The only name of a resource of the type CLUSTER."""

TEXT_BYTES_MAX: Final = 4096
"""The longest name or principal in an entry."""


class ResourceType(IntEnum):
    """The type of resource that an ACL applies to. ANY is valid only in filters."""

    ANY = 1
    TOPIC = 2
    GROUP = 3
    CLUSTER = 4
    TRANSACTIONAL_ID = 5
    DELEGATION_TOKEN = 6
    USER = 7


class PatternType(IntEnum):
    """How the name of an entry is compared with that of a resource (KIP-290).  ANY and MATCH are for filters."""

    ANY = 1
    MATCH = 2
    LITERAL = 3
    PREFIXED = 4


class Operation(IntEnum):
    """What a principal does with a resource.  ANY is for filters."""

    ANY = 1
    ALL = 2
    READ = 3
    WRITE = 4
    CREATE = 5
    DELETE = 6
    ALTER = 7
    DESCRIBE = 8
    CLUSTER_ACTION = 9
    DESCRIBE_CONFIGS = 10
    ALTER_CONFIGS = 11
    IDEMPOTENT_WRITE = 12
    CREATE_TOKENS = 13
    DESCRIBE_TOKENS = 14
    TWO_PHASE_COMMIT = 15


class Permission(IntEnum):
    """Whether an entry grants or forbids.  ANY is for filters."""

    ANY = 1
    DENY = 2
    ALLOW = 3


def bits(*operations: int) -> int:
    """A set of operations as the protocol writes it (KIP-430): bit n for the operation with code n."""
    return sum(1 << operation for operation in operations)


def _named(operations: str) -> int:
    return bits(*(Operation[name] for name in operations.split()))


EVERYTHING: Final = bits(*(operation for operation in Operation if operation > Operation.ALL))

APPLICABLE: Final[dict[int, int]] = {
    ResourceType.TOPIC: _named("READ WRITE CREATE DELETE ALTER DESCRIBE DESCRIBE_CONFIGS ALTER_CONFIGS"),
    ResourceType.GROUP: _named("READ DELETE DESCRIBE DESCRIBE_CONFIGS ALTER_CONFIGS"),
    ResourceType.CLUSTER: _named(
        "CREATE ALTER DESCRIBE CLUSTER_ACTION DESCRIBE_CONFIGS ALTER_CONFIGS IDEMPOTENT_WRITE"
    ),
    ResourceType.TRANSACTIONAL_ID: _named("WRITE DESCRIBE TWO_PHASE_COMMIT"),
    ResourceType.DELEGATION_TOKEN: _named("DESCRIBE"),
    ResourceType.USER: _named("CREATE_TOKENS DESCRIBE_TOKENS"),
}
"""Maps each resource type to the bit set of the operations that apply to it."""

_IMPLIED: Final[dict[int, int]] = {
    **dict.fromkeys((Operation.READ, Operation.WRITE, Operation.DELETE, Operation.ALTER), bits(Operation.DESCRIBE)),
    Operation.ALTER_CONFIGS: bits(Operation.DESCRIBE_CONFIGS),
}


class Acl(NamedTuple):
    """An entry: `principal`, connected from `host`, may or may not do `operation` with the resources of a pattern."""

    resource_type: int
    name: str
    pattern_type: int
    principal: str
    host: str
    operation: int
    permission: int

    @property
    def operations(self) -> int:
        """The bit set (see `bits`) of the operations that this ACL covers. An operation implies other operations only
        in an ALLOW entry."""
        if self.operation == Operation.ALL:
            return EVERYTHING
        implied = _IMPLIED.get(self.operation, 0) if self.permission == Permission.ALLOW else 0
        return 1 << self.operation | implied

    def covers(self, name: str) -> bool:
        """Whether its pattern includes the resource with this name."""
        if self.pattern_type == PatternType.PREFIXED:
            return name.startswith(self.name)
        return self.name in (name, WILDCARD)

    def covers_host(self, peer: str) -> bool:
        """Whether it applies to a client with this address."""
        if self.host == WILDCARD:
            return True
        own, other = network(self.host), network(peer)
        return own is not None and other is not None and own.contains(other)

    def check(self, may_be_unusable: bool = False) -> None:
        """Raise INVALID_REQUEST if this ACL is invalid.

        Kafka accepts a host that is no address, although a DENY entry then never applies. This method does so only with
        `may_be_unusable`.
        """
        _check_codes(self, ResourceType.TOPIC, PatternType.LITERAL, Operation.ALL, Permission.DENY)
        kind, _, user = self.principal.partition(":")
        if max(len(text.encode(errors="replace")) for text in (self.name, self.principal, self.host)) > TEXT_BYTES_MAX:
            why = f"Names and principals have at most {TEXT_BYTES_MAX} bytes."
        elif not self.name:
            why = "The resource name is empty: use * for all resources."
        elif self.resource_type == ResourceType.CLUSTER and self.name != CLUSTER_NAME:
            why = f"The name of the cluster resource is {CLUSTER_NAME}, not {self.name[:80]!r}."
        elif not kind or not user:
            why = f"The principal {self.principal[:80]!r} has no type or no name: write User:NAME."
        elif self.host != WILDCARD and network(self.host) is None and not (may_be_unusable and self.host):
            why = f"The host {self.host[:80]!r} is not an IP address: use one, a network as 10.0.0.0/8, or * for all."
        else:
            return
        raise Refused(ErrorCode.INVALID_REQUEST, why)


class AclFilter(NamedTuple):
    """A filter that selects ACLs. A field that is None or ANY matches every value. The pattern type MATCH selects all
    ACLs whose pattern covers `name`."""

    resource_type: int = ResourceType.ANY
    name: str | None = None
    pattern_type: int = PatternType.ANY
    principal: str | None = None
    host: str | None = None
    operation: int = Operation.ANY
    permission: int = Permission.ANY

    def check(self) -> None:
        """Refuse a filter with an unknown code with INVALID_REQUEST."""
        _check_codes(self, ResourceType.ANY, PatternType.ANY, Operation.ANY, Permission.ANY)

    def finds(self, acl: Acl) -> bool:
        """Whether this filter matches the ACL."""
        if self.pattern_type == PatternType.MATCH:
            named = self.name is None or acl.covers(self.name)
        else:
            named = self.name in (None, acl.name) and self.pattern_type in (PatternType.ANY, acl.pattern_type)
        return (
            named
            and self.principal in (None, acl.principal)
            and self.host in (None, acl.host)
            and self.resource_type in (ResourceType.ANY, acl.resource_type)
            and self.operation in (Operation.ANY, acl.operation)
            and self.permission in (Permission.ANY, acl.permission)
        )

    def select(self, acls: Collection[Acl]) -> list[Acl]:
        """Return the entries that this filter selects, in order. One pass for each field is much cheaper than `finds`
        for each entry."""
        name, matches = self.name, self.pattern_type == PatternType.MATCH
        for at in (3, 1, 4, 0, 5, 6, 2):  # The fields that differ most come first.
            value = self[at]
            if value != _ALL[at] and not (matches and at in (1, 2)):
                acls = [acl for acl in acls if acl[at] == value]
        if matches and name is not None:
            acls = [acl for acl in acls if acl[1] in name or acl[1] == WILDCARD]
        return sorted(filter(self.finds, acls))


_ALL: Final = AclFilter()


ENTRY: Final = ("resource_type", "resource_name", "pattern_type", "principal", "host", "operation", "permission_type")
CREATION: Final = (*ENTRY[:2], "resource_pattern_type", *ENTRY[3:])
FILTER: Final = (*(f"{name}_filter" for name in ENTRY[:5]), *ENTRY[5:])
"""`ENTRY` lists the names that messages and metadata records use for the fields of an `Acl`, `CREATION` those in
CreateAcls, and `FILTER` those for the fields of an `AclFilter`."""


def of_fields(message: object, names: Sequence[str]) -> list[Any]:
    """Return the values of the fields `names` of a message."""
    return [getattr(message, name) for name in names]


def as_fields(values: Sequence[object], names: Sequence[str]) -> dict[str, Any]:
    """Pair `values` with the field names `names`, as keyword arguments for a message or a record."""
    return dict(zip(names, values, strict=True))


def _check_codes(acl_or_filter: Acl | AclFilter, *lowest: IntEnum) -> None:
    codes = (acl_or_filter.resource_type, acl_or_filter.pattern_type, acl_or_filter.operation, acl_or_filter.permission)
    for code, first in zip(codes, lowest, strict=True):
        if not first <= code <= max(type(first)):
            names = ", ".join(member.name for member in type(first) if member >= first)
            raise Refused(ErrorCode.INVALID_REQUEST, f"{code} is not a valid {type(first).__name__}: use {names}.")


def address(text: str) -> str | None:
    """Return the canonical spelling of an IP address, or None if the text is not an address. Java writes `::1` as
    `0:0:0:0:0:0:0:1`, and a dual-stack socket reports an IPv4 client as `::ffff:A.B.C.D`."""
    from ipaddress import ip_address  # noqa: PLC0415 - a node without ACLs and quotas starts without it

    try:
        parsed = ip_address(text.partition("%")[0])
    except ValueError:
        return None
    return str(getattr(parsed, "ipv4_mapped", None) or parsed)


class Network(NamedTuple):
    """The addresses from `first` to `last`, as numbers, of version 4 or 6 of IP."""

    version: int
    first: int
    last: int

    def contains(self, other: Network) -> bool:
        """Whether all addresses of the other are in this one."""
        return self.version == other.version and self.first <= other.first and other.last <= self.last


@lru_cache(4096)
def network(text: str) -> Network | None:
    """Parse a single IP address, or a network in CIDR notation (KIP-1276). Returns None for any other text.

    As in Kafka, the bits after the prefix are ignored. A network inside `::ffff:0:0/96` is treated as IPv4, as are the
    addresses of its clients.
    """
    from ipaddress import ip_network  # noqa: PLC0415 - a node without ACLs starts without it

    host, slash, bits = text.partition("/")
    try:
        parsed = ip_network(host.partition("%")[0] + slash + bits, strict=False)
    except ValueError:
        return None
    first, last = int(parsed.network_address), int(parsed.broadcast_address)
    if first >> 32 == last >> 32 == 0xFFFF:
        return Network(4, first % 2**32, last % 2**32)
    return Network(parsed.version, first, last) if bits.isdigit() or not slash else None
