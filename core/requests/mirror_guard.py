"""Keeps other clients from changing a mirrored topic in ways that its mirror cannot undo.

Added partitions stay for good, and so does the loss of records to a compaction that the source does not make.  The
mirror changes partitions and settings with Kafka's own requests, so it is recognized by its client id.  That guards
against applications which are tried on a copy, not against attackers.  The mirror has the client id of every `odradek`
command, so an operator is not refused; `odradek mirror promote` finds what an operator has changed.
"""

from typing import Final

from odradek.core.config.topic import ACCEPTED
from odradek.core.connections.session import Call
from odradek.core.controller.state.image import Image

MIRROR_REFUSAL: Final = (
    "The topic is a mirror, or is being restored: make this change at its source, or after its promotion."
)


def is_fixed_in_mirror(setting_name: str) -> bool:
    """Whether only the mirror may change this setting of a mirrored topic."""
    return setting_name in ACCEPTED and ACCEPTED[setting_name].fixed_in_mirror


def is_protected_mirror(call: Call, image: Image, topic_name: str) -> bool:
    """Whether the topic is being mirrored, and the request does not come from a mirror."""
    topic = image.topics.get(topic_name)
    mirror = None if topic is None else image.mirrors.topics.get(topic.topic_id)
    if mirror is None:
        return False
    from odradek.core.wire.mirrors import CLIENT_IDS, MIRRORING  # noqa: PLC0415 - start-up time

    return mirror.state == MIRRORING and call.client_id not in CLIENT_IDS
