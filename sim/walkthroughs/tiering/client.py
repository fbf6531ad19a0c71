"""This module has the client with which the walkthroughs of tiered storage fill a topic and observe its uploads."""

from typing import Any, Final

from odradek.core.features.tiering.key import TIERING
from odradek.core.features.tiering.layout import names
from odradek.core.features.tiering.state_report import bucket_report
from odradek.core.records.build import Record
from odradek.core.wire.tiers import DescribedTier, DescribeTiersRequest
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.cluster import Settings
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.tiering.bucket import ScriptedBucket, TieredCluster, needed_objects

TOPIC: Final = "events"
EVENTS: Final = (TOPIC, 0)
ENABLE: Final = "remote.storage.enable"
UPLOAD_INTERVAL, BACKUP_INTERVAL = "remote.storage.upload.interval.ms", "remote.storage.description.interval.ms"
TASK_INTERVAL: Final = "remote.log.manager.task.interval.ms"
CACHE_SIZE: Final = "remote.log.index.file.cache.total.size.bytes"
TIERED_TOPIC: Final = {ENABLE: "true", "segment.bytes": 1024}
BATCH_BYTES: Final = 411
"""The size of a batch that `TieredClient.fill` produces."""
LITTLE_ON_DISK: Final = {"local.retention.bytes": 1}
"""With this setting, a replica keeps only its active segment."""
TASKS_MS: Final = 3000
"""The time within which the periodic tasks have done a small upload or deletion that is due."""
EARLIEST_LOCAL, MAX_TIMESTAMP = -4, -3
SCAN_MS: Final = 400_000
"""The interval of the full scans for unused objects. The first one comes after an eighth of it."""
FOR_EVER_MS: Final = 10**9
OF_TOPIC: Final = "kafka_server_brokertopicmetrics_remote"
"""The beginning of the names of the metrics of a tiered topic."""


class TieredClient(SandboxClient):
    """A client of a new cluster that has a bucket, and the tiered topic `TOPIC` with the settings `of_topic`.
    With None for these, the topic is not created."""

    def __init__(
        self,
        sandbox: Sandbox,
        of_topic: Settings | None,
        of_brokers: Settings | None = None,
        nodes: int = 0,
        limits: dict[str, int] | None = None,
        cluster_type: type[TieredCluster] = TieredCluster,
    ) -> None:
        self.bucket = ScriptedBucket(sandbox.world)
        self.records: list[Record] = []
        """The records that `fill` has produced."""
        settings: dict[str, object] = {TASK_INTERVAL: 500, "remote.storage.request.timeout.ms": 2000}
        settings |= {UPLOAD_INTERVAL: -1, BACKUP_INTERVAL: 0, **(of_brokers or {})}
        drawn = {"tier_page_entries": sandbox.rng.choice((2, 64)), "tier_chunk_bytes": sandbox.rng.choice((450, 4096))}
        limits = {**drawn, "tier_scan_ms": SCAN_MS, **(limits or {})}
        super().__init__(cluster_type(sandbox, settings, nodes, limits, self.bucket))
        if of_topic is not None:
            self.create_topic(TOPIC, 1, {**TIERED_TOPIC, **of_topic})

    def fill(self, segments: int, age_ms: int = 0) -> None:
        """Produce two records of this age for each segment, which fill it."""
        for _ in range(2 * segments):
            (record,) = self.new_records(1, 330)
            self.records += self.append(EVENTS, [record._replace(timestamp=record.timestamp - age_ms)])

    def tier(self, name: str = TOPIC) -> DescribedTier:
        """Return what the partition has in the bucket, as `odradek topic size` requests it."""
        topics = self.succeed(DescribeTiersRequest(), EVENTS).topics
        return next((tier for topic in topics if topic.name == name for tier in topic.partitions), DescribedTier())

    def local_starts(self, name: str = TOPIC) -> list[int]:
        """Return the different first offsets that the replicas have on their disks."""
        replicas = [
            replica for node in self.cluster.running.values() for replica in node.broker.replicas.by_log.values()
        ]
        return sorted({replica.log.start for replica in replicas if replica.name == name})

    def await_local_start(self, offset: int) -> None:
        self.sandbox.eventually("the first offsets on the disks", self.local_starts, [offset])

    def await_upload(self, end: int) -> None:
        self.sandbox.eventually("the end of the uploaded records", lambda: self.tier().end, end)

    def parts(self) -> dict[int, str]:
        """Return the names of the objects with records, by their first offsets."""
        parsed = [names.parse_name(text) for text in sorted(self.bucket.objects)]
        return {name.offset: name.text for name in parsed if name is not None and name.is_part}

    def await_empty_bucket(self) -> None:
        self.sandbox.eventually("the topic's objects", lambda: list(filter(names.parse_name, self.bucket.objects)), [])

    def health(self, field: str) -> Any:
        """Return a field of the report about the bucket that the leader gives to `odradek cluster health`."""
        return bucket_report(TIERING.of(self.cluster.running[self.cluster.leader(EVENTS)].broker), str)[field]

    def check_records(self, start: int = 0) -> None:
        self.sandbox.expect("the records of the topic", self.read(EVENTS), self.records[start:])

    def check_no_leftovers(self) -> None:
        """Wait until the bucket has exactly the objects that the metadata's manifests lead to."""

        def difference() -> list[str]:
            objects = self.bucket.objects
            needed = {name for tier in self.cluster.image.tiers.values() for name in needed_objects(objects, tier)}
            return sorted(needed ^ set(filter(names.parse_name, objects)))

        self.sandbox.eventually("the objects that are left over or missing", difference, [], 3 * TASKS_MS)

    def check_healthy(self) -> None:
        """Check that the report about the bucket has no problem."""
        fields = ("failing", "behind_ms", "unreadable", "disputed", "stranded")
        self.sandbox.expect(f"the fields {fields}", [self.health(field) for field in fields], [[], None, [], False, []])
