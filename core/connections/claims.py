"""This module reads what a new connection claims to be, and says which requests it may send beyond the clients' limits.

Anyone can make a claim. So it gives no right, and permits only short requests that move no records.
"""

from __future__ import annotations

from enum import Enum
from typing import Any, Final

from odradek.core.connections.session import Call
from odradek.core.types import CLI_SOFTWARE, NODE_SOFTWARE
from odradek.core.wire.keys import ApiKey

GREETING_APIS: Final = frozenset({ApiKey.API_VERSIONS, ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE})
"""The APIs with which a connection begins."""

LIMIT_CHANGING_APIS: Final = frozenset(
    {
        ApiKey.DESCRIBE_CLUSTER,
        ApiKey.DESCRIBE_CONFIGS,
        ApiKey.INCREMENTAL_ALTER_CONFIGS,
        ApiKey.DESCRIBE_CLIENT_QUOTAS,
        ApiKey.ALTER_CLIENT_QUOTAS,
    }
)
"""The APIs with which an operator finds and changes a limit."""


class Claim(Enum):
    """What a connection claims to be, by the software name in its ApiVersions request."""

    NONE = "nothing"
    NODE = "another node"
    OPERATOR = "the command line of an operator"


def claim_in(call: Call[Any]) -> Claim:
    """Return the claim that a request makes."""
    if call.api_key != ApiKey.API_VERSIONS:
        return Claim.NONE
    return {NODE_SOFTWARE: Claim.NODE, CLI_SOFTWARE: Claim.OPERATOR}.get(call.body.client_software_name, Claim.NONE)


def permits(claim: Claim, call: Call[Any]) -> bool:
    """Whether a reserved connection with this claim may send this request, which is no traffic between nodes."""
    if claim is Claim.OPERATOR:
        lists_only_brokers = call.api_key == ApiKey.METADATA and call.version > 0 and call.body.topics in ((), [])
        return lists_only_brokers or call.api_key in GREETING_APIS or call.api_key in LIMIT_CHANGING_APIS
    return claim is Claim.NODE and call.api_key in GREETING_APIS
