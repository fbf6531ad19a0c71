"""These checks find producers and consumers that are not configured for production."""

from collections.abc import Callable

from odradek.core.records.batch import CODEC_NAMES, NONE, Header
from odradek.io.base.text import plural
from odradek.io.client.admin.group_kinds import SHARE, STREAMS
from odradek.io.client.admin.groups import GroupState
from odradek.io.client.errors import ClientError
from odradek.io.tools.check.evidence import Evidence
from odradek.io.tools.check.findings import Command, Findings, Gap, Unchecked, set_on_topic, unchecked

READ_RIGHT = "Read on the topic"
STABLE = "Stable"


def idle_members(evidence: Evidence) -> Findings:
    for name, state in evidence.groups.items():
        if state.caveat:
            yield Unchecked(name, state.caveat)
        elif state.type != SHARE and len(state.group.members) > 1:  # The members of a share group share partitions.
            yield from _idle_members_of(state)
    yield from evidence.unread_groups()


def _idle_members_of(state: GroupState) -> Findings:
    group = state.group
    if group.state != STABLE:
        yield Unchecked(group.name, "the group is rebalancing")
        return
    partitions = {partition for member in group.members for partition in member.assigned or ()}
    # A group without any partitions has no consumers, but members such as the workers of Kafka Connect.
    if not 0 < len(partitions) < len(group.members):
        return
    text = f"group {group.name} has {len(group.members)} members for {plural(len(partitions), 'partition')}"
    if state.type == STREAMS or group.strategy == "stream":  # More partitions would not match its internal topics.
        yield Gap(group.name, text, "Run fewer stream threads, unless the idle ones are meant as standbys.")
        return
    advice = (
        "Stop the idle members, or add partitions. Adding cannot be undone, and new records of a key may then go to "
        "another partition."
    )
    topics = sorted({partition.topic for partition in partitions})
    commands = [Command("topic alter", [topic], ["-p", str(len(group.members))]) for topic in topics]
    yield Gap(group.name, text, advice, commands)


def schemas(evidence: Evidence) -> Findings:
    consumed: set[str] = set()
    for state in evidence.groups.values():
        consumed.update(partition.topic for partition in state.positions)
        consumed.update(partition.topic for member in state.group.members for partition in member.assigned or ())
    for topic in evidence.application_topics:
        if topic in consumed:
            yield from _schema_of(evidence, topic)
    yield from evidence.unread_groups()
    yield from evidence.hidden_topics


def _schema_of(evidence: Evidence, topic: str) -> Findings:
    """Look for a subject with the topic's name first.  Other naming strategies show only in the records."""
    if evidence.has_schema and evidence.has_schema(topic, ()):
        return
    samples = evidence.samples[topic]
    if isinstance(samples, ClientError):
        yield unchecked(topic, samples, READ_RIGHT)
        return
    references = [sample.schema for sample in samples if sample.schema is not None]
    if not references and not evidence.has_schema:
        yield Unchecked(topic, "the topic has no value to sample, and no schema registry was named with --registry")
        return
    if references and all(reference.present for reference in references):
        ids = {reference.id for reference in references if reference.id is not None}
        if not ids or not evidence.has_schema or evidence.has_schema(topic, ids):
            return
    missing = "no schema in the registry" if evidence.has_schema else "values without a schema id"
    advice = "Register the schema in FILE, and give the producers a serializer that uses the registry."
    register = Command("schema register", [f"{topic}-value", "FILE"])
    yield Gap(topic, f"topic {topic} has consumers, and {missing}", advice, [register])


def idempotence(evidence: Evidence) -> Findings:
    return _check_batches(evidence, list(evidence.application_topics), _batches_without_producer_id)


def _batches_without_producer_id(topic: str, headers: list[Header]) -> Findings:
    if count := sum(not header.has_producer for header in headers):
        advice = "A retry can duplicate or reorder records. Set enable.idempotence=true and acks=all in the producers."
        yield Gap(topic, f"topic {topic} has batches without idempotence: {count} of {len(headers)} sampled", advice)


def compression(evidence: Evidence) -> Findings:
    codecs = set(CODEC_NAMES) - {CODEC_NAMES[NONE]}
    topics = [
        name for name in evidence.application_topics if evidence.topic_value(name, "compression.type") not in codecs
    ]
    return _check_batches(evidence, topics, _uncompressed_batches)


def _uncompressed_batches(topic: str, headers: list[Header]) -> Findings:
    # Some clients send a batch as it is if it would not shrink.  So one compressed batch clears its producer.
    compressing = {header.producer_id for header in headers if header.compression != NONE}
    if count := sum(header.producer_id not in compressing for header in headers):
        text = f"topic {topic} has batches without compression: {count} of {len(headers)} sampled"
        advice = (
            "Set compression.type=zstd or lz4 in the producers. If you cannot change them, the command makes the "
            "brokers compress, which costs processor time there."
        )
        yield Gap(topic, text, advice, [set_on_topic(topic, "compression.type=zstd")])


def _check_batches(evidence: Evidence, topics: list[str], check: Callable[[str, list[Header]], Findings]) -> Findings:
    """Apply `check` to the sampled batch headers of each topic, except for dead letters, which brokers write."""
    for topic in topics:
        if evidence.topic_value(topic, "errors.deadletterqueue.group.enable") == "true":
            continue
        samples = evidence.samples[topic]
        if isinstance(samples, ClientError):
            yield unchecked(topic, samples, READ_RIGHT)
        else:
            yield from check(topic, [header for sample in samples for header in sample.headers])
    yield from evidence.hidden_topics
