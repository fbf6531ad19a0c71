"""A team owns the topics, groups and transactional ids whose names begin with its prefix. The schema registry derives
the permissions on subjects from those on topics, so the team owns its schemas too.

The cluster knows nothing of teams: it stores only the ACLs that they stand for.

Invariant: no name belongs to two teams.
"""

import re
from collections.abc import Collection, Iterator

from odradek.core.security.acl import WILDCARD, Acl, Operation, PatternType, Permission, ResourceType
from odradek.io.tools.apply.declarations import DeclaredTeam

PERMISSIONS = (
    (ResourceType.TOPIC, Operation.ALL),
    # Not ALTER_CONFIGS: a group's settings choose its dead-letter topic, to which the broker writes without any ACL.
    (ResourceType.GROUP, Operation.READ),
    (ResourceType.GROUP, Operation.DELETE),
    (ResourceType.GROUP, Operation.DESCRIBE_CONFIGS),
    (ResourceType.TRANSACTIONAL_ID, Operation.WRITE),
)
PREFIX = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,200}[._-]")
"""Without a separator at its end, `shop` would include `shopping`. Internal topics begin with an underscore."""
DEAD_LETTER_PREFIX = "dlq."
"""By default, the dead-letter topics of all teams begin with this."""


def why_invalid_prefix(prefix: str) -> str:
    """Say why no team can have this prefix, or return ""."""
    if not PREFIX.fullmatch(prefix):
        return (
            'a prefix begins like the name of a topic, but not with "_", and ends with ".", "-" or "_", as in "shop."'
        )
    return "it would include the dead letters of all teams" if overlap(prefix, DEAD_LETTER_PREFIX) else ""


def is_member_name(user: str) -> bool:
    """Whether this can be a user of a team. `*` would be every user, and a principal is a mistake."""
    return WILDCARD not in user and not user.startswith("User:")


def overlap(first: str, second: str) -> bool:
    """Whether a topic can belong to both prefixes. Kafka does not allow two topics whose names differ only in "." and
    "_", so these count as one character."""
    first, second = first.replace("_", "."), second.replace("_", ".")
    return first.startswith(second) or second.startswith(first)


def team_acls(prefix: str, user: str) -> list[Acl]:
    """The ACLs of one user of a team."""
    return [
        Acl(kind, prefix, PatternType.PREFIXED, f"User:{user}", WILDCARD, operation, Permission.ALLOW)
        for kind, operation in PERMISSIONS
    ]


def teams_in(acls: Collection[Acl]) -> dict[str, list[str]]:
    """Return each prefix for which some users have all the ACLs of a team, with these users."""
    teams: dict[str, list[str]] = {}
    for acl in sorted(filter(_is_ownership, acls)):
        user = acl.principal.removeprefix("User:")
        if is_member_name(user) and all(needed in acls for needed in team_acls(acl.name, user)):
            teams.setdefault(acl.name, []).append(user)
    return teams


def other_owners(prefix: str, team: DeclaredTeam, present: Collection[Acl]) -> Iterator[Acl]:
    """Yield the cluster's ACLs by which others own topics that a new team would get. They may come from another file.
    If one of the team's users owns the prefix already, the team is not new, and only its members change."""
    principals = {f"User:{user}" for user in team.users}
    owners = [acl for acl in present if _is_ownership(acl) and overlap(acl.name, prefix)]
    if not any(acl.name == prefix and acl.principal in principals for acl in owners):
        yield from (acl for acl in owners if acl.principal not in principals)


def _is_ownership(acl: Acl) -> bool:
    is_topic_prefix = (acl.resource_type, acl.pattern_type) == (ResourceType.TOPIC, PatternType.PREFIXED)
    return is_topic_prefix and (acl.operation, acl.permission) == (Operation.ALL, Permission.ALLOW)
