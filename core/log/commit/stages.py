"""The stages in the life of a data directory's `Committer`, and the transitions between them."""

from enum import Enum, auto
from typing import Final


class CommitterStage(Enum):
    """Only SERVING accepts appends. The four stages after it are those of a clean shutdown."""

    RECOVERING = auto()
    SERVING = auto()
    FINISHING_WRITES = auto()
    """The appends and the commit round in flight must complete."""
    SYNCING = auto()
    """All segments and the high watermarks are being synced."""
    RECORDING = auto()
    """The resume points and the journal's last frame are being written, and file removals must complete."""
    MARKING = auto()
    """The clean-shutdown marker is being written."""
    CLOSED = auto()
    FAILED = auto()
    """A write or a sync has failed, or recovery was impossible. Nothing is written again (KAFKA-10778)."""


NEXT_STAGE: Final = {
    CommitterStage.RECOVERING: CommitterStage.SERVING,
    CommitterStage.SERVING: CommitterStage.FINISHING_WRITES,
    CommitterStage.FINISHING_WRITES: CommitterStage.SYNCING,
    CommitterStage.SYNCING: CommitterStage.RECORDING,
    CommitterStage.RECORDING: CommitterStage.MARKING,
    CommitterStage.MARKING: CommitterStage.CLOSED,
}
"""Each stage may also lead to FAILED, which is final."""

WORKING_STAGES: Final = (
    CommitterStage.SERVING,
    CommitterStage.FINISHING_WRITES,
    CommitterStage.SYNCING,
    CommitterStage.RECORDING,
)
"""The stages in which removals and other timed work may begin. A removal that began later could stay half done."""

CLOSING_STAGES: Final = (
    CommitterStage.FINISHING_WRITES,
    CommitterStage.SYNCING,
    CommitterStage.RECORDING,
    CommitterStage.MARKING,
)
