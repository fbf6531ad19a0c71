"""This module sets up a migration for the walkthroughs of the mirror: two clusters, and the commands between them.

The commands are the product's own state machines. What they must achieve is read from the clusters with plain requests.
"""

from collections.abc import Callable
from typing import Any, Final

from odradek.core.features.mirroring.client.comparison import Verification
from odradek.core.features.mirroring.client.interface import ScriptMachine, Side
from odradek.core.features.mirroring.client.machine import Mirror
from odradek.core.features.mirroring.client.promotion import Promotion, PromotionPlan
from odradek.core.features.mirroring.client.state import MirrorPlan, NameFilter
from odradek.core.wire import mirrors as wire
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients.mirroring import MirrorLane, MirrorProcess
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.sandbox import WAIT_MS, Sandbox

TOPIC: Final = "orders"
ORDERS: Final = (TOPIC, 0)
INTERVAL_MS: Final = 1000
"""The `--interval` of the mirror."""
ROUND_MS: Final = INTERVAL_MS + 700
"""The time within which a running mirror has completed its next round."""
SETTINGS_MS: Final = 6 * INTERVAL_MS + ROUND_MS
"""The time within which a running mirror has copied the settings again."""
REPORT_MS: Final = 3000
"""The greatest age of the last report of a running mirror."""


