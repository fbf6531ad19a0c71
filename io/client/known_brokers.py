"""This module keeps the list of brokers that all clients of one program share for one cluster.

A program may outlive all its bootstrap servers. A client that is seldom used would know no other brokers. So each
client records the brokers of each Metadata response here, and all clients look here for a broker to connect to.

Invariant: the list has the brokers of one response, so it does not grow. It is replaced as a whole, and needs no lock:
at worst, two threads refresh it at the same time.
"""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from odradek.io.base.runtime import monotonic
from odradek.io.client.link import Address

if TYPE_CHECKING:
    from odradek.io.client import Client

MAX_AGE_S = 30.0
"""The age at which a client that is in use requests the list again, as with Kafka's `metadata.max.age.ms`."""


class KnownBrokers:
    """The live brokers of a cluster, as the latest Metadata response to any of the sharing clients has listed them."""

    def __init__(self) -> None:
        self.addresses: tuple[Address, ...] = ()
        self._are_reachable = False
        """Whether the latest Metadata response came from one of `addresses`. If it came through a forwarded port or an
        alias, none of them may work, so they get no priority."""
        self._renewed_at = monotonic()
        self.last_silent: Address | None = None
        """The broker that last failed to respond where any broker would have done. It is tried after the others."""

    def update(self, addresses: Iterable[Address], responder: Address) -> None:
        """Record the brokers that the broker at `responder` has listed. A broker that is starting may list none."""
        if listed := tuple(addresses):
            self.addresses = listed
            self._are_reachable = responder in listed
            self._renewed_at = monotonic()

    def in_connection_order(self, candidates: Iterable[Address]) -> list[Address]:
        """Sort a client's addresses, which include its bootstrap servers, so that the live brokers come first. An
        attempt to connect to a machine that no longer exists may take its whole timeout."""
        live = self.addresses if self._are_reachable else ()
        return sorted(candidates, key=lambda address: (address not in live, address == self.last_silent))

    def start_refresh_if_due(self) -> bool:
        """Return whether the caller should request the list again. That is true at most once in `MAX_AGE_S`."""
        if monotonic() - self._renewed_at < MAX_AGE_S:
            return False
        self._renewed_at = monotonic()
        return True


def sharing_known_brokers(connect: Callable[[], Client]) -> Callable[[], Client]:
    """Wrap a function that makes clients of one cluster, so that all of them share one `KnownBrokers`."""
    known_brokers = KnownBrokers()

    def connect_and_share() -> Client:
        client = connect()
        client.known_brokers = known_brokers
        return client

    return connect_and_share
