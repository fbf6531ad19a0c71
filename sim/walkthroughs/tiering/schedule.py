"""These walkthroughs check when records are uploaded and deleted, and what that costs
(`docs/operating/tiered-storage.md`)."""

from collections import Counter
from collections.abc import Sequence
from typing import Final, NamedTuple

from odradek.core.events import DAMAGED, DENIED, UNAVAILABLE, SpaceMeasured
from odradek.core.features.tiering.key import TIERING
from odradek.core.features.tiering.layout import names
from odradek.core.wire.tiers import DescribeTiersRequest
from odradek.sim.walkthroughs.cluster import Settings
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.tiering.bucket import DONE, LOST_LINE, most_at_once
from odradek.sim.walkthroughs.tiering.client import BATCH_BYTES, ENABLE, OF_TOPIC, TASK_INTERVAL, TASKS_MS, TieredClient

MINUTE_MS: Final = 60_000
SEGMENT: Final = 2 * BATCH_BYTES
AGES_MINUTES: Final = (40, 30, 20, 10)
"""The ages of the segments of each topic in `CASES`. Each has two records, and the last one is active."""
LONG_LAG: Final = {"remote.copy.lag.ms": 60 * MINUTE_MS}
IDLE_MS_MAX: Final = 100
"""The longest pause between the uploads of a queue. It is far below the interval of the periodic checks."""
PAUSED: Final = {"remote.log.copy.disable": "true"}


class Case(NamedTuple):
    """The settings of a tiered topic, and the offsets at which its log comes to rest."""

    settings: Settings
    start: int
    local_start: int
    uploaded_end: int


CASES: Final = (
    Case({}, 0, 0, 6),
    Case({"retention.ms": -1}, 0, 0, 6),
    Case({"local.retention.bytes": 2 * SEGMENT}, 0, 4, 6),
    Case({"local.retention.bytes": 2 * SEGMENT + 1}, 0, 2, 6),
    Case({"local.retention.bytes": 0}, 0, 8, 8),
    Case({"local.retention.ms": 25 * MINUTE_MS}, 0, 4, 6),
    Case({"local.retention.ms": 5 * MINUTE_MS}, 0, 8, 8),
    Case({"remote.copy.lag.ms": 25 * MINUTE_MS}, 0, 0, 4),
    Case({"remote.copy.lag.ms": -1, "local.retention.ms": 35 * MINUTE_MS}, 0, 2, 2),
    Case({"remote.copy.lag.ms": -1, "retention.ms": -1}, 0, 0, 6),
    Case({"remote.copy.lag.ms": -1, "retention.ms": -1, "local.retention.bytes": 3 * SEGMENT}, 0, 2, 2),
    Case({**LONG_LAG, "remote.copy.lag.bytes": 2 * SEGMENT}, 0, 0, 4),
    Case({**LONG_LAG, "remote.copy.lag.bytes": 2 * SEGMENT + 1}, 0, 0, 2),
    Case({**LONG_LAG, "remote.copy.lag.bytes": 0}, 0, 0, 6),
    Case({**PAUSED, "retention.bytes": 2 * SEGMENT}, 4, 4, 4),
    Case({**PAUSED, "retention.bytes": 2 * SEGMENT + 1}, 2, 2, 2),
    Case({**PAUSED, "retention.ms": 25 * MINUTE_MS}, 4, 4, 4),
    Case({"cleanup.policy": "", "retention.ms": 25 * MINUTE_MS}, 0, 4, 6),
)

RETENTION_CASES: Final = (
    Case({"retention.bytes": 3 * SEGMENT}, 2, 2, 6),
    Case({"retention.bytes": SEGMENT + 1}, 4, 4, 6),
    Case({"retention.bytes": SEGMENT}, 6, 6, 6),
    Case({"retention.bytes": 0}, 8, 8, 8),
    Case({"retention.ms": 25 * MINUTE_MS, "retention.bytes": 3 * SEGMENT}, 4, 4, 6),
    Case({"retention.ms": 35 * MINUTE_MS, "retention.bytes": 2 * SEGMENT}, 4, 4, 6),
    Case({"retention.ms": -1, "retention.bytes": 2 * SEGMENT}, 4, 4, 6),
    Case({"retention.ms": 15 * MINUTE_MS}, 6, 6, 6),
    Case({"retention.ms": 0}, 8, 8, 8),
)
"""The settings that a topic gets when its closed segments have been uploaded."""


