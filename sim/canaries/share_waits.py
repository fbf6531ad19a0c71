"""This module lists bugs in the retry backoff and the delivery delay of share groups. Each is a small edit of the
core."""

from typing import Final

from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.planted import Canary
from odradek.sim.canaries.shares import PARTITION, busy
from odradek.sim.checkers.share_waits import EARLY_DELIVERY, EARLY_RETRY, LONG_PAUSE

SETTINGS: Final = "odradek.core.features.share_partitions.settings"


def _canary(name: str, bug: str, rule: str, edit: Edit) -> Canary:
    return Canary(name, bug, (rule,), list, busy, 1, ("shares", "waiting"), edit)


SHARE_WAIT_CANARIES: Final = (
    _canary(
        "wait-doubling",
        "the pause before a retry does not double",
        EARLY_RETRY,
        Edit(SETTINGS, "self.backoff_ms << (deliveries - 1)", "self.backoff_ms"),
    ),
    _canary(
        "wait-restart",
        "a new leader retries at once",
        EARLY_RETRY,
        Edit(PARTITION, "in_flight.pause_retries(retries, self.settings, now.mono)", "pass"),
    ),
    _canary(
        "wait-timer",
        "a release sets no timer for the end of its pause",
        LONG_PAUSE,
        Edit(PARTITION, "self.dirty = True\n        self._wake_after_pause()", "self.dirty = True"),
    ),
    _canary(
        "wait-age",
        "a record is delivered before it is old enough",
        EARLY_DELIVERY,
        Edit(PARTITION, "return min(self.end, young.first)", "return min(self.end, young.after)"),
    ),
)
