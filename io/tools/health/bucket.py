"""This module makes the findings about uploaded records that brokers cannot read from their buckets."""

import shlex
from collections.abc import Iterator, Sequence

from odradek.core.events import ARCHIVED, DENIED
from odradek.core.types import HIDDEN_NAME
from odradek.io.tools.health import findings as kinds
from odradek.io.tools.health.evidence import BucketState, NodeEvidence, UnreadableOffsets
from odradek.io.tools.health.findings import Finding

PARTITIONS_MAX = 20
"""At most this many partitions with records lost from the bucket get a health finding of their own. One more finding
covers all the others."""

RANGES_MAX = 5
"""The maximum number of offset ranges that the text of one health finding lists."""


def unreadable_records(nodes: Sequence[NodeEvidence]) -> Iterator[Finding]:
    """Yield the health findings about uploaded records that cannot be read from the bucket. There is a `bucket-lost`
    finding for each partition whose unreadable records are on no broker's disk either, and a `bucket-unconfirmed`
    finding for each broker that keeps such records on its disk."""
    buckets = {node.id: node.state.bucket for node in nodes if node.state and node.state.bucket}
    urls = {node: bucket.url for node, bucket in buckets.items() if bucket.url is not None}
    mismatch = ""
    if len(set(urls.values())) > 1:
        listed = ", ".join(f"node {node} has {url or 'none'}" for node, url in urls.items())
        mismatch = (
            f"The nodes differ in remote.storage.url: {listed}. Restart the node that is wrong with the right URL, "
            "after copying the objects of its bucket into the right one."
        )
    lost: dict[tuple[str, int], dict[int, list[UnreadableOffsets]]] = {}
    for node, bucket in buckets.items():
        for span in bucket.unreadable:
            if not span.is_local:
                lost.setdefault((span.topic, span.partition), {}).setdefault(node, []).append(span)
        yield from _unconfirmed(node, bucket, mismatch)
    partitions = sorted(lost)
    for partition in partitions[:PARTITIONS_MAX]:
        yield _lost(lost[partition], mismatch)
    if others := partitions[PARTITIONS_MAX:]:
        text = f"the bucket has lost records of further partitions: {len(others)}"
        advice = "The brokers' logs name them. They are listed here when the partitions above are dealt with."
        yield Finding(kinds.BUCKET_LOST, text, advice, amount=len(others))


def _lost(by_node: dict[int, list[UnreadableOffsets]], mismatch: str) -> Finding:
    """The finding for one partition, from the unreadable offsets of the brokers that report it."""
    rows = sorted((row for rows in by_node.values() for row in rows), key=lambda row: row.first)
    ranges = [[rows[0].first, rows[0].end]]
    for row in rows:
        if row.first <= ranges[-1][1]:
            ranges[-1][1] = max(ranges[-1][1], row.end)
        else:
            ranges.append([row.first, row.end])
    offsets = ", ".join(f"{first} to {end - 1}" for first, end in ranges[:RANGES_MAX])
    if len(ranges) > RANGES_MAX:
        offsets += f" and more up to {ranges[-1][1] - 1}"
    row = rows[0]
    partition = f"{row.topic}:{row.partition}"
    nodes = f"node{'s' * (len(by_node) > 1)} {', '.join(map(str, by_node))}"
    text = f"{nodes} cannot read offsets {offsets} of {partition} from the bucket: the object {row.name} is {row.why}"
    if any(row.why == ARCHIVED for row in rows):
        advice = "Restore the objects from the archive for good, and remove the lifecycle rule that moves them there."
    elif row.topic.startswith(HIDDEN_NAME):
        advice = "Put the objects back from a version or a copy. A user who may describe the topic sees its name."
    else:
        advice = (
            "Put the objects back from a version or a copy, and check the bucket's lifecycle rules. Or give up these "
            f"and all older records: `odradek topic delete-records {shlex.quote(partition)} --before {ranges[-1][1]} "
            "--execute`."
        )
    return Finding(kinds.BUCKET_LOST, text, mismatch or advice, list(by_node))


def _unconfirmed(node: int, bucket: BucketState, mismatch: str) -> Iterator[Finding]:
    """Yield the health finding for a broker that keeps records on its disk because it cannot read them back from its
    bucket. Records that are unreadable only because requests fail are left out if the broker also reports failing
    requests, since the finding `bucket-failing` covers those."""
    spans = [span for span in bucket.unreadable if span.is_local and (span.name or not bucket.failing)]
    if not spans:
        return
    listed = ", ".join(
        f"{span.topic}:{span.partition} offsets {span.first} to {span.end - 1}" for span in spans[:RANGES_MAX]
    )
    more = f" and {len(spans) - RANGES_MAX} more" if len(spans) > RANGES_MAX else ""
    first = spans[0]
    cause = f"the object {first.name} is {first.why}" if first.name else f"get: {first.why}"
    text = f"node {node} keeps records on its disk that it cannot read from its bucket: {listed}{more} ({cause})"
    if first.name:
        advice = "Check that all nodes reach the same bucket or mounted directory, and put the objects back."
    else:
        advice = f"Check {'that its keys may get objects' if first.why == DENIED else 'its way to the bucket'}."
    partitions = len({(span.topic, span.partition) for span in spans})
    yield Finding(kinds.BUCKET_UNCONFIRMED, text, f"{mismatch or advice} The disk fills meanwhile.", [node], partitions)