def _filled_topics(client: TieredClient, cases: Sequence[Case]) -> dict[str, Case]:
    """Create a topic that is not tiered yet for each case."""
    by_topic = {f"topic{number}": case for number, case in enumerate(cases)}
    for name in by_topic:
        client.create_topic(name, 1, {"segment.bytes": 1024})
        for minutes in sorted(AGES_MINUTES * 2, reverse=True):
            (record,) = client.new_records(1, 330)
            client.append((name, 0), [record._replace(timestamp=record.timestamp - minutes * MINUTE_MS)])
    return by_topic


def _check_at_rest(client: TieredClient, cases: dict[str, Case]) -> None:
    """Wait until each topic has the offsets of its case. They must stay, and the metrics must agree with them."""
    sandbox = client.sandbox

    def observed() -> list[Case]:
        tiers = {topic.name: topic.partitions[0] for topic in client.succeed(DescribeTiersRequest()).topics}
        return [
            Case(case.settings, tiers[name].start, client.local_starts(name)[0], tiers[name].end)
            for name, case in cases.items()
            if name in tiers
        ]

    sandbox.eventually("the offsets of the topics", observed, list(cases.values()))
    sandbox.sleep(TASKS_MS)
    sandbox.expect("the offsets of the topics a little later", observed(), list(cases.values()))
    client.check_no_leftovers()
    metrics = client.cluster.metrics()
    pending_bytes = 0
    for name, case in cases.items():
        sandbox.expect(f"the offsets with {case.settings}", client.span((name, 0)), (case.start, 8))
        sizes = [metrics.value(f"{OF_TOPIC}{kind}bytes", topic=name) for kind in ("logsize", "copylag")]
        lag_bytes = (8 - case.uploaded_end) * BATCH_BYTES
        sandbox.expect(
            f"the uploaded and other bytes with {case.settings}",
            sizes,
            [(case.uploaded_end - case.start) * BATCH_BYTES, lag_bytes],
        )
        pending_bytes += 0 if PAUSED.items() <= case.settings.items() else lag_bytes
    backlog = [metrics.value(f"odradek_bucket_{name}") for name in ("pending_bytes", "upload_delay_seconds", "behind")]
    sandbox.expect("the pending bytes, their delay, and whether uploads are behind", backlog, [pending_bytes, 0, 0])


