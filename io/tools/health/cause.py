"""This module finds out why a command ran out of time, if the quorum or a node is the reason.

Invariant: finding out takes at most `SECONDS`.
"""

from odradek.io.client import Client
from odradek.io.tools.health.examination import examine
from odradek.io.tools.health.findings import DISK_FULL, NO_QUORUM, NODE_DOWN
from odradek.io.tools.health.judgement import judge

SECONDS = 2.0


def cause(client: Client) -> str:
    """The most urgent finding that can make a request fail, as the end of an error message; empty if there is none."""
    for finding in judge(examine(client, SECONDS, partitions=False)).findings:
        if finding.kind in (NO_QUORUM, DISK_FULL, NODE_DOWN):
            return f"{finding.text} (see odradek cluster health)"
    return ""
