"""DescribeAcls, CreateAcls, DeleteAcls, DescribeClientQuotas, AlterClientQuotas.

Knows: which of them the controller decides.  Does not know: their rules (`quorum.acls`, `quorum.quotas`).
Invariant: a change is answered when every live broker enforces it, or after a second.
"""

from collections.abc import Callable
from functools import partial
from itertools import groupby
from typing import Any, Final

from odradek.core.broker import Broker, Handler
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode, Refused
from odradek.core.machine import Out
from odradek.core.quorum import acls, quotas
from odradek.core.quorum.view import Decision, View
from odradek.core.requests.decisions import SPREAD_MS, respond
from odradek.core.security.acl import ENTRY, FILTER, AclFilter, as_fields, of_fields
from odradek.core.types import Now
from odradek.core.wire.acls import AclDescription, DescribeAclsResource, DescribeAclsResponse
from odradek.core.wire.refusal import refusal

DISABLED: Final = (
    "No Authorizer is configured: start all nodes with "
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer."
)


def _with_authorizer(handler: Handler, broker: Broker, call: Call, now: Now, out: Out) -> None:
    if broker.authorizer.enabled:
        handler(broker, call, now, out)
    else:
        broker.reply(call, refusal(call.body, call.version, ErrorCode.SECURITY_DISABLED, DISABLED), out)


def _decide(rule: Callable[[View, Any], Decision[Any]], broker: Broker, call: Call, now: Now, out: Out) -> None:
    respond(broker, call, lambda controller: controller.decide(rule, call.body), now, out, SPREAD_MS)


def _describe(read: Callable[[Broker, Any], Any], broker: Broker, call: Call, now: Now, out: Out) -> None:
    try:
        response = read(broker, call.body)
    except Refused as refused:
        response = refusal(call.body, call.version, refused.code, refused.message)
    broker.reply(call, response, out)


def _acls(broker: Broker, request: Any) -> DescribeAclsResponse:
    wanted = AclFilter(*of_fields(request, FILTER))
    wanted.check()
    found = sorted(filter(wanted.finds, broker.access.candidates(wanted)))
    resources = tuple(
        DescribeAclsResource(
            **as_fields(pattern, ENTRY[:3]), acls=tuple(AclDescription(**as_fields(one[3:], ENTRY[3:])) for one in same)
        )
        for pattern, same in groupby(found, lambda acl: acl[:3])
    )
    return DescribeAclsResponse(error_message=None, resources=resources)


HANDLERS: Final[dict[int, Handler]] = {
    29: partial(_with_authorizer, partial(_describe, _acls)),
    30: partial(_with_authorizer, partial(_decide, acls.create)),
    31: partial(_with_authorizer, partial(_decide, acls.delete)),
    48: partial(_describe, lambda broker, request: quotas.describe(broker.access.quotas, request)),
    49: partial(_decide, quotas.alter),
}


def serve(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Answer a request of one of these APIs."""
    HANDLERS[call.api_key](broker, call, now, out)
