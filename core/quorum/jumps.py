"""These constants say how far `log recover-quorum` skips ahead, past the numbers that lost voters may have used."""

from typing import Final

OFFSET_JUMP: Final = 10**9
EPOCH_JUMP: Final = 100_000
PRODUCER_ID_JUMP: Final = 10**9
