"""These constants say how far the command `log recover-quorum` advances offsets, epochs and producer ids. It rebuilds a
quorum that has lost voters, and must not reuse numbers that those voters may have issued."""

from typing import Final

OFFSET_JUMP: Final = 10**9
EPOCH_JUMP: Final = 100_000
PRODUCER_ID_JUMP: Final = 10**9
