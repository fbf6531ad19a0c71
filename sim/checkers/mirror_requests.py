"""This checker verifies the requests of one process of `odradek mirror`, under any faults.

MirrorOnlyReadsSource  no request to the source cluster can change it
OffsetsWithinCopy      a running mirror commits no offset beyond the end that the target has reported for the copy
"""

from typing import Any, Final

from odradek.core.features.mirroring.client.interface import ScriptRequest, Side
from odradek.core.wire.commits import OffsetCommitRequest
from odradek.core.wire.mirrors import AppendMirrorsResponse
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.world import Violation

READING: Final = ("Describe", "List", "Fetch", "Metadata", "OffsetFetch", "OffsetForLeaderEpoch")
"""The beginnings of the names of requests that only read."""


class MirrorRequests:
    """The checker of one process. `copies` says whether it is a mirror, and not a promotion or a comparison."""

    def __init__(self, name: str, copies: bool) -> None:
        self.name = name
        self.copies = copies
        self.ends: dict[NamedPartition, int] = {}
        """The highest end offset that the target has reported for each copy."""

    def received(self, response: Any) -> None:
        if not isinstance(response, AppendMirrorsResponse):
            return
        for topic in response.topics:
            for position in topic.partitions:
                partition = (topic.name, position.partition_index)
                self.ends[partition] = max(self.ends.get(partition, -1), position.end_offset)

    def check(self, request: ScriptRequest) -> None:
        kind = type(request.body).__name__
        if request.side is Side.SOURCE and not kind.startswith(READING):
            raise Violation("MirrorOnlyReadsSource", f"{self.name} sends a {kind} to the source")
        if not self.copies or not isinstance(request.body, OffsetCommitRequest):
            return
        for topic in request.body.topics:
            for commit in topic.partitions:
                partition = (topic.name, commit.partition_index)
                if commit.committed_offset > (end := self.ends.get(partition, -1)):
                    what = f"{self.name} commits {commit.committed_offset} for {partition}, whose copy ends at {end}"
                    raise Violation("OffsetsWithinCopy", what)
