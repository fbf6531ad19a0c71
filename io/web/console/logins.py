"""This module admits the visitors that log in as users of a cluster, and gives each a `Backend` of its own.

That backend has the visitor's connections, the visitor's part of the snapshot, and a client of the registry with the
visitor's login. So the brokers and the registry decide what a page may show and change, and pages need no checks.

Invariant: no request of a visitor is sent to a broker with the console's own login.
"""

from collections import OrderedDict
from collections.abc import Collection
from functools import partial
from urllib.parse import quote

from odradek.core.security.acl import Operation
from odradek.io.base.runtime import monotonic
from odradek.io.client import Client
from odradek.io.client.errors import ClientError
from odradek.io.web.console.views import Views, describable_topics
from odradek.io.web.console.visit import Backend
from odradek.io.web.console.visitor_pool import VisitorPool
from odradek.io.web.console.watch import Watch
from odradek.io.web.guard import Gate
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.decoding import KEPT_STEPS_MAX, Decoder
from odradek.io.web.registry.errors import Code, RegistryError
from odradek.io.web.registry.rules.permissions import governing_topic
from odradek.io.web.visitors import ASK_S, CLUSTER, FRESH_S, OUTAGE_S, TRUST_S, Visitor, Visitors

DECODERS_MAX = 100


class ClusterLogins:
    """The visitors of one cluster. Only the server's event loop uses this object. `own` is a client of the console,
    and `name` the console's name for the cluster."""

    def __init__(self, own: Client, name: str, watch: Watch) -> None:
        self._visitors = Visitors(own, "odradek-console")
        # A browser keeps one login for each realm, and each cluster has its own users.
        self.gate = Gate(f"odradek {quote(name)}", self._visitors.admit)
        self._views = Views(watch)
        self._pool = VisitorPool(own)
        self._decoders = _Decoders()

    def close(self) -> None:
        self._visitors.close()
        self._pool.close()

    async def admit(self, authorization: str, needed: Collection[Operation], *, changes: bool) -> Visitor:
        """Return the visitor with this Authorization header, for a page that needs these operations on the cluster.
        Before a change or a refusal, the cluster is asked again. Raises `guard.Rejected`."""
        visitor = await self._visitors.admit(authorization)
        if changes or not all(map(visitor.may, needed)):
            await self._visitors.learn(visitor, [CLUSTER], monotonic() - FRESH_S, outage_s=0 if changes else OUTAGE_S)
        return visitor

    def backend_of(self, visitor: Visitor, shared: Backend) -> Backend:
        decoder = shared.decoder
        if shared.registry is not None:
            decoder = self._decoders.of(visitor, shared.registry)
            decoder.files = shared.options.schema_files
        # The fields are listed, so that a new one does not reach the visitors unnoticed.
        return Backend(
            options=shared.options,
            address=shared.address,
            watch=self._views.of(visitor),
            health=shared.health if visitor.may(Operation.DESCRIBE) else None,
            borrow=partial(self._pool.borrowed, visitor),
            registry=None if shared.registry is None or decoder is None else decoder.client,
            decoder=decoder,
            replayed=shared.replayed,
            sent_forms=shared.sent_forms,
            others=shared.others,
            connection_options=shared.connection_options,
            kafka_connect=shared.kafka_connect if visitor.may(Operation.DESCRIBE_CONFIGS) else None,
            lends_registry_login=shared.lends_registry_login,
            may=visitor.may,
        )


class _Decoders:
    """The decoders of the latest visitors, each with its client of the registry.

    A cached schema outlives the permission to read it, so a decoder is used for `TRUST_S` at most. Whenever a page
    begins, the other decoders together keep no more schemas than a single one may.
    """

    def __init__(self) -> None:
        self._decoders: OrderedDict[Visitor, tuple[Decoder, float]] = OrderedDict()
        """Each with the monotonic time at which it expires. The one that was used last is at the end."""

    def of(self, visitor: Visitor, registry: RegistryClient) -> Decoder:
        decoder, ends_at = self._decoders.pop(visitor, (None, 0.0))
        if decoder is None or monotonic() >= ends_at:
            decoder = _decoder(visitor, registry)
            ends_at = monotonic() + TRUST_S
        kept_steps = sum(other.kept_steps for other, _ in self._decoders.values())
        while self._decoders and (len(self._decoders) >= DECODERS_MAX or kept_steps > KEPT_STEPS_MAX):
            _, (oldest, _) = self._decoders.popitem(last=False)
            kept_steps -= oldest.kept_steps
        self._decoders[visitor] = decoder, ends_at
        return decoder


def _decoder(visitor: Visitor, registry: RegistryClient) -> Decoder:
    if registry.endpoint.is_anonymous:
        return Decoder(registry.with_authorization(visitor.authorization))
    # The registry sees only the console, so a team could write a record with any schema id to learn that schema.
    return Decoder(registry, partial(_may_read_any, visitor))


def _may_read_any(visitor: Visitor, subjects: list[str]) -> bool:
    """Whether a registry that checked the visitor would allow one of these subjects. Raises `RegistryError`."""
    is_shared_by_topic = dict(map(governing_topic, subjects))
    if visitor.may(Operation.DESCRIBE_CONFIGS) or any(is_shared_by_topic.values()):
        return True
    try:
        with visitor.client(ASK_S) as client:
            return bool(describable_topics(client, is_shared_by_topic))
    except ClientError as error:
        raise RegistryError(Code.UNAVAILABLE, f"your permissions cannot be checked: {error}") from None
