"""This module has the bucket of a walkthrough, and the cluster that checks every request of its nodes to that bucket.

Invariant (BucketAccounted): a node's metrics count exactly its requests to the bucket and the files of its cache. A
put that has failed is repeated only after a pause. A node logs an alarm about the bucket only if a request of some
node has failed, or the walkthrough has changed an object.
"""

from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

import attrs

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.effects import DeleteObject, GetObject, ListObjects, ObjectEffect, PutObject
from odradek.core.events import UNAVAILABLE, ObjectDone, ObjectFailed
from odradek.core.features.tiering.key import TIERING
from odradek.core.features.tiering.layout import formats, names
from odradek.core.log.partition.tier import CACHE, Tier
from odradek.core.types import MS, Instant
from odradek.sim.walkthroughs.cluster import SandboxCluster, Settings
from odradek.sim.walkthroughs.metrics import label_text
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.world import Violation, World
from odradek.sim.world.bucket import SimulatedBucket
from odradek.sim.world.disk_timing import TimedDisk
from odradek.sim.world.host import Host

RULE: Final = "BucketAccounted"
OPERATIONS: Final[dict[type, str]] = {PutObject: "put", GetObject: "get", DeleteObject: "delete", ListObjects: "list"}
DONE: Final = "done"
PUT_PAUSE_MS_MIN: Final = 200
LOST_LINE: Final = "records of a tiered partition cannot be read"
FOUND_LINE: Final = "no records of a tiered partition are missing"
ALARMS: Final = (
    "the bucket fails",
    "the bucket works",
    "an upload arrived damaged",
    "an object of the bucket",
    "uploaded producers are lost",
    "a lost or damaged object",
    LOST_LINE,
    FOUND_LINE,
)
"""The beginnings of the log lines that a node with a working bucket has no reason for."""


@attrs.define
class BucketRequest:
    """A request that a node has sent to the bucket."""

    node: str
    effect: Any
    sent_ms: int
    ended_ms: int = 0
    result: str = ""
    """`DONE`, or why the request has failed; empty while it is in flight."""

    @property
    def operation(self) -> str:
        return OPERATIONS[type(self.effect)]

    @property
    def name(self) -> str:
        """The name of the object, or of the folder that is listed."""
        return str(self.effect[0])


class ScriptedBucket(SimulatedBucket):
    """A bucket in which the walkthrough can also fail or delay chosen requests."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self.requests: list[BucketRequest] = []
        self.failure_of: Callable[[BucketRequest], str] | None = None
        """A function that returns why a request fails, or nothing if the bucket serves it."""
        self.held: list[Callable[[], None]] = []
        """For each request that `hold` keeps back, the function that lets it go on."""
        self._holds = ("", "")
        self.bytes_per_second = 0
        """The bandwidth with which each node gets objects; 0 if it has no limit. The gets of a node wait for each
        other, and that wait causes no timeout."""
        self._line_free_at: dict[str, Instant] = {}

    def hold(self, operation: str, suffix: str) -> None:
        """Until `release`, keep back one operation on the names with this suffix."""
        self._holds = (operation, suffix)

    def release(self) -> None:
        self._holds = ("", "")
        while self.held:
            self.held.pop(0)()

    def fail(self, operation: str, suffix: str = "", why: str = UNAVAILABLE, node: str = "") -> None:
        """Until `heal`, fail one operation on the names with this suffix: for one node, or by default for all."""

        def failure_of(request: BucketRequest) -> str:
            matches = request.operation == operation and request.name.endswith(suffix) and node in ("", request.node)
            return why if matches else ""

        self.failure_of = failure_of

    def fail_first(self, count: int) -> None:
        """Until `heal`, fail the first requests of each operation on each kind of object."""
        attempts: Counter[tuple[str, str]] = Counter()

        def failure_of(request: BucketRequest) -> str:
            kind = (request.operation, request.name.rpartition(".")[2])
            attempts[kind] += 1
            return UNAVAILABLE if attempts[kind] <= count else ""

        self.failure_of = failure_of

    def heal(self) -> None:
        super().heal()
        self.failure_of = None

    def submit(self, effect: ObjectEffect, disk: TimedDisk, timeout_ms: int) -> None:
        request = BucketRequest(disk.name, effect, 0)
        operation, suffix = self._holds
        if request.operation == operation and request.name.endswith(suffix):
            self.held.append(partial(self.submit, effect, disk, timeout_ms))
            return
        why = self.failure_of(request) if self.failure_of else ""
        if not why:
            self._submit_over_line(effect, disk, timeout_ms)
            return
        life = disk.life
        failure = ObjectFailed(effect.then, why)
        self.world.after(20 * MS, disk.name, lambda: disk.deliver(failure) if disk.life == life else None)

    def _submit_over_line(self, effect: ObjectEffect, disk: TimedDisk, timeout_ms: int) -> None:
        submit = partial(super().submit, effect, disk, timeout_ms)
        if not self.bytes_per_second or not isinstance(effect, GetObject):
            submit()
            return
        now, life = self.world.now, disk.life
        begins_at = max(now, self._line_free_at.get(disk.name, 0))
        ends_at = self._line_free_at[disk.name] = begins_at + effect.size * 1000 * MS // self.bytes_per_second
        self.world.after(ends_at - now, disk.name, lambda: submit() if disk.life == life else None)

    def sent(self, operation: str, suffix: str = "", since_ms: int = 0) -> list[BucketRequest]:
        """Return the requests of one operation for the names with this suffix."""
        recent = (request for request in self.requests if request.sent_ms >= since_ms)
        return [request for request in recent if request.operation == operation and request.name.endswith(suffix)]


def most_at_once(requests: list[BucketRequest]) -> int:
    """Return the greatest number of these requests that were in flight together."""
    return max(sum(other.sent_ms <= request.sent_ms < other.ended_ms for other in requests) for request in requests)


def needed_objects(objects: Mapping[str, bytes], tier: Tier) -> dict[str, range]:
    """Return the objects that the manifest of a tier leads to, each with the offsets that cannot be read without it."""
    if not tier.manifest:
        return {}
    folder = tier.manifest.rpartition("/")[0] + "/"
    needed = {tier.manifest: range(tier.start, tier.end)}
    entries = list(formats.decode_manifest(objects[tier.manifest]))
    while entries:
        entry = entries.pop()
        if entry.next <= tier.start:
            continue
        needed[entry.name(folder)] = range(entry.base, entry.next)
        if entry.level:
            entries += formats.decode_manifest(objects[entry.name(folder)])
            continue
        index = formats.decode_index(objects[entry.name(folder)])
        if index.producers:
            needed[entry.name(folder, names.PRODUCERS)] = range(0)
        for chunk in index.chunks:
            part = entry.name(folder, names.part_kind(chunk.part))
            needed[part] = range(needed[part].start if part in needed else chunk.base, chunk.next)
    return needed


def cache_files(host: Host) -> dict[str, int]:
    """Return the size of each file in a node's cache of downloaded records."""
    return {name: size for name, size in host.disk.listing() if name.startswith(CACHE)}


