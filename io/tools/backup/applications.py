"""This module finds the Kafka Streams applications whose state a backup has not saved consistently.

The state of an application is in its changelog topics, and is right only together with the committed offsets of the
same moment. A backup reads the offsets first, and the changelogs later. If the application works in between, the
restored state includes records that the application processes again, and stays wrong for good.

With either group protocol, Streams names a changelog `GROUP-STORE-changelog`, which is how applications are recognized.

Invariant: an application that is idle or stopped, and whose topics are all saved, is not reported.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import Committed, GroupState
from odradek.io.client.errors import ClientError
from odradek.io.client.tasks import together
from odradek.io.tools.backup.archive import SavedLog, SavedTopic
from odradek.io.tools.destructive.steps import listed

CHANGELOG_SUFFIX = "-changelog"

Offsets = Mapping[TopicPartition, Committed]


class CopiedTopics(NamedTuple):
    """What a backup has copied."""

    topics: Mapping[str, SavedTopic]
    before_copying: Mapping[TopicPartition, SavedLog]
    """The start and the end that each partition with a leader had before the copying began."""
    not_transactional: Collection[TopicPartition]
    """The partitions whose last saved batch is not part of a transaction."""


def inconsistent_applications(
    client: Client, groups: Mapping[str, Offsets], all_topics: Iterable[str], copied: CopiedTopics
) -> dict[str, str]:
    """Return the group of each application whose saved state may not match its saved offsets, with the reason.
    `groups` has the offsets that were read before the records, and `all_topics` the topics of the cluster, whether they
    are saved or not."""
    changelogs: dict[str, list[str]] = {}
    for topic in sorted(all_topics):
        # The cleanup policy of a topic that is not saved is unknown.
        could_be_changelog = topic not in copied.topics or copied.topics[topic].is_compacted
        if could_be_changelog and (group := _owner(topic, groups)) is not None:
            changelogs.setdefault(group, []).append(topic)
    reasons = {}
    fully_saved = []
    for group, own_changelogs in changelogs.items():
        needed = {*own_changelogs, *(partition.topic for partition in groups[group])}
        missing = needed - copied.topics.keys()
        if not missing:
            fully_saved.append(group)
        elif not missing.issuperset(own_changelogs):  # A backup of input topics alone does not claim to have state.
            reasons[group] = f"the backup has only some of its topics, and lacks {listed(sorted(missing))}"
    for group, state in together(fully_saved, client.group_state).items():
        if isinstance(state, ClientError):
            reasons[group] = f"it may have run during the backup, which could not check that: {state}"
        elif _may_have_processed_records(state, groups[group], changelogs[group], copied):
            reasons[group] = "it processed records during the backup"
    return dict(sorted(reasons.items()))


def inconsistency_warnings(reasons: Mapping[str, str], advice: str) -> list[str]:
    """Return a sentence for each application of `inconsistent_applications`."""
    return [
        f"the saved state of the Kafka Streams application {group} may not match its offsets, because {reason}. "
        f"After a restore its results, such as counts, can stay wrong: {advice}"
        for group, reason in reasons.items()
    ]


def _owner(topic: str, groups: Mapping[str, Offsets]) -> str | None:
    """Return the group whose changelog a topic is by its name, or None. If several names fit, a group is preferred
    that commits metadata with its offsets, as Streams does, and then the longest name."""
    if not topic.endswith(CHANGELOG_SUFFIX):
        return None
    stem = topic.removesuffix(CHANGELOG_SUFFIX)
    prefixes = [stem[:position] for position, character in enumerate(stem) if character == "-"]
    return max(
        (name for name in prefixes if name in groups),
        key=lambda name: (any(committed.metadata for committed in groups[name].values()), len(name)),
        default=None,
    )


def _may_have_processed_records(
    current: GroupState, offsets: Offsets, changelogs: list[str], copied: CopiedTopics
) -> bool:
    """Whether the saved changelogs may have changes that are newer than the saved `offsets`. `current` is the state of
    the group after the copying."""
    saved = {partition: committed.offset for partition, committed in offsets.items()}
    if saved != {partition: committed.offset for partition, committed in current.positions.items()}:
        return True
    logs = {
        TopicPartition(topic, number): log
        for topic in changelogs
        for number, log in enumerate(copied.topics[topic].logs)
    }
    # The copy of a compacted log follows it to its present end, so it shows whether a changelog has grown meanwhile.
    first_ends = {partition: log.end for partition, log in copied.before_copying.items()}
    if any(partition in first_ends and log.last_offset >= first_ends[partition] for partition, log in logs.items()):
        return True
    # Without transactions, a member changes its state at once, and by default commits only every 30 s. So it may have
    # processed any input that it has not committed, also before its first commit.
    has_lag = not saved or any(offset < first_ends.get(partition, offset) for partition, offset in saved.items())
    return bool(current.group.members) and has_lag and any(partition in copied.not_transactional for partition in logs)
