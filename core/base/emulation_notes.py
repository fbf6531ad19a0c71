"""This module words the warning for a group that `emulate.kafka` has let skip records, or get aborted ones.

Kafka does both in silence, so a test would fail, or even pass, without a hint. The programs that start a broker for a
test show these warnings to their user.
"""

from enum import Enum
from typing import NamedTuple

from odradek.core.base.notes import EMULATED_HAZARD
from odradek.core.effects import Note, note
from odradek.core.types import Offset


class _Wording(NamedTuple):
    verb: str
    cause: str
    remedy: str


class Hazard(_Wording, Enum):
    """A way in which a group gets the wrong records on Kafka."""

    ADDED_PARTITION = _Wording(
        "skipped",
        "the partition was added after the group had begun to read the topic",
        "Set auto.offset.reset=earliest, or commit offset 0 in a new partition before anything is written to it.",
    )
    RECREATED_TOPIC = _Wording(
        "skipped",
        "the topic was deleted and created again",
        "Stop the consumers before you delete a topic, and restart them with auto.offset.reset=earliest.",
    )
    SHARE_GROUP_STARTS_LATE = _Wording(
        "skipped",
        "the topic was created after the share group had subscribed, and the group began at its first fetch",
        "Set share.auto.offset.reset=earliest for the group.",
    )
    SHARE_GROUP_STARTS_AGAIN = _Wording(
        "skipped",
        "the share group's workers had stopped before they got a record, so its start offset was not stored",
        "Set share.auto.offset.reset=earliest for the group.",
    )
    ABORTED_RECORDS = _Wording(
        "received",
        "the transaction was aborted, but a share group reads uncommitted records by default",
        "Set share.isolation.level=read_committed for the group.",
    )


def hazard_note(hazard: Hazard, group: str, topic: str, partition: int, first: Offset, last: Offset) -> Note:
    """Return the warning about the offsets from `first` to `last`, both inclusive. Its field `message` says all."""
    offsets = f"offset {first}" if first == last else f"offsets {first} to {last}"
    return note(
        EMULATED_HAZARD,
        level="warning",
        group=group,
        topic=topic,
        partition=partition,
        first=first,
        last=last,
        # The group's name is a client's text, and `repr` keeps it on one line.
        message=f"As on Kafka, the group {group!r} {hazard.verb} {offsets} of {topic}-{partition}: {hazard.cause}. "
        f"{hazard.remedy}",
    )
