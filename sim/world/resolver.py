"""The simulated look-up of host names, for one process of a node.

In the simulator an address equals its name (`names.py`). A look-up takes no time, unless the machine has the fault
`RESOLVER`. What the process does about that is decided by the table of the real driver,
`core/cluster/host_names.py`.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from odradek.core.cluster.host_names import HostNames
from odradek.core.effects import Dial
from odradek.core.limits import Limits
from odradek.core.types import MS, Instant
from odradek.sim.world.disturbances import RESOLVER
from odradek.sim.world.net import Net

UNRESOLVED: Final = "unresolved"
"""The disturbance of a link whose source waits for the first address of its target, and so cannot connect."""


class Resolver:
    """The resolver of a process on the host `name`. It passes each `Dial` on to `resolved` (see `HostNames`)."""

    def __init__(
        self, net: Net, name: str, limits: Limits, resolved: Callable[[Dial, Sequence[str], bool, Instant], None]
    ) -> None:
        self._net = net
        self._world = net.world
        self._name = name
        self._begun: list[str] = []
        """The name whose look-up the current call of `resolve` has begun, if it has begun one."""
        self._found: set[str] = set()
        """The names for which the world has given this process an address."""
        self._names: HostNames[str] = HostNames(limits, self._begun.append, resolved, self._count_log_line)

    def resolve(self, dial: Dial) -> None:
        """Find the address for an attempt to connect."""
        self._names.resolve(dial, self._world.now)
        if self._begun:
            self._look_up(self._begun.pop())
        self._set_timer()

    def _look_up(self, host: str) -> None:
        world = self._world
        fault = self._net.resolver_faults.get(self._name)
        if fault is None or fault.until <= world.now:
            self._end_look_up(host, fails=False)
            return
        world.took_effect(RESOLVER)
        ends_at = min(fault.until, world.now + fault.delay_ms * MS)
        if host not in self._found:
            path = (self._name, self._net.names.owner_of(host))
            world.disturbances.record_link(path, UNRESOLVED, fault.until if fault.fails else ends_at)
        world.at(ends_at, self._name, partial(self._end_look_up, host, fault.fails))

    def _end_look_up(self, host: str, fails: bool) -> None:
        if fails or not self._net.names.resolves(host, self._name):
            self._names.look_up_ended(host, (), "the resolver fails", self._world.now)
        else:
            self._found.add(host)
            self._names.look_up_ended(host, (host,), "", self._world.now)

    def _set_timer(self) -> None:
        if (deadline := self._names.deadline) is not None:
            self._world.at(deadline, self._name, self._expire)

    def _expire(self) -> None:
        self._names.expire(self._world.now)
        self._set_timer()

    def _count_log_line(self, text: str, **fields: Any) -> None:
        self._world.count(text)
