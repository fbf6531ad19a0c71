"""This module defines the metrics of tiered storage: the requests to the bucket, its failures, and the upload backlog.

A broker has these metrics if it has a bucket, or a tiered topic.
"""

from __future__ import annotations

from collections.abc import Iterator
from operator import attrgetter, itemgetter
from typing import TYPE_CHECKING, NamedTuple

from odradek.core.base.traffic import TierTraffic
from odradek.core.features.tiering.key import TIERING
from odradek.core.log.partition.log import Log
from odradek.core.log.partition.tier import untiered_bytes
from odradek.core.metrics.metric import Kind, Metric, Source, Table
from odradek.core.types import TopicId

if TYPE_CHECKING:
    from odradek.core.features.tiering.service import Tiering

OWN, KAFKA = "odradek_bucket", "kafka_server_brokertopicmetrics_remote"


def _tiering(source: Source) -> tuple[Tiering, ...]:
    tiering = TIERING.if_loaded(source.node.broker)
    return () if tiering is None else (tiering,)


CONDITION = Table(
    _tiering,
    each=(
        Metric(
            f"{OWN}_failing",
            "1 while the bucket refuses this broker, or a kind of request has failed for 10 s.",
            lambda tiering: int(bool(tiering.store_requests.health.failing)),
        ),
        Metric(f"{OWN}_behind", "1 while uploads do not keep up.", lambda tiering: int(tiering.backlog.is_behind)),
        Metric(
            f"{OWN}_lost_offsets",
            "Offsets of replicas here that are not on the disk, and whose objects are missing, damaged or archived.",
            lambda tiering: sum(span.end - span.first for span in tiering.checks.unreadable() if not span.is_local),
        ),
        Metric(
            f"{OWN}_unconfirmed_offsets",
            "Uploaded offsets that stay on this disk because this broker cannot read them from the bucket.",
            lambda tiering: sum(span.end - span.first for span in tiering.checks.unreadable() if span.is_local),
        ),
        Metric(
            f"{OWN}_repairs_total",
            "Lost or damaged objects that were uploaded again from this disk.",
            attrgetter("checks.repairs"),
            Kind.COUNTER,
        ),
        Metric(f"{OWN}_pending_bytes", "Bytes of led partitions that are not uploaded.", attrgetter("backlog.bytes")),
        Metric(
            f"{OWN}_upload_delay_seconds",
            "The longest time for which due records have waited for their upload.",
            lambda tiering: tiering.backlog.waited_ms / 1000,
        ),
        Metric(f"{OWN}_cache_bytes", "Bytes of the cache of records from the bucket.", attrgetter("cache.bytes")),
        Metric(
            f"{OWN}_described_timestamp_seconds",
            "When this broker last stored its part of the cluster's backup; 0 for never.",
            lambda tiering: None if tiering.backup_writer is None else tiering.backup_writer.backed_up_at // 1000,
        ),
    ),
)

REQUESTS = Table(
    lambda source: [pair for tiering in _tiering(source) for pair in tiering.store_requests.health.requests.items()],
    ("operation", "result"),
    itemgetter(0),
    each=(Metric(f"{OWN}_requests_total", "Requests to the bucket that have ended.", itemgetter(1), Kind.COUNTER),),
)

TIMES = Table(
    lambda source: [pair for tiering in _tiering(source) for pair in tiering.store_requests.health.spent_ns.items()],
    ("operation",),
    lambda pair: (pair[0],),
    each=(
        Metric(
            f"{OWN}_request_seconds_total",
            "Time that requests to the bucket have taken.",
            lambda pair: pair[1] / 1e9,
            Kind.COUNTER,
        ),
    ),
)


class TieredTopic(NamedTuple):
    """A tiered topic, with its traffic to and from the bucket."""

    name: str
    traffic: TierTraffic
    led: list[Log]
    """The logs of the topic's partitions that this broker leads."""


def tiered_topics(source: Source) -> Iterator[TieredTopic | None]:
    """The tiered topics that this broker has led or read."""
    for tiering in _tiering(source):
        led: dict[TopicId, list[Log]] = {}
        for partition, partition_tier in tuple(tiering.led.items()):
            led.setdefault(partition.topic_id, []).append(partition_tier.log)
            yield None
        for topic_id, traffic in tuple(tiering.traffic.items()):
            topic = tiering.broker.topics_by_id.get(topic_id)
            yield None if topic is None else TieredTopic(topic.name, traffic, led.get(topic_id, []))


def _moved(name: str, help: str, field: str) -> Metric:
    return Metric(f"{KAFKA}{name}_total", help, attrgetter(f"traffic.{field}"), Kind.COUNTER, f"{KAFKA}{name}persec")


TOPICS = Table(
    tiered_topics,
    ("topic",),
    lambda topic: (topic.name,),
    each=(
        _moved("copybytes", "Bytes uploaded to the bucket.", "copied_bytes"),
        _moved("copyrequests", "Attempts to upload an object.", "copies"),
        _moved("copyerrors", "Attempts to upload an object that failed.", "copy_errors"),
        _moved("fetchbytes", "Bytes downloaded from the bucket.", "fetched_bytes"),
        _moved("fetchrequests", "Chunks downloaded from the bucket.", "fetches"),
        _moved("fetcherrors", "Reads that found a download failed.", "fetch_errors"),
        Metric(
            f"{KAFKA}copylagbytes",
            "Bytes of led partitions that are not uploaded, with those of open segments.",
            lambda topic: sum(map(untiered_bytes, topic.led)),
        ),
        Metric(
            f"{KAFKA}logsizebytes",
            "Bytes of led partitions in the bucket.",
            lambda topic: sum(log.tier.size for log in topic.led if log.tier is not None),
        ),
    ),
)

TABLES = (CONDITION, REQUESTS, TIMES, TOPICS)