def settings_decide_uploads(sandbox: Sandbox) -> None:
    """The lag of uploads and both retentions give exactly the offsets that KIP-405 and KIP-1241 define. Each record is
    uploaded once, by a bounded number of partitions at a time, and no partition waits while a slot is free. An idle
    broker only audits the bucket."""
    at_once = sandbox.rng.randint(2, 3)
    client = TieredClient(sandbox, None, {TASK_INTERVAL: 1000}, 1, {"tier_uploads": at_once})
    bucket = client.bucket
    cases = _filled_topics(client, sandbox.rng.sample(CASES, len(CASES)))
    sandbox.sleep(TASKS_MS)
    for name, case in cases.items():
        client.configure(name, {ENABLE: "true", **case.settings})
    _check_at_rest(client, cases)

    uploaded = sum(len(chunk) for request in bucket.sent("put", ".log") for chunk in request.effect.chunks)
    sandbox.expect("the uploaded bytes", uploaded, sum(case.uploaded_end - case.start for case in CASES) * BATCH_BYTES)
    confirmed = sum(request.effect.size for request in bucket.sent("get", ".log"))
    sandbox.expect("the bytes read back", confirmed, sum(case.local_start - case.start for case in CASES) * BATCH_BYTES)
    sandbox.require(most_at_once(bucket.sent("put", names.MANIFEST)) <= at_once, "too many partitions upload at once")
    counted = sum(client.cluster.metrics().series(f"{OF_TOPIC}copyrequests_total").values())
    sandbox.expect("the counted puts", counted, len([put for put in bucket.sent("put") if names.parse_name(put.name)]))
    sandbox.expect(
        "the logged uploads", len(client.cluster.logged("segments uploaded")), len(bucket.sent("put", names.MANIFEST))
    )

    idle_ms = sandbox.now_ms
    metadata = client.cluster.running["w1"].broker.metadata
    applied = metadata.applied
    sandbox.sleep(12_000)
    needless = [
        *bucket.sent("put", "", idle_ms),
        *bucket.sent("delete", "", idle_ms),
        *bucket.sent("get", names.INDEX, idle_ms),
    ]
    sandbox.expect("the needless requests and metadata records", (needless, metadata.applied - applied), ([], 0))
    listings = Counter(request.name for request in bucket.sent("list", "", idle_ms))
    sandbox.require(max(listings.values(), default=0) <= 1, f"an idle broker lists a folder too often: {listings}")
    for name in cases:
        client.delete_topic(name)
    client.await_empty_bucket()
    tiering = TIERING.of(client.cluster.running["w1"].broker)
    sandbox.expect(
        "the tables of a broker without topics",
        [tiering.tiered, tiering.led, tiering.traffic, tiering.checks.replicas],
        [{}] * 4,
    )
    _check_retention(client)
    _check_queue(client, at_once)


def _check_queue(client: TieredClient, at_once: int) -> None:
    """More partitions are due than may upload at once. Each begins when another has ended, and does not wait for the
    next periodic check."""
    sandbox, bucket = client.sandbox, client.bucket
    count = 4 * at_once
    client.create_topic("wide", count, {"segment.bytes": 1024})
    for index in list(range(count)) * 3:
        client.produce(("wide", index), 1, 330)
    bucket.heal()
    began_ms = sandbox.now_ms
    client.configure("wide", {ENABLE: "true"})

    def uploaded_ends() -> list[int]:
        return [tier.end for topic in client.succeed(DescribeTiersRequest()).topics for tier in topic.partitions]

    sandbox.eventually("the uploaded ends of many partitions", uploaded_ends, [2] * count)
    requests = bucket.sent("put", "", began_ms) + bucket.sent("get", "", began_ms)
    first_ms = min(request.sent_ms for request in requests)
    for upload in bucket.sent("put", ".log", began_ms):
        ends_ms = [request.ended_ms or upload.sent_ms for request in requests if request.sent_ms < upload.sent_ms]
        idle_ms = upload.sent_ms - max(ends_ms, default=first_ms)
        sandbox.require(idle_ms <= IDLE_MS_MAX, f"a due upload begins only after {idle_ms} ms without any request")


def _check_retention(client: TieredClient) -> None:
    """Retention removes exactly the uploaded segments that are due, also if each kind of request fails at first. The
    log names what was deleted."""
    sandbox = client.sandbox
    cases = _filled_topics(client, RETENTION_CASES)
    sandbox.sleep(TASKS_MS)
    client.bucket.fail_first(2)
    for name in cases:
        client.configure(name, {ENABLE: "true"})
    _check_at_rest(client, dict.fromkeys(cases, CASES[0]))
    errors = sum(client.cluster.metrics().series(f"{OF_TOPIC}copyerrors_total").values())
    uploads = [put for put in client.bucket.sent("put") if names.parse_name(put.name)]
    sandbox.expect("the counted errors", errors, sum(put.result != DONE for put in uploads))

    for name, case in cases.items():
        client.configure(name, case.settings)
    _check_at_rest(client, cases)
    sandbox.sleep(TASKS_MS)  # Removals are logged when their last response has arrived.
    removed = sum(line["count"] for line in client.cluster.logged("uploaded segments that no tier names"))
    sandbox.expect("the logged removals of segments", removed, len(client.bucket.sent("delete", names.INDEX)))
    sandbox.require(most_at_once(client.bucket.sent("delete")) <= 8, "more than 8 deletions run at once")
    sandbox.expect("the log lines about losses", client.cluster.logged(LOST_LINE), [])
    for name in cases:
        client.configure(name, {ENABLE: "false", "remote.log.delete.on.disable": "true"})
    client.await_empty_bucket()
    sandbox.expect("the tiered topics", client.succeed(DescribeTiersRequest()).topics, ())
    sandbox.expect("the records that are logged as given up", client.cluster.logged("tiering has ended"), [])


