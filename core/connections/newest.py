"""This module recognises delayed requests, by the fact that their sender has used a newer connection since.

In version 1 of the protocol all transactions of a producer have one epoch, so a delayed request of one transaction
looks like a request of the next (KAFKA-17754). A sender opens a new connection when it gives up waiting on the old one.
If it does use both, closing the old one only makes it connect and send again.

Invariant: the table of senders is bounded. A sender that was evicted from it is served on any connection.
"""

from collections import OrderedDict
from collections.abc import Hashable

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.types import ConnId

ID_CHARS_MAX = 255

DELAYED_REQUEST_DROPPED = "request that may be of an earlier transaction dropped"


def sender_of(txn_id: str, producer_id: int, epoch: int) -> Hashable:
    """Return the key under which the node remembers a producer's newest connection, in order to close its older ones.

    The key contains the transactional id, so that a client cannot close the connections of producers whose
    transactional ids it may not use.
    """
    return txn_id[:ID_CHARS_MAX], producer_id, epoch


class NewestConnections:
    """The newest connection of each of the `senders_max` senders that were seen last.

    Connections are numbered as they are accepted, so the highest number is the newest.
    """

    __slots__ = ("_conns", "_senders_max")

    def __init__(self, senders_max: int) -> None:
        self._senders_max = senders_max
        self._conns: OrderedDict[Hashable, ConnId] = OrderedDict()

    def record_use(self, sender: Hashable, conn: ConnId) -> bool:
        """Record that the sender has used this connection, and return whether it is the sender's newest."""
        conns = self._conns
        newest = conns[sender] = max(conn, conns.pop(sender, conn))
        if len(conns) > self._senders_max:
            conns.popitem(last=False)
        return conn == newest

    def admits(self, call: Call, sender: Hashable, out: Out) -> bool:
        """Return whether to serve the request, which is so only if it came on the newest connection that its sender has
        used for this API. Otherwise it may be a delayed request of an earlier transaction, and its connection is
        closed.

        Each API is tracked separately, because clients have different connections for different APIs.
        """
        if self.record_use((call.api_key, sender), call.session.conn):
            return True
        drop_delayed(call, out)
        return False


def drop_delayed(call: Call, out: Out) -> None:
    """Close the connection of a call that may belong to an earlier transaction. Its sender has given up waiting for
    the responses on that connection."""
    out.note(DELAYED_REQUEST_DROPPED, conn=call.session.conn, key=call.api_key)
    call.session.close_at_once(out)
