"""This module joins the lists of the bugs that are planted for walkthroughs."""

from typing import Final

from odradek.sim.canaries.walkthroughs import (
    groups,
    mirror,
    operating,
    queues,
    replication,
    requests,
    security,
    storage,
    tiering,
    transactions,
)

WALKTHROUGH_CANARIES: Final = (
    *groups.BUGS,
    *mirror.BUGS,
    *operating.BUGS,
    *queues.BUGS,
    *replication.BUGS,
    *requests.BUGS,
    *security.BUGS,
    *storage.BUGS,
    *tiering.BUGS,
    *transactions.BUGS,
)
