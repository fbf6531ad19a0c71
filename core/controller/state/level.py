"""This module defines the levels of the feature `odradek.version`: what every node of this cluster can read.

It lists what each level added; `features` sets the level of a cluster.
Invariant: nothing is written that a registered node cannot read.

During an upgrade a cluster runs two releases, and it can go back to the older one until `odradek cluster upgrade`
raises the level.  Everything that the older release cannot read has to wait for that: a new record of the metadata log,
a new field in a record, a new kind of record in an internal topic, a new format of a log.  Code that writes such data
must check the level every time:

    if level.reached(image, level.SOMETHING): ...
    level.require(image, level.SOMETHING, "a transactional producer")

The controller passes the image that it decides with (`View.image`), all other code the committed one
(`broker.metadata.image`).  Reading needs no check: a release reads all levels up to its own.

To write something new, name it below with the level `NEWEST`: `SOMETHING: Final = 10`.  To add a level, after a release
with `NEWEST` was published: keep data of that release in `tests/released/` as described in the README there, then add
one to `NEWEST`.  A setting is not named here: it declares its level (`Setting.level`).
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from odradek.core.config.released import level_needed
from odradek.core.config.setting import Setting, shown
from odradek.core.errors import ErrorCode, Refused

if TYPE_CHECKING:
    from odradek.core.controller.state.image import Image

FEATURE: Final = "odradek.version"

FIRST: Final = 1
"""The level of the first release, which had no levels: clusters and nodes that name no level have this one."""

NEWEST: Final = 10
"""The highest level that this release supports."""

COMPACTION: Final = 2
"""The level that allows compacted topics, whose logs skip offsets, and have segments that replace others."""

TRANSACTIONS: Final = 2
"""The level that allows transactional batches, transaction markers, and the records of `__transaction_state`."""

SECURITY: Final = 2
"""The level that allows the metadata records for ACLs, quotas, SCRAM users and delegation tokens."""

ACL_NETWORKS: Final = 3
"""The level that allows ACLs whose host is a network. A node of level 2 would read such ACLs but never apply them, not
even a DENY."""

MIRRORS: Final = 3
"""The level that allows mirrored topics: their metadata records, and the marker that removes the state of all
producers."""

CLIENT_METRICS: Final = 3
"""The level that allows subscriptions to client metrics, which are settings of a new resource type."""

LISTENER_RATES: Final = 3
"""The level that allows a limit on the connection rate of one listener, which a node of level 2 would ignore."""

SHARD_HISTORY: Final = 3
"""The level of `odradek.version` from which coordinators keep the old records in their internal topics, instead of
advancing the log start offset. Earlier releases would replay such a log in full, and serve no request in the
meantime."""

UNREGISTER_CONTROLLER: Final = 3
"""The level that allows the metadata record that removes the registration of a controller."""

TIERED_STORAGE: Final = 3
"""The level that allows tiered topics and their metadata records."""

CONSUMER_GROUPS: Final = 3
"""The level that allows the records of consumer, share and streams groups in `__consumer_offsets` and
`__share_group_state`, and the settings of groups."""

STREAMS_TAGS: Final = 4
"""The level of `odradek.version` that allows client tags in the record that stores a streams group's epoch. A node of
level 3 would take the tags for a changed setting, and rebalance the group after each fail-over."""

SHARE_STATE_EPOCHS: Final = 4
"""The level of `odradek.version` from which the share coordinator reports the leader epoch -1 for a share partition
whose state was reset. Nodes of level 3 report 0, so a partition leader cannot tell in which epoch the state was
written."""

UNCLEAN_EPOCHS: Final = 4
"""The level from which every controller marks an unclean election in `PartitionImage.unclean_epoch`. Below it, a
follower cannot tell such an election from a leader whose disk went back in time."""

RECEIPTS: Final = 5
"""The level that allows receipts for uploads in the bucket, and the metadata record for a tier that has ended."""

ERAS: Final = 5
"""The level that allows the metadata record that names the cluster's era."""

TRASH: Final = 5
"""The level from which the metadata keeps a deleted topic for a while, so that it can be restored."""

SHARE_STATE_PAGES: Final = 5
"""The level from which a large state of a share partition is stored in several records, and read in parts."""

STALLED_LEADERS: Final = 6
"""The level from which brokers test each other with large responses, and report the leaders from which they cannot
replicate."""

LINK_JUDGEMENT: Final = 7
"""The level from which all nodes test their links and report the results, and the voters judge them together. This
replaces the reports of `STALLED_LEADERS`."""

RESUME_POINTS: Final = 7
"""The level that allows files with snapshots of producers, and the progress of a compacted copy in a log's state."""

LISTENER_CONNECTIONS: Final = 8
"""The level that allows a dynamic `max.connections` for one listener."""

GATE: Final = 8
"""The level that allows the evidence for the gate (`log/partition/gate.py`): its metadata record, and the marked
batches and the files with which a repair announces a gap. Below it, a reassignment waits for no evidence."""

OFFSET_TOPIC_IDS: Final = 8
"""The level from which a committed offset has the id of its topic. A node of level 7 keeps the id, but does not check
it, and loses an expiry time that is stored with it."""

VOTER_CONVERSION: Final = 9
"""The level from which fixed voters can be converted into a dynamic quorum (`kraft.version=1`)."""

STARTING_WITNESSES: Final = 9
"""The level from which a voter tests and reports its links before its broker has started. A node of level 8 would
blame it for its closed inter-broker listener."""


def current(image: Image) -> int:
    """Return the cluster's level of the feature `odradek.version`, or `FIRST` if it has none. `FIRST` is never written
    to the metadata log, because nodes of the first release would then not start."""
    return image.features.get(FEATURE, FIRST)


def reached(image: Image, needed: int) -> bool:
    """Whether the cluster has this level, so that every node can read what it added."""
    return current(image) >= needed


def require(image: Image, needed: int, what: str) -> None:
    """Raise UNSUPPORTED_VERSION if the cluster does not have this level yet.  `what` names the feature in the
    message."""
    if not reached(image, needed):
        raise Refused(
            ErrorCode.UNSUPPORTED_VERSION,
            f"{what} needs level {needed} of {FEATURE}, and this cluster has level {current(image)}: run "
            "'odradek cluster upgrade' when every node runs the new release. "
            "That ends the way back to the earlier release.",
        )


def require_for_settings(
    image: Image, declared: Mapping[str, Setting], texts: Mapping[str, str], allowed: Mapping[str, str]
) -> None:
    """Raise UNSUPPORTED_VERSION if one of the valid settings in `texts` needs a higher level than the cluster has.
    The values in `allowed`, such as those that are stored already, need no level."""
    for name, text in texts.items():
        if name in declared and allowed.get(name) != text:
            require(image, level_needed(declared[name], text), f"{name}={shown(text)}")
