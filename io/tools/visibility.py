"""This module refuses to copy "everything" for a user who cannot see everything. Metadata and ListGroups leave out the
topics and groups that their user may not describe, and report no error.

The rule: a command that promises all topics or all groups does not begin unless none of them can be hidden. A user who
names what to copy is promised only that.
"""

import re
from collections.abc import Sequence
from uuid import uuid4

from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.client.state import NameFilter
from odradek.core.security.acl import AclFilter, Operation, ResourceType
from odradek.core.wire.groups import ListGroupsRequest
from odradek.core.wire.node_state import DescribeNodeStateRequest
from odradek.io.base.errors import Failed
from odradek.io.client import Client
from odradek.io.client.admin.acls import list_acls, names_to_try, rights_on_cluster
from odradek.io.client.admin.notes import hides_topics
from odradek.io.client.errors import ClientError, check, is_denied
from odradek.io.client.link import Link

EVERY_NAME = "*"


def require_visible_topics(client: Client, patterns: Sequence[str], cluster: str = "the cluster") -> None:
    """Raise `Failed` if a topic that these shell patterns select may be hidden from this user. An empty list selects
    all topics. An exact name needs no check, because the command fails if it finds no such topic."""
    prefixes = {found[1] for pattern in patterns or [EVERY_NAME] if (found := re.match(r"(.*?)[*?[]", pattern))}
    if prefixes and _may_hide_topics(client, tuple(sorted(prefixes))):
        raise Failed(
            f"{cluster} may have topics that this user cannot see, and they would be left out: give the user DESCRIBE "
            "on the cluster and on these topics, or name each topic with --topic"
        )


def _may_hide_topics(client: Client, prefixes: tuple[str, ...]) -> bool:
    """Whether a topic whose name begins with one of the prefixes may be hidden."""
    if client.retry(client.any).has(DescribeNodeStateRequest):  # Odradek reports whether it hides any, but not which.
        if not hides_topics(client):
            return False
        if "" in prefixes:
            return True
    names = names_to_try(client, ResourceType.TOPIC)
    if names == []:
        return False
    # A random name shows what the user may do with the topics that no ACL names.
    unused = str(uuid4())
    selected = [*(prefix + unused for prefix in prefixes), *(name for name in names or () if name.startswith(prefixes))]
    # A broker checks the permission for a name before it checks that the topic exists.
    topics = client.metadata([unused, *selected]).topics
    denied = {name for name, topic in topics.items() if topic.error == ErrorCode.TOPIC_AUTHORIZATION_FAILED}
    # If a user may see topics by default but cannot read the ACLs, an unknown ACL may still deny some of them.
    return not denied.isdisjoint(selected) or (names is None and unused not in denied)


def require_visible_groups(client: Client, chosen: NameFilter, cluster: str = "the cluster") -> None:
    """Raise `Failed` if groups may be hidden from this user, unless `chosen` names the groups or excludes them all."""
    if chosen.included or EVERY_NAME in chosen.excluded or _may_describe_cluster(client):
        return

    def hidden_count(node: int, link: Link) -> int:
        response = link.ask(ListGroupsRequest(report_hidden=True))
        check(response.error_code, f"groups of broker {node}")
        return response.hidden_count

    # Only Odradek reports the number. From any other broker it is -1.
    if any(count != 0 for count in client.each_broker(hidden_count).checked().values()):
        raise Failed(
            f"{cluster} may have groups that this user cannot see, and their offsets would be left out: give the user "
            "DESCRIBE on the cluster and on the groups, name the groups with --group, or pass --no-groups"
        )


def _may_describe_cluster(client: Client) -> bool:
    """With this permission, ListGroups lists every group."""
    if (permissions := rights_on_cluster(client)) is not None:
        return bool(permissions >> Operation.DESCRIBE & 1)
    try:  # An old broker does not report permissions, but DescribeAcls needs the same one.
        list_acls(client, AclFilter(resource_type=ResourceType.CLUSTER))
    except ClientError as error:
        return not is_denied(error)
    return True
