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
STREAMS_TOPIC_SUFFIXES = (
    "-changelog",
    "-repartition",
    "-subscription-registration-topic",
    "-subscription-response-topic",
)
"""Kafka Streams names each of its internal topics after its group, with one of these endings."""


def idle_members(evidence: Evidence) -> Findings:
    growable = _growable_topics(evidence)
    for name, state in evidence.groups.items():
        if state.caveat:
            yield Unchecked(name, state.caveat)
        elif state.type != SHARE and len(state.group.members) > 1:  # The members of a share group share partitions.
            yield from _idle_members_of(state, growable)
    yield from evidence.unread_groups()


def _idle_members_of(state: GroupState, growable: dict[str, int]) -> Findings:
    group = state.group
    if group.state != STABLE:
        yield Unchecked(group.name, "the group is rebalancing")
        return
    partitions = {partition for member in group.members for partition in member.assigned or ()}
    idle = sum(member.assigned == () for member in group.members)
    # A group without any partitions has no consumers, but members such as the workers of Kafka Connect.
    if not partitions or not idle:
        return
    members = len(group.members)
    text = f"group {group.name} has {members} members for {plural(len(partitions), 'partition')}: {idle} idle"
    topics = sorted({partition.topic for partition in partitions})
    commands = []
    if _runs_streams(state):
        advice = "Run fewer stream threads, unless the idle ones are meant as standbys."
    elif len(partitions) >= members:
        advice = (
            "Stop the idle members, or choose an assignor that spreads all topics together, such as roundrobin or "
            "uniform. A member then no longer gets the same partition numbers of each topic, which joins rely on."
        )
    elif not all(topic in growable for topic in topics):
        advice = "Stop the idle members. Do not add partitions: Kafka Streams or the brokers may rely on their number."
    else:
        advice = (
            "Stop the idle members, or add partitions. Adding cannot be undone: new records of a key may then go to "
            "another partition, and a Kafka Streams application that has state from the topic fails until it is reset."
        )
        commands = [Command("topic alter", [name], ["-p", str(members)]) for name in topics if growable[name] < members]
    yield Gap(group.name, text, advice, commands)


def _growable_topics(evidence: Evidence) -> dict[str, int]:
    """Return the partition count of each topic that is known not to be used by Kafka Streams, whose internal topics
    must have as many partitions as its input.  A stopped application is recognized by those internal topics."""
    if any(evidence.unread_groups()) or evidence.hidden_topics:
        return {}
    internal = _streams_topics(evidence)
    owners = {group for groups in internal.values() for group in groups}
    fixed = set(internal)
    for name, state in evidence.groups.items():
        if _runs_streams(state) or name in owners:
            if state.group.members and state.group.state != STABLE:  # Its assignment does not show what it reads.
                return {}
            fixed |= _consumed_by(state)
    return {name: len(topic.partitions) for name, topic in evidence.application_topics.items() if name not in fixed}


def _runs_streams(state: GroupState) -> bool:
    return state.type == STREAMS or state.group.strategy == "stream"


def _streams_topics(evidence: Evidence) -> dict[str, set[str]]:
    """Return the internal topics of Kafka Streams, each with the groups that its name may refer to."""
    owners = {}
    for name in evidence.topics:
        if name.endswith(STREAMS_TOPIC_SUFFIXES):
            prefixes = {name[:position] for position, character in enumerate(name) if character == "-"}
            if groups := evidence.groups.keys() & prefixes:
                owners[name] = groups
    return owners


def _consumed_by(state: GroupState) -> set[str]:
    assigned = (partition for member in state.group.members for partition in member.assigned or ())
    return {partition.topic for partition in (*state.positions, *assigned)}


def schemas(evidence: Evidence) -> Findings:
    internal = _streams_topics(evidence)
    consumed = {
        topic
        for name, state in evidence.groups.items()
        for topic in _consumed_by(state)
        if name not in internal.get(topic, ())  # An application needs no contract with itself.
    }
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
    advice = (
        "Register the schema in FILE, and give the producers a serializer that uses the registry. That changes the "
        "bytes of new records, so first make sure that all consumers can read them."
    )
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
