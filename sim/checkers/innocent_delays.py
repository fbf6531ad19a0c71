"""This checker times the clients of the workload `innocent`, which nothing but a fault may hold up.

`docs/reference/limits.md` says that requests which wait do not stop other clients, and that a small request beside them
waits at most `DELAY_MS`. Two rules check that. Each allows the usual delays of the network and the disks in addition.

* InnocentIsServed: an *operation*, such as a write with all its retries, ends within that time. The rule applies once
  the leader that the committed metadata names has completed an operation of this client since the last fault on any
  node, and for as long as the committed state of the partition stays the same. So recoveries and elections have their
  own rules and times. A machine that stays broken is no excuse if the partition and the quorum can do without it.
* InnocentGetsResponse: a Fetch gets some response within that time after its own wait, if the world leaves its node and
  the link to it alone. This rule also applies while other nodes are down, when many requests wait.

Invariant: only `World.disturbances`, damage and the committed metadata excuse a delay. Load never does.
"""

from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, NamedTuple

import attrs

from odradek.core.controller.state.image import PartitionImage
from odradek.core.types import MS, Instant
from odradek.sim.checkers.account.evidence import Evidence
from odradek.sim.checkers.excuses import has_damage
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.checkers.obligations.checker import MESSAGES_MAX
from odradek.sim.checkers.obligations.subject import disk_ms
from odradek.sim.world import Violation
from odradek.sim.world.disturbances import ALL_PARTS, Part
from odradek.sim.world.host import Host
from odradek.sim.world.machines import SLICE_MS
from odradek.sim.world.net import Net

DELAY_MS: Final = 2000
"""The bound of the section "Requests that wait" in `docs/reference/limits.md`."""
REQUEST_MESSAGES: Final = 4
"""The most messages of one request and its response, because the simulated network may deliver each in two parts."""
PARTS: Final = tuple(part for part in ALL_PARTS if part not in (Part.WORKER, Part.BUCKET))
"""The parts of a machine that a topic without compaction and tiering needs."""

IN_TIME: Final = "innocent operations in time"
"""The counter of the operations for which the rule would have fired, had they not ended."""
EXCUSED: Final = "innocent operations after a fault or a change of their partition"
RESPONDED: Final = "innocent fetches with a response in time"


class Success(NamedTuple):
    """An operation that the partition's leader has completed, which shows that the partition had all that it needs."""

    began: Instant
    state: PartitionImage
    """The committed state of the partition throughout that operation."""


@attrs.define(eq=False)
class Wait:
    """One operation or Fetch of a client, from its beginning."""

    client: str
    began: Instant
    allowed_ms: int
    state: PartitionImage
    """The committed state of the partition at the beginning."""
    success: Success | None = None
    """The client's latest success before the beginning."""
    has_ended: bool = False
    is_late: bool = False
    """Whether the allowed time has passed without any fault."""


