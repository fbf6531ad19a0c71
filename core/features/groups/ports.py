"""This protocol is the view of the node for the machines of groups (see `core/services.py`)."""

from typing import Protocol

from odradek.core.base.facts import ResultReceiver
from odradek.core.base.machine import Out
from odradek.core.coordinator.ports import CoordinatorServices
from odradek.core.features.feature import FeatureServices
from odradek.core.security.authorizer import Authorizer


class GroupServices(CoordinatorServices, FeatureServices, Protocol):
    """All that groups may use of a node.  Only the request handlers get the whole `Broker`."""

    authorizer: Authorizer

    def deliver_response(self, requester: ResultReceiver, body: object, out: Out) -> None:
        """Pass the result `body` to `requester`, an object of this node that waits for it. The node delivers it after
        the current code has returned: while it handles the same event, or in a later round of the event loop.
        """
