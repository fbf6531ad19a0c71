"""This module draws the faults of one run of a scenario from its seed.

Invariant: the faults of a seed depend only on the seed, the chosen kinds and the length of the fault period.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

from odradek.sim.world.randomness import between, chosen, stream


class Kind(NamedTuple):
    """A kind of fault has a frequency, a duration and a description."""

    often: int
    """The maximum number of such faults in 15 seconds."""
    ms: tuple[int, int]
    """The shortest and the longest duration."""
    text: str


OF_SERVICES: Final = {
    "kill": Kind(3, (100, 3000), "was killed"),
    "stop": Kind(2, (100, 3000), "was told to stop"),
    "pause": Kind(2, (1000, 16_000), "was paused for {s} s"),
    "cut": Kind(1, (1000, 14_000), "was cut off from {node} for {s} s"),
}
OUTAGE: Final = "node-outage"
"""A node is killed, and stays down beyond the timeouts of clients and groups."""
OUTAGE_SHARE: Final = 0.2
"""The share of the seeds that have an outage among other faults. It is small because such a run is much longer."""
OF_NODES: Final = {
    "node-kill": Kind(2, (500, 4000), "was killed for {s} s"),
    "node-stop": Kind(1, (500, 2000), "was restarted in order"),
    "node-pause": Kind(1, (500, 6000), "was paused for {s} s"),
    "node-alone": Kind(1, (1000, 10_000), "was cut off from the other nodes for {s} s"),
    "node-reset": Kind(2, (0, 0), "lost its connections"),
    "node-slow": Kind(1, (500, 5000), "had a slow disk for {s} s"),
    "node-power": Kind(1, (500, 4000), "lost power for {s} s"),
    OUTAGE: Kind(1, (30_000, 70_000), "was down for {s} s"),
}
OF_DATABASES: Final = {
    "db-restart": Kind(1, (500, 4000), "crashed, and was down for {s} s"),
    "db-cut": Kind(1, (1000, 10_000), "was cut off from {node} for {s} s"),
    "db-lost-reply": Kind(3, (3000, 3000), "lost its connection to {node} after a commit, before the reply"),
}
"""The kinds of faults that strike a database server, so only in a scenario that has one. `db-lost-reply` drops the
reply to the next commit that comes within the fault's duration."""
KINDS: Final = OF_SERVICES | OF_NODES | OF_DATABASES
SETS: Final = {
    "all": tuple(KINDS),
    "services": tuple(OF_SERVICES),
    "nodes": tuple(OF_NODES),
    "databases": tuple(OF_DATABASES),
    "none": (),
}

TRIGGERS: Final = ("", "delivery", "commit", "ack")
"""The kinds of events for which a fault of a service may wait, because a failure just after them is the most dangerous.
With "" the fault does not wait."""


class Fault(NamedTuple):
    """A fault is one planned failure of a service or a node."""

    at_ms: int
    kind: str
    target: int
    """The index of the affected service, modulo the number of services."""
    other: int
    """The index of the affected node, modulo the number of nodes."""
    ms: int
    trigger: str = ""
    """If set, the fault strikes `lag_ms` after the service's next event of this kind."""
    lag_ms: int = 0


def kinds_named(faults: str | Iterable[str]) -> tuple[str, ...]:
    """The kinds that these names of kinds or sets select.  Raises ValueError."""
    names = faults.replace(",", " ").split() if isinstance(faults, str) else list(faults)
    for name in names:
        if name not in KINDS and name not in SETS:
            raise ValueError(f"no fault is called {name!r}: use {', '.join((*SETS, *KINDS))}")
    return tuple(kind for kind in KINDS if any(kind in SETS.get(name, (name,)) for name in names))


def draw(seed: int, kinds: tuple[str, ...], seconds: float) -> tuple[Fault, ...]:
    """Draw the faults of a seed. Each kind is left out of some seeds, so that the others meet a quieter system,
    but no seed leaves out all."""
    faults: list[Fault] = []
    for name in kinds:
        rng, kind = stream(str(seed), "scenario", name), KINDS[name]
        left_out = 1 - OUTAGE_SHARE if name == OUTAGE else 0.6 if name in OF_NODES else 0.3
        if len(kinds) > 1 and rng.random() < left_out:
            continue
        if name == OUTAGE and any(fault.kind == "node-power" for fault in faults):
            continue  # Together they could take the only copy of a record, which is no fault of a service.
        most = 1 if name == OUTAGE else max(1, round(kind.often * seconds / 15))
        for _ in range(between(rng, 1, most)):
            at_ms, ms = between(rng, 0, int(seconds * 1000)), between(rng, *kind.ms)
            trigger = chosen(rng, TRIGGERS) if name in OF_SERVICES else ""
            faults.append(Fault(at_ms, name, rng.randrange(60), rng.randrange(60), ms, trigger, between(rng, 0, 10)))
    if kinds and not faults:
        return draw(seed, (chosen(stream(str(seed), "scenario"), kinds),), seconds)
    return tuple(sorted(faults))
