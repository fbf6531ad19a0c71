"""The descriptions of destructive steps: what goes, whether it can come back, and which protection ends."""

from collections.abc import Collection, Iterable
from contextlib import AbstractContextManager, suppress
from itertools import islice
from typing import NamedTuple

from odradek.core.config.emulation import EMULATE_KAFKA
from odradek.core.controller.state import level
from odradek.core.wire.trash import DescribeTrashRequest
from odradek.core.wire.versions import QUORUM_FEATURE
from odradek.io.base.text import lasting, shown
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.configs import BROKER, describe_configs
from odradek.io.client.errors import ClientError

FOR_GOOD = "This cannot be undone."
NAMED_MAX = 5
LOOKUP_S = 3.0


class DestructiveStep(NamedTuple):
    """A step that removes, overwrites or resets something. Each field has whole sentences for the user."""

    what_goes: str
    way_back: str = FOR_GOOD
    ended_protections: tuple[str, ...] = ()

    @property
    def can_be_undone(self) -> bool:
        return not self.way_back.startswith(FOR_GOOD)

    @property
    def text(self) -> str:
        return " ".join((self.what_goes, self.way_back, *self.ended_protections))


def named(noun: str, items: Collection[object]) -> str:
    """Name the first few items after their noun, as in "topics a, b, c, d, e and 2 more"."""
    return f"{noun}{'' if len(items) == 1 else 's'} {listed(items)}"


def listed(items: Collection[object], named_max: int = NAMED_MAX) -> str:
    names = ", ".join(shown(str(item)) for item in islice(items, named_max))
    more = f" and {len(items) - named_max:,} more" if len(items) > named_max else ""
    return names + more


def briefly(client: Client) -> AbstractContextManager[object]:
    """Bound the requests that only serve a description, so that they leave time for the step itself."""
    return client.deadline.within(min(LOOKUP_S, client.deadline.left_s / 4))


def deleting_topics(client: Client, names: Collection[str]) -> DestructiveStep:
    way_back = _way_back_from_trash(client, "a topic back while `odradek trash list` shows it")
    return DestructiveStep(f"This deletes {named('topic', names)} with all records.", way_back)


def way_back_from_retention(client: Client) -> str:
    """Say whether the records that a change of settings deletes can be restored."""
    from odradek.io.client.admin.cluster import features_at  # noqa: PLC0415 - start-up time

    with suppress(ClientError), briefly(client):
        levels = {feature.name: feature.level for feature in features_at(client.controller())[0]}
        if levels.get(level.FEATURE, 0) < level.RETENTION_IN_TRASH:
            return f"The others are lost. {FOR_GOOD}"
    return _way_back_from_trash(client, "the others back in a new topic while `odradek trash list` shows them")


def _way_back_from_trash(client: Client, what: str) -> str:
    # This remains for a user who may not read the brokers' settings, and so is probably no operator.
    limit = ", by default for an hour. That needs Read and Create on the topic: without them, ask an operator in time"
    with suppress(ClientError), briefly(client):
        if not client.controller().has(DescribeTrashRequest):
            return f"{FOR_GOOD} The cluster has no trash."
        broker = str(min(client.nodes(), default=-1))
        for entry in describe_configs(client, BROKER, [broker], keys=("log.trash.ms",))[broker]:
            if entry.value == "0":
                return f"{FOR_GOOD} The trash is off, because log.trash.ms is 0."
            if entry.value is not None and entry.value.isdecimal():
                limit = f", for at most {lasting(int(entry.value) / 1000)}"
    return f"`odradek trash restore` brings {what}{limit}."


def deleting_records(partitions: Collection[TopicPartition], which: str = "the oldest records") -> DestructiveStep:
    what_goes = f"This deletes {which} of {named('partition', partitions)}."
    return DestructiveStep(what_goes, f"{FOR_GOOD} The records do not go to the trash.")


def adding_partitions(client: Client, topics: Collection[str]) -> DestructiveStep:
    effect = (
        f"This adds partitions to {named('topic', topics)}, so new records of a key may go to another partition than "
        "its old ones. A Kafka Streams application with state that reads such a topic fails until it is reset."
    )
    if not _groups_begin_at_zero(client):
        effect += (
            " Groups with auto.offset.reset=latest may skip the records that reach the new partitions before their "
            "members notice them."
        )
    return DestructiveStep(effect, "Partitions cannot be removed again.")