class TieredCluster(SandboxCluster):
    """A cluster that records the requests of its nodes in `ScriptedBucket.requests`, and checks `BucketAccounted`."""

    def __init__(
        self, sandbox: Sandbox, settings: Settings, nodes: int, limits: dict[str, int], bucket: ScriptedBucket
    ) -> None:
        self._bucket = bucket
        self._of_process: dict[str, dict[object, BucketRequest]] = {}
        """For each node, the requests of its current process by their tokens."""
        self._last_puts: dict[tuple[str, str], BucketRequest] = {}
        self._stored: dict[str, bytes] = {}
        """The bytes with which each object was put."""
        self._has_cause_for_alarm = False
        bucket.on_change.append(self._object_changed)
        sandbox.at_end.append(self._check_metrics)
        super().__init__(sandbox, settings, nodes=nodes, limits=limits, bucket=bucket)

    def _obstacle(self) -> str:
        services = filter(None, (TIERING.if_loaded(node.broker) for node in self.running.values()))
        is_working = self._bucket.failure_of is None and not self._bucket.until and not self._bucket.held
        if is_working and not all(tiering.reconciler.has_inventory for tiering in services):
            return "a broker still lists the bucket"
        return super()._obstacle()

    def _object_changed(self, effect: PutObject | DeleteObject) -> None:
        if isinstance(effect, PutObject):
            self._stored[effect.name] = self._bucket.objects[effect.name]

    def began(self, host: Host) -> None:
        super().began(host)
        self._of_process[host.name] = {}

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        super().stepped(host, event, effects)
        if isinstance(event, ObjectDone | ObjectFailed):
            self._ended(self._of_process[host.name][event.then], event)
        for effect in effects:
            if type(effect) in OPERATIONS:
                self._sent(BucketRequest(host.name, effect, self.sandbox.now_ms))
            elif type(effect) is ef.Note and effect.text.startswith(ALARMS) and not self._has_cause_for_alarm:
                raise Violation(RULE, f"{host.name} logs {effect.text!r}, although the bucket has always worked")

    def _sent(self, request: BucketRequest) -> None:
        self._bucket.requests.append(request)
        self._of_process[request.node][request.effect.then] = request
        if request.operation != "put":
            return
        last = self._last_puts.get((request.node, request.name))
        if last is not None and last.result == DONE:
            return  # This is the repair of a lost object, which has no pause of its own.
        if last is not None and request.sent_ms - last.ended_ms < PUT_PAUSE_MS_MIN:
            raise Violation(RULE, f"{request.node} puts {request.name} again without a pause")
        self._last_puts[request.node, request.name] = request

    def _ended(self, request: BucketRequest, event: ObjectDone | ObjectFailed) -> None:
        request.ended_ms = self.sandbox.now_ms
        request.result = DONE if isinstance(event, ObjectDone) else event.why
        if isinstance(event, ObjectFailed):
            self._has_cause_for_alarm = True
        elif request.operation == "get":
            stored = self._stored.get(request.name, b"")[request.effect.at :][: request.effect.size]
            self._has_cause_for_alarm |= stored != event.value

    def _check_metrics(self) -> None:
        for node in self.running:
            metrics = self.metrics(node)
            ended = [request for request in self._of_process[node].values() if request.result]
            counts = Counter(label_text(operation=request.operation, result=request.result) for request in ended)
            actual = (metrics.series("odradek_bucket_requests_total"), metrics.value("odradek_bucket_cache_bytes"))
            true = (dict(counts), sum(cache_files(self.hosts[node]).values()))
            if actual != true:
                raise Violation(RULE, f"{node} reports the requests and cached bytes {actual}, but they are {true}")
