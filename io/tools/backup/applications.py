"""This module finds the Kafka Streams applications of which a backup has some state, but not all topics, and words the
messages about an inconsistent backup.

With either group protocol, Streams names a changelog `GROUP-STORE-changelog`, which is how applications are recognized.

Invariant: an application whose topics are all saved is not reported.
"""

from collections.abc import Iterable, Mapping

from odradek.io.client import TopicPartition
from odradek.io.client.admin.groups import Committed
from odradek.io.tools.backup.archive import Manifest, SavedTopic
from odradek.io.tools.destructive.steps import listed

CHANGELOG_SUFFIX = "-changelog"

Offsets = Mapping[TopicPartition, Committed]


def inconsistent_applications(
    groups: Mapping[str, Offsets], all_topics: Iterable[str], saved: Mapping[str, SavedTopic]
) -> dict[str, str]:
    """Return the group of each application whose saved state may not match its saved offsets, with the reason.
    `all_topics` are the topics of the cluster, whether they are saved or not."""
    changelogs: dict[str, list[str]] = {}
    for topic in sorted(all_topics):
        # The cleanup policy of a topic that is not saved is unknown.
        could_be_changelog = topic not in saved or saved[topic].is_compacted
        if could_be_changelog and (group := _owner(topic, groups)) is not None:
            changelogs.setdefault(group, []).append(topic)
    reasons = {}
    for group, own_changelogs in sorted(changelogs.items()):
        missing = {*own_changelogs, *(partition.topic for partition in groups[group])} - saved.keys()
        # A backup of input topics alone does not claim to have state.
        if missing and not missing.issuperset(own_changelogs):
            reasons[group] = f"the backup has only some of its topics, and lacks {listed(sorted(missing))}"
    return reasons


def inconsistencies(manifest: Manifest, advice: str) -> list[str]:
    """Return a sentence for each mark of inconsistency in a backup. `advice` is for an application."""
    sentences = [
        f"the saved state of the Kafka Streams application {group} may not match its offsets, because {reason}. "
        f"After a restore its results, such as counts, can stay wrong: {advice}"
        for group, reason in manifest.inconsistent.items()
    ]
    if manifest.why_no_cut:
        sentences.append(
            "the backup is inconsistent: it may have only a part of some transactions, and offsets that do not match "
            f"its records. When it was made, {manifest.why_no_cut}"
        )
    return sentences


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