def _groups_begin_at_zero(client: Client) -> bool:
    """Return whether the cluster is known to commit offset 0 in added partitions. Odradek does, unless it emulates
    Kafka."""
    from odradek.io.client.admin.cluster import features_at  # noqa: PLC0415 - start-up time

    with suppress(ClientError), briefly(client):
        features = features_at(client.controller())[0]
        if any(feature.name == level.FEATURE for feature in features):
            return not _emulates_kafka(client)
    return False


def _emulates_kafka(client: Client) -> bool:
    """A user who may not read the brokers' settings is taken to be on a cluster that keeps its data."""
    with suppress(ClientError):
        broker = str(min(client.nodes(), default=-1))
        entries = describe_configs(client, BROKER, [broker], keys=(EMULATE_KAFKA.name,))[broker]
        return any(entry.value == "true" for entry in entries)
    return False


def electing_uncleanly(partitions: Collection[TopicPartition]) -> DestructiveStep:
    return DestructiveStep(
        f"This gives up the records that the new leader lacks, in {named('partition', partitions)}.",
        f"{FOR_GOOD} On Odradek, `odradek partition losses` shows what a returning replica has set aside.",
    )


def removing_replicas(partitions: Collection[TopicPartition]) -> DestructiveStep | None:
    if not partitions:
        return None
    return DestructiveStep(
        f"This leaves fewer replicas of {named('partition', partitions)}.",
        "A higher number of replicas copies them again.",
        ("Until then, the records survive the loss of fewer brokers.",),
    )


def cancelling_moves(partitions: str, *ended_protections: str) -> DestructiveStep:
    what = f"This discards the unfinished copies of {partitions}."
    return DestructiveStep(what, "A new reassignment copies them again.", ended_protections)


def deleting_groups(names: Collection[str]) -> DestructiveStep:
    return _losing_offsets(f"{named('group', names)} with all committed offsets")


def deleting_offsets(group: str, topics: Iterable[str]) -> DestructiveStep:
    return _losing_offsets(f"offsets of group {shown(group)} in {named('topic', sorted(set(topics)))}")


def _losing_offsets(what: str) -> DestructiveStep:
    return DestructiveStep(f"This deletes {what}. A consumer that joins later starts by its auto.offset.reset.")


def resetting_offsets(group: str, partitions: Collection[TopicPartition]) -> DestructiveStep:
    return DestructiveStep(
        f"This replaces the offsets of group {shown(group)} in {named('partition', partitions)}.",
        "The cluster does not keep the old offsets for long; another reset can set them again.",
    )


def aborting_transaction(producer: str) -> DestructiveStep:
    return DestructiveStep(f"This aborts the open transaction of {shown(producer)}: its records are never committed.")


def deleting_credentials(user: str, mechanisms: Collection[str] = ()) -> DestructiveStep:
    return DestructiveStep(
        f"This deletes {' and '.join(mechanisms) or 'all'} credentials of user {shown(user)}. Without any, its "
        "connections and tokens end after five seconds, but not on Kafka or with emulate.kafka. Its ACLs stay.",
        "The password cannot be restored.",
    )


def expiring_token(token_id: str) -> DestructiveStep:
    return DestructiveStep(f"This ends all further logins with the token {shown(token_id)}.")


def removing_quotas(names: Collection[str], entity: str) -> DestructiveStep:
    return DestructiveStep(
        f"This removes {named('quota', names)} of {shown(entity)}.",
        "A quota can be set again.",
        ("Until then, only a more general quota limits these clients.",),
    )


def unregistering(node: str) -> DestructiveStep:
    return DestructiveStep(f"This removes the registration of {node}.", "The node registers again at its next start.")


def raising_levels(features: Collection[str]) -> DestructiveStep:
    if list(features) == [QUORUM_FEATURE]:
        return DestructiveStep("This makes the quorum dynamic: a voter with a new disk must be added again.")
    return DestructiveStep(f"This raises {named('feature', features)}: a release that lacks the level cannot join.")


def deleting_schemas(subject: str, versions: Collection[int], *, permanent: bool = False) -> DestructiveStep:
    what_goes = f"This deletes {named('version', versions)} of subject {shown(subject)}."
    if permanent:
        way_back = f"{FOR_GOOD} Records with an id that no other subject has can no longer be decoded."
    else:
        way_back = "The ids stay, so stored records can still be decoded, and a schema can be registered again."
    return DestructiveStep(what_goes, way_back, ("New schemas are no longer checked against a deleted version.",))
