"""This module builds a plan by hand, one client and one fault at a time, for a scene or a test."""

from collections.abc import Iterable
from random import Random
from typing import Any, Final

import attrs

from odradek.sim.plans.draw import draw_fixed
from odradek.sim.plans.plan import ClientPlan, FaultPlan, Options, TopicPlan, configured
from odradek.sim.world.aiming import AFTER_US
from odradek.sim.world.faults import AFTER_NOTE, BEYOND, ON_NOTER
from odradek.sim.world.randomness import stream

CRASH: Final[Options] = {"down_ms": 300, "pending": False, "lag_us": 0, "mood": 0}
TOPIC: Final = "firm"
SHORT_TIMEOUTS: Final = {
    "broker.session.timeout.ms": "1500",
    "broker.heartbeat.interval.ms": "375",
    "controller.quorum.election.timeout.ms": "500",
    "controller.quorum.fetch.timeout.ms": "1000",
    "replica.fetch.wait.max.ms": "500",
}
CLIENT_OPTIONS: Final[dict[str, Options]] = {
    "plain": {"acks": -1, "records_max": 2, "pad_max": 100, "codec": 0},
    "consumer": {"wait_ms_max": 100, "min_bytes": 1, "part_bytes": 1 << 20, "rewinds": 0},
}


class Scene:
    """This is a builder of plans. It starts with no faults and no clients, one topic, a fast network and a fast
    disk."""

    def __init__(self, seed: str, nodes: int, ms: int, partitions: int = 1, topic: Options | None = None) -> None:
        self.rng: Random = stream(seed, "scene")
        self.plan = attrs.evolve(
            configured(draw_fixed(seed, ms, within=True, nodes=nodes), SHORT_TIMEOUTS if nodes > 1 else {}, {}),
            topics=(TopicPlan(name=TOPIC, partitions=partitions, config={"durability": "sync"} | (topic or {})),),
            net={"delay_us_min": 200, "delay_us_max": 2000, "cuts": False},
            disk={"sector": 512, "append_us_max": 50, "sync_us_max": 2000},
            **dict[str, Any](off=(), clients=(), faults=(), dead=(), tied=False),
        )
        self.names = [node.name for node in self.plan.nodes]

    def change(self, **fields: Any) -> None:
        self.plan = attrs.evolve(self.plan, **fields)

    def configure(self, config: dict[str, str] | None = None, **limits: int) -> None:
        self.plan = configured(self.plan, config or {}, limits)

    def client(self, kind: str, gap_ms: int, ops: int = 0, start_ms: int = 500, **options: Any) -> None:
        """Add a client. By default it is busy for as long as the faults last."""
        plan = self.plan
        options = {"topics": [[TOPIC, plan.topics[0].partitions]], **CLIENT_OPTIONS.get(kind, {}), **options}
        name, ops = f"{kind}-{len(plan.clients)}", ops or plan.safety_ms // gap_ms
        client = ClientPlan(name=name, kind=kind, start_ms=start_ms, ops=ops, gap_ms=gap_ms, options=options)
        self.change(clients=(*plan.clients, client))

    def fault(self, at_ms: int, kind: str, on: str = "n1", **options: Any) -> None:
        fault = FaultPlan(
            at_ms=at_ms, kind=kind, on=on, options=(CRASH if kind in ("kill", "power", "remount") else {}) | options
        )
        self.change(faults=(*self.plan.faults, fault), beyond=self.plan.beyond or kind in BEYOND)

    def aimed(self, at_ms: int, note: str, after_us: int, kind: str, on: str = "", **options: Any) -> None:
        """Add a fault that waits, from `at_ms` on, until a node logs the text `note`, and strikes `after_us` later.
        Without `on`, it strikes the node that logged the text."""
        aim = {AFTER_NOTE: note, AFTER_US: after_us, ON_NOTER: not on}
        self.fault(at_ms, kind, on or "n1", **aim, **options)

    def shut_out(self, at_ms: int, on: str, ms: int) -> None:
        """Make a node lose its connections and accept none for `ms`, so that its clients turn to another node."""
        self.fault(at_ms, "refuse", on, ms=ms)
        self.fault(at_ms, "reset", on, share=100, cut=100)

    def times(self, first_ms: int, every_ms: int) -> Iterable[int]:
        """Return the times, in ms, at which the run repeats its attempt to trigger the bug: from `first_ms` on, every
        `every_ms`, for as long as faults are injected."""
        return range(first_ms, self.plan.safety_ms - every_ms + 1, every_ms)
