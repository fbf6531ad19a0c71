"""This module handles DescribeAcls, CreateAcls, DeleteAcls, DescribeClientQuotas and AlterClientQuotas.

Any broker describes ACLs and quotas from its own metadata.  The active controller decides changes, by the rules in
`controller.acls` and `controller.quotas`.

Invariant: the response to a change is sent when every live broker enforces the change, or after a second.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.controller.access import acls, quotas
from odradek.core.controller.state.view import Decision, View
from odradek.core.errors import ErrorCode, Refused
from odradek.core.kernel.broker import Broker, Handler
from odradek.core.requests.decisions import SPREAD_MS, respond
from odradek.core.requests.splicing import ListedResponse, reply_listed
from odradek.core.security.acl import ENTRY, FILTER, AclFilter, as_fields, of_fields
from odradek.core.types import Now
from odradek.core.wire.acls import AclDescription, DescribeAclsRequest, DescribeAclsResource, DescribeAclsResponse
from odradek.core.wire.refusal import refusal

if TYPE_CHECKING:
    from odradek.core.wire.quotas import DescribeClientQuotasRequest

ACL_WORK: Final = 5
"""The cost of listing one ACL, in the units of `base/work.py`."""

DISABLED: Final = (
    "No Authorizer is configured: start all nodes with "
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer, and name the nodes and an "
    "administrator in super.users."
)


def _with_authorizer(handler: Handler, broker: Broker, call: Call, now: Now, out: Out) -> None:
    if broker.authorizer.enabled:
        handler(broker, call, now, out)
    else:
        broker.reply(call, refusal(call.body, call.version, ErrorCode.SECURITY_DISABLED, DISABLED), out)


def _decide[Body, Reply](
    rule: Callable[[View, Body], Decision[Reply]], broker: Broker, call: Call[Body], now: Now, out: Out
) -> None:
    respond(broker, call, lambda controller: controller.decide(rule, call.body), now, out, SPREAD_MS)


def _quotas(broker: Broker, call: Call[DescribeClientQuotasRequest], now: Now, out: Out) -> None:
    try:
        response = quotas.describe(broker.access.quotas, call.body)
    except Refused as refused:
        response = refusal(call.body, call.version, refused.code, refused.message)
    broker.reply(call, response, out)


def _acls(broker: Broker, call: Call[DescribeAclsRequest], now: Now, out: Out) -> None:
    """Serve a DescribeAcls request. A long response is built in portions, with other requests served in between, so
    each resource pattern is listed with the ACLs that it has when the listing reaches it."""
    acl_filter = AclFilter(*of_fields(call.body, FILTER))
    try:
        acl_filter.check()
    except Refused as refused:
        broker.reply(call, refusal(call.body, call.version, refused.code, refused.message), out)
        return
    listed = ListedResponse(
        "resources",
        partial(broker.access.patterns, acl_filter),
        partial(_resource, broker, acl_filter),
        lambda resources: DescribeAclsResponse(error_message=None, resources=resources),
    )
    broker.scheduler.begin(now)
    reply_listed(broker, call, listed, ACL_WORK * len(broker.access.candidates(acl_filter)), out)


def _resource(
    broker: Broker, acl_filter: AclFilter, pattern: tuple[int, str, int], out: Out
) -> tuple[DescribeAclsResource | None, int]:
    candidates = broker.access.candidates(AclFilter(*pattern))
    matching = sorted(filter(acl_filter.finds, candidates))
    entries = tuple(AclDescription(**as_fields(acl[3:], ENTRY[3:])) for acl in matching)
    resource = DescribeAclsResource(**as_fields(pattern, ENTRY[:3]), acls=entries) if matching else None
    return resource, 2 + len(candidates) + ACL_WORK * len(matching)


describe_acls: Final[Handler] = partial(_with_authorizer, _acls)
create_acls: Final[Handler] = partial(_with_authorizer, partial(_decide, acls.create))
delete_acls: Final[Handler] = partial(_with_authorizer, partial(_decide, acls.delete))
describe_quotas: Final[Handler] = _quotas
alter_quotas: Final[Handler] = partial(_decide, quotas.alter)
