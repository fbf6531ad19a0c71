"""This module names the faults of the network, with the advice for the operator."""

from collections.abc import Iterable
from typing import Final

from odradek.core.base.observations import FaultKind

UNREACHABLE: Final = FaultKind(
    "unreachable", "Check the firewall, the certificate and advertised.listeners of that node."
)
CUT_OFF: Final = FaultKind("cut-off", "Check the firewall, the routes and the name resolution of that machine.")
BROKEN_LINK: Final = FaultKind(
    "broken-link",
    "Check the firewalls, the routes and the MTU between these nodes, and their advertised.listeners. "
    "No leader moves, unless one machine or rack is clearly at fault and that stops replication or shuts clients out.",
)
LOGIN_REFUSED: Final = FaultKind(
    "login-refused",
    "Check that the nodes agree on the user and password with which they log in to each other, and that this user has "
    "the right ClusterAction. The logs of both nodes have the reason.",
)
CONNECTIONS_FULL: Final = FaultKind(
    "connections-full",
    "Find the clients that open so many connections, or raise the limit that the node's log names, such as "
    "max.connections. A listener that only nodes use keeps their connections apart from those of clients.",
)

NodeFault = tuple[int, FaultKind, str]
"""A node, the kind of its fault, and the rest of a sentence that begins with "node 3"."""


def named_nodes(ids: Iterable[int]) -> str:
    """Return a text such as "nodes 1, 2"."""
    distinct = sorted(set(ids))
    return f"node{'s' if len(distinct) > 1 else ''} {', '.join(map(str, distinct))}"
