"""This module makes the findings about uploaded records that brokers cannot read, or that conflict with the metadata.

Invariant: no finding advises to delete records whose objects may be intact.
"""

import shlex
from collections.abc import Iterator, Sequence
from itertools import zip_longest

from odradek.core.events import ARCHIVED, DENIED
from odradek.core.types import HIDDEN_NAME
from odradek.io.base.text import lasting
from odradek.io.tools.health import findings as kinds
from odradek.io.tools.health.evidence import BucketState, NodeEvidence, UnreadableOffsets
from odradek.io.tools.health.findings import Finding

PARTITIONS_MAX = 20
"""At most this many partitions with records lost from the bucket get a health finding of their own. One more finding
covers all the others."""

RANGES_MAX = 5
"""The maximum number of offset ranges that the text of one health finding lists."""

WAITING_WORK = {
    "retention": "the local retention of {}",
    "move": "the reassignment of {}",
    "moved-away": "the removal of the old replica of {}",
    "emptying": "the recovery of the replica of {}",
}
"""What waits for a broker to read records back, by the values of
`core.features.tiering.evidence.read_backs.Purpose`."""


def unreadable_records(nodes: Sequence[NodeEvidence]) -> Iterator[Finding]:
    """Yield the health findings about uploaded records that cannot be read from the bucket. There is a `bucket-lost`
    finding for each partition whose unreadable records are on no broker's disk either, and a `bucket-unconfirmed`
    finding for each broker that keeps such records on its disk, or that takes long to read records back."""
    buckets = {node.id: node.state.bucket for node in nodes if node.state and node.state.bucket}
    urls = {node: bucket.url for node, bucket in buckets.items()}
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
        yield from _overdue(node, bucket)
    partitions = sorted(lost)
    for partition in partitions[:PARTITIONS_MAX]:
        yield _lost(lost[partition], buckets[min(lost[partition])], mismatch)
    if others := partitions[PARTITIONS_MAX:]:
        text = f"the bucket has lost records of further partitions: {len(others)}"
        advice = "The brokers' logs name them. They are listed here when the partitions above are dealt with."
        yield Finding(kinds.BUCKET_LOST, text, advice, amount=len(others))


def _lost(by_node: dict[int, list[UnreadableOffsets]], bucket: BucketState, mismatch: str) -> Finding:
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
        advice = "Put the objects back from a version or a copy, and check the bucket's lifecycle rules. "
        if row.name.endswith(".log") and (row.topic, row.partition, row.first) in bucket.starts:
            command = f"odradek topic delete-records {shlex.quote(partition)} --before {row.end} --execute"
            advice += f"Or give up the lost records at the start of the log, for good: `{command}`."
        else:
            advice += f"Or save the records that are intact: `{_restore_command(bucket, row.topic)}`."
    return Finding(kinds.BUCKET_LOST, text, mismatch or advice, list(by_node))


def _restore_command(bucket: BucketState, topic: str) -> str:
    """Return the command that copies all that the bucket has of a topic into a new topic."""
    url = bucket.url or "URL"
    keys = [] if url.startswith("file:") else ["--store-config", "server.properties"]
    source = ["--from-bucket", url, *keys, "--incarnation", bucket.incarnation, "--all-uploads"]
    return shlex.join(["odradek", "restore", *source, "--topic", topic, "--prefix", "saved.", "--no-groups"])


def conflicts_with_bucket(nodes: Sequence[NodeEvidence]) -> Iterator[Finding]:
    """Yield the `bucket-held` findings: the bucket is ahead of the metadata, and an operator must decide."""
    buckets = {node.id: node.state.bucket for node in nodes if node.state and node.state.bucket}
    held = {partition for bucket in buckets.values() for partition in bucket.stranded}
    unserved: dict[str, int] = {}
    for node, bucket in buckets.items():
        if bucket.disputed:
            yield _disputed(node, bucket)
        for (topic, number), why in list(zip_longest(bucket.stranded, bucket.hold_reasons))[:PARTITIONS_MAX]:
            yield _held(node, bucket, topic, number, why or "its uploads do not reach the local log")
        if waiting := [f"{topic}:{number}" for topic, number in bucket.unreconciled if (topic, number) not in held]:
            listed = ", ".join(waiting[:RANGES_MAX])
            text = f"node {node} deletes no objects and stores no backup: the bucket is ahead of {listed}"
            advice = "Each of these partitions needs a leader that can read the bucket."
            yield Finding(kinds.BUCKET_HELD, text, advice, [node])
        unserved |= dict.fromkeys(bucket.unserved, node)
    if unserved:
        folder, node = min(unserved.items())
        more = f" and {len(unserved) - 1} more" if len(unserved) > 1 else ""
        text = f"the bucket has uploads that the metadata does not know, which are kept and not served: {folder}{more}"
        command = _restore_command(buckets[node], "NAME")
        advice = f"Restore them: `{command}`. With --list in place of --topic NAME, it shows the names."
        yield Finding(kinds.BUCKET_HELD, text, advice, [node])


def _disputed(node: int, bucket: BucketState) -> Finding:
    text = (
        f"node {node} deletes no objects: a copy of this cluster has written to {bucket.incarnation}/, or this cluster "
        "was put back from a snapshot"
    )
    advice = (
        "If there is a copy, stop it, and give it a folder of its own with `odradek log fork`. When only this cluster "
        "uses the folder, delete description/ there, and restart the brokers one by one. "
        "Until they have stored a new backup, the cluster cannot be restored from the bucket."
    )
    return Finding(kinds.BUCKET_HELD, text, advice, [node])


def _held(node: int, bucket: BucketState, topic: str, number: int, why: str) -> Finding:
    partition = f"{topic}:{number}"
    text = f"{partition} conflicts with the bucket, so it does not upload, and the cluster is not described: {why}"
    advice = (
        f"Save the bucket's version: `{_restore_command(bucket, topic)}`. Then go on with the local log: "
        f"`odradek topic keep-local {shlex.quote(partition)} --execute`. "
        "That removes the conflicting uploads from the bucket for good."
    )
    if topic.startswith(HIDDEN_NAME):
        advice = "A user who may describe the topic sees its name, and the commands that end the conflict."
    return Finding(kinds.BUCKET_HELD, text, advice, [node])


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


def _overdue(node: int, bucket: BucketState) -> Iterator[Finding]:
    """Yield the health finding for a broker whose reading of uploaded records works, but has been waited for long."""
    if not bucket.overdue:
        return
    named = bucket.overdue[:RANGES_MAX]
    listed = ", ".join(
        WAITING_WORK.get(span.purpose, "{}").format(f"{span.topic}:{span.partition}")
        + f" (offsets {span.first} to {span.end - 1} are left)"
        for span in named
    )
    count = max(bucket.overdue_count, len(bucket.overdue))
    more = f" and {count - len(named)} more" if count > len(named) else ""
    waited = lasting(named[0].waited_ms / 1000)
    text = f"work has waited up to {waited} for node {node} to read records back from its bucket: {listed}{more}"
    advice = (
        "The records stay on the disks until they are read. If this takes too long, check the speed of the node's way "
        "to the bucket, or reassign fewer partitions at a time."
    )
    yield Finding(kinds.BUCKET_UNCONFIRMED, text, advice, [node], count)
