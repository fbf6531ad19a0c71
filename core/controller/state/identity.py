"""This module generates and formats the random ids of topics, clusters and directories, as Kafka does.

Invariant: an id is a version-4 UUID.  Its text does not begin with '-', which command lines would take for an option.
"""

from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Container
from random import Random
from typing import NamedTuple

from odradek.core.security.sasl.records import UserScramCredentialRecord
from odradek.core.types import TopicId


class Identity(NamedTuple):
    """The identity of a data directory: the cluster id as text, and the unique directory id (KIP-858)."""

    cluster_id: str
    directory_id: bytes
    users: tuple[UserScramCredentialRecord, ...] = ()
    """The SCRAM users that a new cluster begins with (KIP-900)."""
    users_at_any_start: bool = False
    """Whether the SCRAM users in `users` are also created in an existing cluster that has no users, and not only in a
    new cluster."""
    may_found_quorum: bool = True
    """Whether a node without fixed voters makes itself the only voter, if its settings name no other controller."""

    def without_initial_controllers(self) -> Identity:
        """Return the identity that `odradek format --no-initial-controllers` gives a directory."""
        return self._replace(may_found_quorum=False)


def new_topic_id(rng: Random, taken: Container[TopicId], suffix: bytes = b"") -> TopicId:
    """A topic id that is not in `taken`, and ends with `suffix`, of at most 7 bytes.  Zero and the reserved ids (0 and
    1) cannot occur: they are not version 4."""
    while True:
        drawn = bytearray(rng.randbytes(16))
        drawn[6] = drawn[6] & 0x0F | 0x40
        drawn[8] = drawn[8] & 0x3F | 0x80
        topic_id = bytes(drawn[: 16 - len(suffix)]) + suffix
        if topic_id not in taken and not id_text(topic_id).startswith("-"):
            return topic_id


def new_cluster_id(rng: Random) -> str:
    """A cluster id in Kafka's format: 22 characters."""
    return id_text(new_topic_id(rng, ()))


def new_identity(rng: Random) -> Identity:
    """Return a new random cluster id and directory id, for the first data directory of a new cluster."""
    return Identity(new_cluster_id(rng), new_topic_id(rng, ()))


def id_text(topic_id: TopicId) -> str:
    """An id as Kafka prints it: unpadded URL-safe base64."""
    return urlsafe_b64encode(topic_id).rstrip(b"=").decode("ascii")


def id_bytes(text: str) -> bytes | None:
    """Decode an id from Kafka's base64 form, or return None if the text is not a valid id."""
    try:
        decoded = urlsafe_b64decode(text + "==")
    except ValueError:
        return None
    return decoded if len(decoded) == 16 and id_text(decoded) == text else None
