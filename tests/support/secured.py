"""These helpers start a node with an authorizer, and manage its users, ACLs and quotas."""

from odradek.core.config.access import STANDARD_AUTHORIZER
from odradek.core.security.acl import (
    CLUSTER_NAME,
    CREATION,
    FILTER,
    Acl,
    AclFilter,
    Operation,
    PatternType,
    Permission,
    ResourceType,
    as_fields,
)
from odradek.core.wire import quotas
from odradek.core.wire.acls import AclCreation, CreateAclsRequest, DeleteAclsFilter, DeleteAclsRequest
from odradek.sim.clients.contents import codes
from tests.support.exchanges import create, find
from tests.support.lab import Lab

SETTINGS = {
    "authorizer.class.name": STANDARD_AUTHORIZER,
    "super.users": "User:root; User:ANONYMOUS",
    "offsets.topic.num.partitions": "1",
}
CODELESS = {(35, 1), (35, 2)}
"""The API keys and versions whose denial has no error code: before version 3, DescribeLogDirs returns an empty list."""


def as_user(client, name="app"):
    client.lab.node.broker.sessions[client.conn].principal = f"User:{name}"
    return client


def secured(*topics, **more):
    """A node with these topics, a super user, and the user `app`."""
    lab = Lab(config=SETTINGS, **more).boot()
    root = lab.connect()
    for name in topics:
        create(root, name)
    find(root, "g")
    return lab, root, as_user(lab.connect())


def acl(text, **more):
    """Parse a text such as `READ TOPIC t` into an ACL that allows this to the user `app`. `more` replaces fields of the
    ACL."""
    operation, kind, name = [*text.split(), CLUSTER_NAME][:3]
    made = Acl(ResourceType[kind], name, PatternType.LITERAL, "User:app", "*", Operation[operation], Permission.ALLOW)
    return made._replace(**more)


def granting(*acls):
    acls = [acl(entry) if isinstance(entry, str) else entry for entry in acls]
    return CreateAclsRequest(creations=tuple(AclCreation(**as_fields(entry, CREATION)) for entry in acls))


def grant(root, *acls):
    assert codes(root.request(granting(*acls))) == set()


def revoking(*filters):
    return DeleteAclsRequest(
        filters=[DeleteAclsFilter(**as_fields(entry, FILTER)) for entry in filters or [AclFilter()]]
    )


def limiting(entity, **values):
    named = quotas.AlterClientQuotasRequestEntityData
    entry = quotas.AlterClientQuotasRequestEntryData(
        entity=tuple(named(entity_type=kind, entity_name=name) for kind, name in entity.items()),
        ops=tuple(quotas.OpData(key=key, value=value or 0, remove=value is None) for key, value in values.items()),
    )
    return quotas.AlterClientQuotasRequest(entries=(entry,))


def limit(root, entity, **values):
    assert codes(root.request(limiting(entity, **values))) == set()