class Migration:
    """A source cluster and a target cluster, each with a client. `source` and `target` are options of the clusters.
    `lane_type` opens the connections of the commands."""

    def __init__(
        self,
        sandbox: Sandbox,
        source: dict[str, Any] | None = None,
        target: dict[str, Any] | None = None,
        lane_type: Callable[[MirrorProcess, str], MirrorLane] = MirrorLane,
    ) -> None:
        self.lane_type = lane_type
        self.sandbox = sandbox
        self.source = SandboxClient(SandboxCluster(sandbox, name="old", **{"nodes": 1, **(source or {})}))
        self.target = SandboxClient(SandboxCluster(sandbox, name="new", **(target or {})))
        self.processes: list[MirrorProcess] = []
        sandbox.at_end.append(self.kill_mirrors)

    def start(self, machine: ScriptMachine) -> MirrorProcess:
        """Start a process that runs the state machine of a command."""
        brokers = {Side.SOURCE: tuple(self.source.cluster.hosts), Side.TARGET: tuple(self.target.cluster.hosts)}
        name = f"command{len(self.processes)}"
        self.sandbox.world.step(name, f"starts {type(machine).__name__}")
        process = MirrorProcess(self.sandbox.world, self.sandbox.net, name, machine, brokers)
        process.lane_type = self.lane_type
        self.processes.append(process)
        return process

    def start_mirror(self, **options: Any) -> Mirror:
        """Start `odradek mirror run` with these fields of its plan."""
        mirror = Mirror(MirrorPlan(self.sandbox.rng.randbytes(16), interval_ms=INTERVAL_MS, **options))
        self.start(mirror)
        return mirror

    def kill_mirrors(self) -> None:
        """Kill all commands. A mirror must have counted exactly the memory of the batches that it holds."""
        for process in self.processes:
            if isinstance(mirror := process.machine, Mirror):
                frames = {piece.frame for copy in mirror.copies() for piece in (*copy.in_flight, *copy.waiting)}
                self.sandbox.expect(
                    "the bytes that a mirror holds", mirror.held_bytes, sum(frame.size for frame in frames)
                )
            process.kill()
        self.sandbox.sleep(50)

    def begin_anew(self) -> None:
        """Kill all commands, and delete all topics in both clusters. Neither may have internal topics yet."""
        self.kill_mirrors()
        for client in (self.source, self.target):
            for name in client.topics():
                client.delete_topic(name)

    def await_exit(self, machine: ScriptMachine) -> None:
        has_ended = self.sandbox.run_until(lambda: machine.ended, 3 * WAIT_MS)
        self.sandbox.require(has_ended, f"the process of a {type(machine).__name__} does not exit")

    def run(self, machine: ScriptMachine) -> int:
        """Run a command until it exits, and return how many milliseconds that took."""
        began_ms = self.sandbox.now_ms
        self.start(machine)
        self.await_exit(machine)
        return self.sandbox.now_ms - began_ms

    def promote(self, **options: Any) -> Promotion:
        """Run `odradek mirror promote`, which must succeed."""
        promotion = Promotion(PromotionPlan(timeout_ms=WAIT_MS, **options))
        self.run(promotion)
        self.sandbox.expect("the failure of the promotion", promotion.failure, "")
        self.sandbox.expect("the state of the topic after its promotion", self.described().state, wire.PROMOTED)
        return promotion

    def promotion_is_refused(self, reason: str, timeout_ms: int = 1500) -> None:
        """Run `odradek mirror promote`, which must give this reason and change nothing."""
        promotion = Promotion(PromotionPlan(quiet_ms=500, timeout_ms=timeout_ms))
        self.run(promotion)
        self.sandbox.require(reason in promotion.failure, f"promote fails with {promotion.failure!r}, not {reason!r}")
        self.sandbox.expect("the state of the topic after a refused promotion", self.described().state, wire.MIRRORING)

    def differences(self) -> set[tuple[str, str]]:
        """Run the comparison of `odradek mirror verify`, and return the subject and the kind of each difference."""
        verification = Verification(NameFilter(), NameFilter(), WAIT_MS)
        self.run(verification)
        self.sandbox.expect("the failure of the comparison", verification.failure, "")
        return {(difference.subject, difference.kind.name) for difference in verification.differences}

    def described(self, partition: NamedPartition = ORDERS) -> wire.DescribedMirror:
        """Return the topic of a mirrored partition, as the partition's leader describes it."""
        request = wire.DescribeMirrorsRequest(topics=partition[:1], with_partitions=True)
        topics: tuple[wire.DescribedMirror, ...] = self.target.succeed(request, partition).topics
        self.sandbox.expect("the described mirrors", [topic.name for topic in topics], [partition[0]])
        return topics[0]

    def status(self, partition: NamedPartition = ORDERS) -> wire.MirrorStatus:
        """Return what `odradek mirror status` shows for a partition."""
        return {status.partition_index: status for status in self.described(partition).partitions}[partition[1]]

    def await_problem(self, words: str) -> None:
        self.sandbox.eventually(f"the status has the problem {words!r}", lambda: words in self.status().problem)

    def await_copy(self, partition: NamedPartition = ORDERS) -> None:
        """Wait until a copy has the offsets of its source. It must have the same records, at both isolation levels."""
        sandbox, source, target = self.sandbox, self.source, self.target
        sandbox.eventually(
            f"the offsets of the copy {partition}", lambda: target.span(partition), source.span(partition)
        )
        for committed in (False, True):
            what = f"the {'committed ' if committed else ''}records of the copy {partition}"
            sandbox.expect(
                what, target.read(partition, committed=committed), source.read(partition, committed=committed)
            )

    def copy_orders(self, settings: dict[str, object] | None = None, **options: Any) -> Mirror:
        """Create `ORDERS` with ten records, start a mirror with these options, and wait until it has copied them."""
        self.source.create_topic(TOPIC, 1, settings)
        self.source.produce(ORDERS, 4)
        self.source.produce(ORDERS, 6)
        mirror = self.start_mirror(**options)
        self.await_copy()
        return mirror


def warnings_of(mirror: Mirror) -> list[str]:
    """Return the warnings in the log of a mirror."""
    return [notice.text for notice in mirror.notices if notice.warning]


def has_warned(mirror: Mirror, words: str) -> bool:
    """Return whether the log of a mirror has a warning with these words."""
    return any(words in warning for warning in warnings_of(mirror))
