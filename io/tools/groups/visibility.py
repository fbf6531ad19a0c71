"""This module refuses to copy "all groups" for a user who cannot see them all. ListGroups leaves out the groups that
its user may not describe, and reports no error."""

from odradek.core.features.mirroring.client.state import NameFilter
from odradek.core.security.acl import AclFilter, Operation, ResourceType
from odradek.core.wire.groups import ListGroupsRequest
from odradek.io.base.errors import Failed
from odradek.io.client import Client
from odradek.io.client.admin.acls import list_acls, rights_on_cluster
from odradek.io.client.errors import ClientError, check, is_denied
from odradek.io.client.link import Link

EVERY_NAME = "*"


def require_visible_groups(client: Client, chosen: NameFilter, cluster: str = "the cluster") -> None:
    """Raise `Failed` if groups may be hidden from this user, unless `chosen` names the groups or excludes them all."""
    if chosen.included or EVERY_NAME in chosen.excluded or _may_describe_cluster(client):
        return

    def hidden_count(node: int, link: Link) -> int:
        response = link.ask(ListGroupsRequest(report_hidden=True))
        check(response.error_code, f"groups of broker {node}")
        return response.hidden_count

    # Only Odradek reports the number. From any other broker it is -1.
    if any(count != 0 for count in client.each_broker(hidden_count).values()):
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
