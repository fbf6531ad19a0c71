"""These walkthroughs check the requests with which a mirror copies records (`docs/operating/moving-from-kafka.md`)."""

from collections import Counter
from collections.abc import Callable
from copy import deepcopy
from functools import partial
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.client.interface import ScriptRequest
from odradek.core.features.mirroring.client.machine import Mirror
from odradek.core.features.mirroring.client.promotion import Promotion, PromotionPlan
from odradek.core.features.mirroring.client.state import NameFilter
from odradek.core.records.build import build
from odradek.sim.walkthroughs.mirror.batches import with_header
from odradek.sim.walkthroughs.mirror.migration import INTERVAL_MS, ORDERS, ROUND_MS, TOPIC, Migration
from odradek.sim.walkthroughs.mirror.proxy import Proxy, with_batches, with_fields
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.script_watch import damaged_disk

IDLE_MS: Final = 6000
IDLE_REQUESTS: Final = {
    "source fetch Fetch": 12,
    "target append AppendMirrors": 3,
    "source topics Metadata": 6,
    "target topics Metadata": 6,
    "target topics DescribeMirrors": 6,
    "source topics DescribeConfigs": 1,
    "target topics DescribeConfigs": 1,
    "source groups ListGroups": 6,
    "target groups ListGroups": 6,
    "source groups OffsetFetch": 6,
    "target groups OffsetFetch": 6,
}
"""The most requests of each kind that a mirror without work sends in `IDLE_MS`."""
BUFFER_BYTES: Final = 4000


def _fetches(proxy: Proxy) -> list[Any]:
    return [request.body for request in proxy.requests if request.lane == "fetch"]


def _between(before: bytes, after: bytes, batches: bytes) -> bytes:
    return before + batches + after


def _disturb_fetch(proxy: Proxy, change: Callable[[Any], Any]) -> None:
    """Change the response to the next fetch that returns records."""

    def rewrite(request: ScriptRequest, response: Any) -> Any:
        if request.lane != "fetch" or not any(
            entry.records for topic in response.responses for entry in topic.partitions
        ):
            return response
        proxy.rewrite = None
        return change(response)

    proxy.rewrite = rewrite


def _check_backlog(migration: Migration, mirror: Mirror) -> None:
    """While the target stalls, the mirror fills its buffer and no more. Then it catches up without pauses."""
    sandbox = migration.sandbox
    migration.target.cluster.hosts["new1"].pause(1500)
    resumes_ms = sandbox.now_ms + 1500
    copied = mirror.copied_offsets
    for number in range(24):
        migration.source.produce(ORDERS, 1, 200 if number < 8 else 1500)
        sandbox.sleep(30)
    sandbox.require(
        BUFFER_BYTES // 2 <= mirror.held_bytes <= BUFFER_BYTES, f"the mirror holds {mirror.held_bytes} bytes"
    )
    sandbox.sleep(resumes_ms + 250 - sandbox.now_ms)
    sandbox.expect("the offsets copied 250 ms after the stall", mirror.copied_offsets - copied, 24)


def mirror_sends_only_what_is_needed(sandbox: Sandbox) -> None:
    """A mirror begins at once, keeps to its buffer, sends each batch once, and costs little when idle. Responses as
    Kafka sends them (cut batches, earlier batches, lost sessions, throttling) do not interrupt a copy."""
    proxy = Proxy()
    migration = Migration(sandbox, target={"nodes": 1}, lane_type=proxy.connect)
    source = migration.source
    mirror = migration.start_mirror(buffer_bytes=BUFFER_BYTES)
    sandbox.sleep(INTERVAL_MS - 200)
    source.create_topic("other")
    source.create_topic(TOPIC, 2, {"delete.retention.ms": 0})
    source.produce(ORDERS, 3)
    sandbox.sleep(500)
    sandbox.expect("the offsets copied 300 ms after the mirror's round", mirror.copied_offsets, 3)
    source.commit("billing", ORDERS, 1)
    sandbox.eventually("the copied offset", lambda: migration.target.committed("billing", ORDERS), 1)
    proxy.requests.clear()
    _check_backlog(migration, mirror)

    earlier = bytes(build(source.new_records(1)))
    later = with_header(earlier, base_offset=1000)
    additions = [
        (earlier, b""),
        *((b"", tail) for tail in (later[:16], later[:60], later[:-1], earlier, with_header(later, magic=1))),
    ]
    changes = [partial(with_batches, change=partial(_between, before, after)) for before, after in additions]
    changes += [
        partial(with_fields, responses=(), error_code=ErrorCode.INVALID_FETCH_SESSION_EPOCH),
        partial(with_fields, responses=(), throttle_time_ms=5),
        partial(with_fields, throttle_time_ms=5),
        partial(with_fields, session_id=0),
    ]
    for change in sandbox.rng.sample(changes, len(changes)):
        _disturb_fetch(proxy, change)
        (record,) = source.produce(ORDERS)
        sandbox.sleep(150)
        sandbox.expect("the offsets copied 150 ms after an unusual response", mirror.copied_offsets, record.offset + 1)
    sandbox.expect("the fetches that begin a session", sum(fetch.session_epoch == 0 for fetch in _fetches(proxy)), 3)
    sandbox.expect("the requests to find a position again", [kind for kind in proxy.counts() if "join" in kind], [])
    sandbox.expect("the counted bytes", mirror.copied_bytes, len(source.fetch(ORDERS, 0).records))
    migration.await_copy()

    migration.run(Promotion(PromotionPlan(NameFilter(["other"]), force=True)))
    sandbox.sleep(ROUND_MS + 500)
    forgotten = [topic.topic for fetch in _fetches(proxy) for topic in fetch.forgotten_topics_data]
    sandbox.expect("the topics that have left the fetch session", forgotten, ["other"])
    proxy.requests.clear()
    sandbox.sleep(IDLE_MS - 1)
    sandbox.expect("the needless requests of an idle mirror", proxy.counts() - Counter(IDLE_REQUESTS), Counter())
    sandbox.expect("the partitions in idle fetches", [topic for fetch in _fetches(proxy) for topic in fetch.topics], [])
    promised = [
        ("the source has no topic to copy yet", True),
        ("topic orders was created", False),
        ("topic other was created", False),
        ("topic other was promoted", False),
    ]
    sandbox.expect("the log of the mirror", sorted(mirror.notices), promised)


def mirror_notices_a_rollback(sandbox: Sandbox) -> None:
    """A source with one replica returns from a backup in the same leader epoch, and grows past the copy. The mirror
    stops, and appends none of the new records."""
    proxy = Proxy()
    migration = Migration(sandbox, target={"nodes": 1}, lane_type=proxy.connect)
    source, target = migration.source, migration.target
    source.create_topic(TOPIC)
    source.produce(ORDERS, 4)
    host = source.cluster.hosts["old1"]
    source.cluster.stop()
    backup = deepcopy(host.disk.files)
    source.cluster.start()
    source.produce(ORDERS, 3)
    migration.start_mirror()
    migration.await_copy()
    copied = target.read(ORDERS)

    # The mirror is slow, so it has no request in flight, and only its lost fetch session shows the restart.
    proxy.delay_ms = 2000
    sandbox.sleep(1000)
    host.kill()
    damaged_disk(host).files = backup
    source.cluster.start()
    for _ in range(2):
        source.produce(ORDERS, 3)
    proxy.delay_ms = 0
    migration.await_problem("another record at offset 6")
    sandbox.expect("the records of the stopped copy", target.read(ORDERS), copied)
