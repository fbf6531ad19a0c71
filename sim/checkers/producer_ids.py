"""This checker verifies that a cluster gives no producer id to two producers. A log would take the batches of one for
retries of the other, and acknowledge them without storing them.

It reads the responses to InitProducerId, and those to EndTxn, which have a new id once the epochs of the old one are
used up. No fault is an excuse: even a cluster that has lost metadata goes on with other ids, because each controller
skips a random number of them.

Invariant (ProducerIdGivenOnce): each id goes to one request without a transactional id, or else to one transactional
id. Only one new instance of that producer gets its first epoch.
"""

from collections.abc import Callable, Container
from functools import partial
from typing import Final, NamedTuple

from odradek.core.types import NO_PRODUCER
from odradek.core.wire.producers import InitProducerIdRequest, InitProducerIdResponse
from odradek.core.wire.transactions import EndTxnRequest, EndTxnResponse
from odradek.sim.world import Violation, World

RULE: Final = "ProducerIdGivenOnce"
JUDGED: Final = "producer ids judged"


class Grant(NamedTuple):
    """The first response that had a producer id."""

    transactional_id: str | None
    description: str


class GivenProducerIds:
    """This class remembers the producer ids that the hosts with the names in `nodes` have given to clients."""

    def __init__(self, world: World, nodes: Container[str]) -> None:
        self._world = world
        self._nodes = nodes
        self._grants: dict[int, Grant] = {}
        self._begun: set[int] = set()
        """The ids whose first epoch went to a producer that had no id. Only a retry may see an epoch twice."""

    def sent(self, client: object, node: str, request: object) -> Callable[..., bool] | None:
        """Return the judge of the response to a request, if it can have a producer id (see `ResponseCheck`)."""
        if isinstance(request, InitProducerIdRequest | EndTxnRequest) and node in self._nodes:
            return partial(self._judge, node, request)
        return None

    def _judge(
        self,
        node: str,
        request: InitProducerIdRequest | EndTxnRequest,
        response: InitProducerIdResponse | EndTxnResponse,
    ) -> bool:
        producer_id, transactional_id = response.producer_id, request.transactional_id
        if response.error_code or producer_id == NO_PRODUCER:
            return True
        receiver = "an idempotent producer" if transactional_id is None else f"the transactional id {transactional_id}"
        grant = Grant(transactional_id, f"{node} to {receiver} at {self._world.clock}")
        first = self._grants.setdefault(producer_id, grant)
        begins = request.producer_id == NO_PRODUCER and response.producer_epoch == 0
        if first is grant:
            self._world.count(JUDGED)
        elif (
            transactional_id is None
            or transactional_id != first.transactional_id
            or (begins and producer_id in self._begun)
        ):
            raise Violation(RULE, f"id {producer_id} is given by {grant.description}, and was by {first.description}")
        if begins:
            self._begun.add(producer_id)
        return True
