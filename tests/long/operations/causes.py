"""This module lists what the operator's steps may cause.  Any other symptom fails the run.

A symptom's text begins with its source: `node1: MESSAGE: FIELDS`, `health: FINDING of [NODES]: TEXT`,
`observed: SUBJECT: CAUSE: FACT`, or `command: STDERR`.  Add a pattern only if the step makes that symptom true, and the
manual announces it.  If it is noise, correct the product.  No step explains a failed request of an application.
"""

import math

from odradek.io.tools.groups.rebalances import RECENT_MS
from tests.long.operations.judge import Cause

MOVED_LEADERS = Cause(
    "partitions get other leaders",
    (r"node\d: records of a producer rejected: .* error=OUT_OF_ORDER_SEQUENCE_NUMBER ",),
    lingers_s=2,
)
"""A batch fails during the change, and later ones are under way already (`docs/using/troubleshooting.md`).  The
producer sends them all again, which the ledgers check."""

STOPPED_NODE = Cause(
    "a node is stopped, or has not caught up yet",
    (
        *MOVED_LEADERS.patterns,
        r"health: node-down of \[{subject}\]",
        r"health: quorum-at-risk",
        r"health: partitions-under-replicated",
        # The node stops during a health check that has chosen it.  A node's host ends with its id.
        r"health: not checked: .* 127\.0\.0\.1?{subject}:",
        r"command: odradek: broker {subject} has replicas but is down",
        # The broker stops after a command has listed it, and before the command reads its settings.
        r"command: odradek: no broker with the id '{subject}' is running",
        r"command: odradek: orders-\d cannot have 3 replicas: only 2 brokers",
        r"command: (odradek: .*PREFERRED_LEADER_NOT_AVAILABLE.*\n?)+$",
        # A broker that leads no partition stops without a controlled shutdown, so the leaders do not see the cause.
        r"node\d: the ISR of a partition has shrunk: .* removed=\[{subject}\]",
        # The throttle of a rebalance that runs meanwhile also applies to a replica that catches up.
        r"observed: topic \S+: replication-throttle: .* broker {subject} gets ",
    ),
)

ELECTION = Cause(
    "the active controller resigns",
    (r"health: no-quorum", r"health: node-down of .* has no contact with the leader of the quorum"),
    lingers_s=3,
)
"""No node has a leader until the successor is elected, which takes a fraction of a second."""

NEW_DISK = Cause(
    "a node has a new disk",
    (
        r"health: voter-lost of \[{subject}\]",
        r"health: machine-fault of \[{subject}\]: .*\((lost-disk|went-back-in-time),",
        r"node\d: a fault of a machine is (observed|no longer reported): "
        r"node={subject} fault=(lost-disk|went-back-in-time)",
    ),
    lingers_s=5,
)
"""The other nodes cannot know that the disk was replaced on purpose.  They report these faults for a minute."""

OBSERVER = Cause("a controller is no voter", (r"health: controller-not-voter of \[{subject}\]",))

DELETED_TOPIC = Cause(
    "a topic is deleted",
    (r"node\d: topic deleted: topic={subject} ", r"health: not checked: topic {subject}: it was deleted meanwhile"),
    lingers_s=30,
)
"""A broker that is stopped meanwhile logs the deletion after its start."""

RESET_OFFSETS = Cause("the offsets of a group are reset", (r"node\d: offsets of a group reset: .*group={subject} ",))

RECALLED_RESET = Cause("a reset of offsets is recalled", (r"observed: group {subject}: offsets-reset: ",), math.inf)
"""The group shows the reset, with its former offsets, for as long as the node keeps its note."""

RESTARTED_APPLICATION = Cause(
    "an application is restarted",
    (r"observed: group {subject}: (rebalancing|members-leave): ",),
    lingers_s=RECENT_MS / 1000,
)
"""The procedures restart an application several times within minutes, which counts as rebalancing."""
