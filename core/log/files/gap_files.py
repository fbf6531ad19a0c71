"""This module defines the names of the files with which `odradek log repair` announces the gaps that it has left.

A *gap* is a range of offsets at which a repair has replaced damaged batches by batches without records. A repair runs
while its node is stopped, so it cannot report a gap to the controller. It leaves an empty file `LOG-FIRST-END.gap`
instead. The node reports the gap after its next start, and removes the file when the metadata has it.
"""

import re
from typing import Final

from odradek.core.base.offset_ranges import OffsetInterval
from odradek.core.types import FileName

GAP_SUFFIX: Final = ".gap"

GAPS_MAX: Final = 16
"""The most ranges that describe the gaps of one partition. Beyond that, the nearest ranges are joined, so that a range
also covers some intact offsets."""


def gap_file(log_name: str, gap: OffsetInterval) -> FileName:
    """Return the name of the file that announces a gap of a log."""
    return f"{log_name}-{gap.first}-{gap.end}{GAP_SUFFIX}"


def announced_gap(file: FileName) -> tuple[str, OffsetInterval] | None:
    """Return the name of the log and the gap that a file announces, or None if `gap_file` has not made this name."""
    match = re.fullmatch(r"([0-9a-f]{32}-\d{1,9})-(0|[1-9]\d{0,18})-([1-9]\d{0,18})\.gap", file, re.ASCII)
    if match is None or not int(match[2]) < int(match[3]) < 2**63:
        return None
    return match[1], OffsetInterval(int(match[2]), int(match[3]))