def backlog_is_reported(sandbox: Sandbox) -> None:
    """Uploads yield only while they are recent and the disk has ample space. They are behind when the due bytes exceed
    the free space. A failing operation is reported after 10 s, or at once if it is denied, and logged once."""
    yield_ms = 4000
    client = TieredClient(sandbox, {}, {"remote.storage.upload.yield.ms": yield_ms}, nodes=1)
    bucket, cluster = client.bucket, client.cluster

    def set_free_space(size: int) -> None:
        cluster.hosts["w1"].deliver(SpaceMeasured(1 << 40, size))
        sandbox.sleep(1100)

    def reports() -> tuple[object, ...]:
        lines = ("the bucket fails", "the bucket works", "uploads to the bucket are", "uploads to the bucket have")
        gauges = [cluster.metric(f"odradek_bucket_{name}") for name in ("failing", "behind")]
        return [entry[:2] for entry in client.health("failing")], gauges, [len(cluster.logged(line)) for line in lines]

    client.fill(1)
    for free_bytes, yields in ((-1, False), (5 * SEGMENT, False), (1 << 30, True)):
        set_free_space(free_bytes)
        client.fill(1)
        client.await_upload(len(client.records) - 2)
        marks = [bucket.sent("put", kind)[-1].effect.behind for kind in (".log", names.INDEX)]
        sandbox.expect(f"whether records and indexes yield with {free_bytes} free bytes", marks, [yields, False])

    sandbox.sleep(1000)
    why = sandbox.rng.choice((UNAVAILABLE, DAMAGED))
    bucket.fail("put", "", why)
    began_ms = sandbox.now_ms
    client.fill(1)
    set_free_space(2 * SEGMENT)
    sandbox.expect("the reports while the due bytes fit on the disk", reports(), ([], [0, 0], [0, 0, 0, 0]))
    set_free_space(sandbox.rng.choice((0, 2 * SEGMENT - 1)))
    sandbox.expect("the reports when the due bytes do not fit", reports(), ([], [0, 1], [0, 0, 1, 0]))
    set_free_space(1 << 30)
    sandbox.sleep(began_ms + 9500 - sandbox.now_ms)
    sandbox.expect("the reports before 10 s", reports(), ([], [0, 0], [0, 0, 1, 1]))
    sandbox.sleep(5000)
    sandbox.expect("the reports after 10 s", reports(), ([["put", why]], [1, 0], [1, 0, 1, 1]))
    delay = cluster.metric("odradek_bucket_upload_delay_seconds")
    sandbox.require(13 <= delay <= 14.5, f"after 14.5 s, the reported delay of uploads is {delay} s")
    attempts = bucket.sent("put", ".log", began_ms)
    sandbox.expect(
        "the attempts with doubling pauses, and whether the last yields",
        (len(attempts), attempts[-1].effect.behind),
        (7, False),
    )
    sandbox.expect(
        "whether damaged uploads are logged", bool(cluster.logged("an upload arrived damaged")), why == DAMAGED
    )

    bucket.fail("delete", "", DENIED)
    client.await_upload(len(client.records) - 2)
    sandbox.eventually("the reports of a denial", reports, ([["delete", DENIED]], [1, 0], [2, 1, 1, 1]), TASKS_MS)
    sandbox.sleep(TASKS_MS)
    bucket.heal()
    client.check_no_leftovers()
    sandbox.eventually("the reports when the bucket works", reports, ([], [0, 0], [2, 2, 1, 1]), TASKS_MS)
