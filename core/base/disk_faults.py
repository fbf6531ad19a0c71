"""The kinds of faults by which a machine loses stored records (see `observations`)."""

from typing import Final

from odradek.core.base.observations import FaultKind

HEALED_FAULT_MS = 60_000
"""For how long a fault is reported that the cluster heals without an operator."""

WENT_BACK: Final = FaultKind(
    "went-back-in-time",
    "The node copies what it lacks from the other replicas. Unless you have restored or replaced its disk, find out why"
    " the disk has lost data.",
)
LOST_DISK: Final = FaultKind(
    "lost-disk",
    "The node copies its partitions from the other replicas. Unless you have replaced its disk, check that the right"
    " volume is mounted.",
)
DAMAGED_DISK: Final = FaultKind("damaged-disk", "Check the disk. The node's log names the damaged partitions.")
FAILED_SYNC: Final = FaultKind(
    "failed-sync", "Check the disk and the kernel's log, and replace the disk if the error repeats."
)
LOST_METADATA: Final = FaultKind(
    "lost-metadata",
    "Another voter went back in time while this node was down. Check the latest changes of topics, settings and ACLs.",
)
METADATA_CONFLICT: Final = FaultKind(
    "conflicting-metadata",
    "The voters that elected that leader went back in time. The node keeps its metadata, and takes no part in the"
    " cluster. Save a copy of its data directory, and restart it: it then drops those records.",
)
TWO_HISTORIES: Final = FaultKind(
    "conflicting-logs",
    "Such a partition stays without a leader. `odradek partition elect TOPIC:PARTITION --unclean` continues with the"
    " log of its last leader, and the other records go to the trash. To keep the other log, first stop the brokers that"
    " lack it.",
)
