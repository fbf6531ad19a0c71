"""The workload `rest` looks for leaks and busy loops. After the final read, one client repeats the same requests, and
then the cluster is left idle.

A node may keep nothing of a finished request, and may do little without requests.

Invariant: within the fault budget no table of a node gains an entry for each round of requests (`BuffersShrink`), and
an idle node sends and writes little (`LoopsProgress`).
"""

from collections import Counter
from random import Random
from typing import Final

import attrs

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.wire.metadata import MetadataRequest
from odradek.sim.checkers.growth import growing, sizes
from odradek.sim.checkers.pending_work import pauses_until_work_ends
from odradek.sim.clients import messages
from odradek.sim.clients.client import Client, Connect, Program, Sleep
from odradek.sim.plans.plan import Plan
from odradek.sim.simulation import Simulation
from odradek.sim.world import Violation
from odradek.sim.world.host import Host

GROUP: Final = "resting"
PERIODS: Final = 3
PERIODS_MAX: Final = 7
"""The number of samples over which a node's in-memory table must keep growing to count as a leak. One is taken after
every `ROUNDS` rounds of requests. A work queue, such as that of the log scrubber, may be longer by chance in a few
samples, but a leak continues."""
ROUNDS: Final = 8
SETTLE_MS: Final = 3_000
REST_MS: Final = 5_000
SHORT_SHARE: Final = 0.4
"""The share of these two times, and of the limits below, in a plan with a short ending."""
JUDGED: Final = "nodes judged at rest"

SENDS_PER_PEER_MAX: Final = 400
"""The most frames that an idle node may send for each peer. Two idle nodes fetch from each other every 50 ms at most,
and this allows twice as many frames."""

STEPS_MAX: Final = 10_000
"""The most steps that one idle node may take. Most of them are reads of the scrub."""


def extend(plan: Plan, rng: Random) -> Plan:
    """Give the plan a short ending, because idle time is most of the cost of the phase after the faults."""
    return attrs.evolve(plan, short_ending=True)


def fits(plan: Plan) -> bool:
    """Return whether the plan has only faults that a correct broker survives without loss. After other faults, nodes
    may retry for ever, and so never become idle."""
    return not plan.beyond


def attach(run: Simulation) -> None:
    """Schedule the programs at the end of the run. They share one address, because nodes keep caches by address."""
    rest = Rest(run)
    run.last_programs += [(GROUP, program) for program in (*[rest.rounds] * PERIODS_MAX, rest.rest)]


class Rest:
    """This class has the programs of the workload. It is also the `Watcher` that counts steps and frames while the
    cluster is idle."""

    def __init__(self, run: Simulation) -> None:
        self.run = run
        self.samples: dict[str, list[Counter[str]]] = {}
        self.share = SHORT_SHARE if run.plan.short_ending else 1.0
        self.periods = 0
        self.steps: Counter[str] = Counter()
        self.sends: Counter[str] = Counter()

    def rounds(self, client: Client) -> Program:
        """Run `ROUNDS` rounds of requests, and then sample the sizes of the nodes' in-memory tables to detect leaks.
        Each round commits and fetches an offset, requests the metadata, and opens a new connection."""
        if self.periods >= PERIODS and not any(growing(samples, ROUNDS) for samples in self.samples.values()):
            return
        self.periods += 1
        partition = (self.run.plan.topics[0].name, 0)
        for _ in range(ROUNDS):
            node = yield from client.coordinator(GROUP)
            yield from client.request(
                messages.commit(messages.Membership(GROUP, "", -1, None), {partition: 0}), at=node
            )
            yield from client.request(messages.fetch_offsets(GROUP, [partition]), version=9, at=node)
            node = yield from client.leader(partition)
            yield from client.request(MetadataRequest(topics=None), at=node)
            yield Connect(node)
        for name, host in self.run.hosts.items():
            if host.node is not None:
                self.samples.setdefault(name, []).append(sizes(host.node))
        for name, samples in self.samples.items():
            for table in growing(samples, ROUNDS) if len(samples) == PERIODS_MAX else ():
                counts = [sample[table] for sample in samples]
                raise Violation("BuffersShrink", f"{table} of {name} has {counts} entries, {ROUNDS} rounds apart")

    def rest(self, client: Client) -> Program:
        """Leave the cluster idle, and count what the nodes do without clients."""
        yield Sleep(int(SETTLE_MS * self.share))
        yield from map(Sleep, pauses_until_work_ends(self.run.hosts.values()))
        self.run.watch.others.append(self)
        yield Sleep(int(REST_MS * self.share))
        self.run.watch.others.remove(self)  # Further readers may follow.
        client.world.count(JUDGED, len(self.samples))

    def began(self, host: Host) -> None: ...

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        name = host.name
        self.steps[name] += 1
        self.sends[name] += sum(type(effect) is ef.Send for effect in effects)
        sends_max = SENDS_PER_PEER_MAX * len(self.run.hosts)
        if self.steps[name] > STEPS_MAX * self.share or self.sends[name] > sends_max * self.share:
            what = f"{name} took {self.steps[name]} steps and sent {self.sends[name]} frames without any client"
            raise Violation("LoopsProgress", what)