class InnocentDelays:
    """The checker for the clients of one partition."""

    def __init__(
        self,
        net: Net,
        hosts: Mapping[str, Host],
        evidence: Evidence,
        partition: NamedPartition,
        needed_hosts: Callable[[PartitionImage], list[Host]],
    ) -> None:
        self._world = net.world
        self._needed_hosts = needed_hosts
        """Returns the nodes whose faults may delay a partition in this state."""
        self._net = net
        self._hosts = hosts
        self._evidence = evidence
        self._partition = partition
        self._successes: dict[str, Success] = {}
        """The latest success of each client."""
        self.judged: Counter[str] = Counter()
        """The operations that were `IN_TIME`, by client."""

    # Operations --------------------------------------------------------------------------------------------------

    def operation_began(self, client: str, own_wait_ms: int) -> Wait:
        """Begin to time an operation. `own_wait_ms` is the time for which the client asks the node to wait."""
        usual_ms = self._network_ms(MESSAGES_MAX) + sum(map(disk_ms, self._hosts.values()))
        allowed_ms = own_wait_ms + DELAY_MS + usual_ms
        wait = Wait(client, self._world.now, allowed_ms, self._state(), self._successes.get(client))
        self._world.after(wait.allowed_ms * MS, client, partial(self._on_operation_due, wait))
        return wait

    def _on_operation_due(self, wait: Wait) -> None:
        """Count an operation only now: a fault between its end and this moment would have excused a delay."""
        must_be_in_time = self._must_be_in_time(wait)
        wait.is_late = must_be_in_time and not wait.has_ended
        if must_be_in_time and wait.has_ended and self._state() == wait.state:
            self._world.count(IN_TIME)
            self.judged[wait.client] += 1
        else:
            self._world.count(EXCUSED)

    def operation_ended(self, wait: Wait, served_by: str) -> None:
        """Judge an operation. `served_by` is the node that has stored or returned a record in it, if any has.

        A late operation is judged only now, because a hand-over holds requests before its election is committed."""
        wait.has_ended = True
        state, waited_ms = self._state(), (self._world.now - wait.began) // MS
        if wait.is_late and state == wait.state:
            what = f"{wait.client} has waited for {waited_ms} ms without any fault, of {wait.allowed_ms} ms allowed"
            raise Violation("InnocentIsServed", what)
        if served_by and state == wait.state and self._hosts[served_by].plan.node_id == state.leader:
            self._successes[wait.client] = Success(wait.began, state)

    def _must_be_in_time(self, wait: Wait) -> bool:
        """Return whether nothing has happened to the cluster or the partition since the client's last success."""
        if wait.success is None or wait.success.state != wait.state:
            return False
        return self._was_left_alone(wait.client, self._needed_hosts(wait.state), wait.success.began)

    # Fetches -----------------------------------------------------------------------------------------------------

    def fetch_sent(self, client: str, node: str, own_wait_ms: int) -> Callable[[Any], bool] | None:
        """Begin to time a Fetch, and return the function that takes its response. A node that is still starting is not
        timed: that excuse ends when it is ready, for which the obligation NodeServes has a deadline."""
        host = self._hosts[node]
        if not host.ready:
            return None
        usual_ms = self._network_ms(REQUEST_MESSAGES) + disk_ms(host)
        wait = Wait(client, self._world.now, own_wait_ms + DELAY_MS + usual_ms, self._state())
        is_open = partial(self._has_connection, client, node, wait.began)
        self._world.after(wait.allowed_ms * MS, client, partial(self._on_fetch_due, wait, host, is_open))
        return partial(self._on_fetch_response, wait)

    def _on_fetch_due(self, wait: Wait, host: Host, is_open: Callable[[], bool]) -> None:
        if not is_open() or not self._was_left_alone(wait.client, [host], wait.began):
            return
        if not wait.has_ended:
            what = (
                f"{host.name} has not responded to a Fetch of {wait.client} for {wait.allowed_ms} ms, without a fault"
            )
            raise Violation("InnocentGetsResponse", what)
        self._world.count(RESPONDED)

    def _on_fetch_response(self, wait: Wait, response: Any) -> bool:
        wait.has_ended = True
        return True

    def _has_connection(self, client: str, node: str, since: Instant) -> bool:
        """Return whether both ends still have a connection that was open at that time. A node may close one, for
        example when its login expires."""
        return any(
            (conn.client, conn.server) == (client, node)
            and conn.opened_at <= since
            and all(pipe.to is not None for pipe in conn.pipes.values())
            for conn in self._net.conns.values()
        )

    # The world ---------------------------------------------------------------------------------------------------

    def _state(self) -> PartitionImage:
        topic, index = self._partition
        return self._evidence.image.topics[topic].partitions[index]

    def _was_left_alone(self, client: str, hosts: list[Host], since: Instant) -> bool:
        """Return whether no fault has struck these nodes, or the links among them and the client, since that time."""
        machines = {client, *[host.name for host in hosts]}
        last_fault_ended = self._world.disturbances.left_alone_since(machines, PARTS)
        return last_fault_ended < since and not any(map(has_damage, hosts))

    def _network_ms(self, messages: int) -> int:
        """Return the longest that so many messages take without a fault. On a link of a limited bandwidth, those of the
        client's own request also wait while every other connection sends for `SLICE_MS`."""
        net = self._net
        queueing_ms = REQUEST_MESSAGES * len(net.conns) * SLICE_MS if net.machines.bytes_per_s else 0
        return messages * (net.delay_us[1] // 1000 + 1) + queueing_ms
