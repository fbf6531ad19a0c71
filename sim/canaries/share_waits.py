"""This module lists bugs in the retry backoff, the delivery delay and the waiting dead letters of share groups. Each is
a small edit of the core."""

from typing import Final

import attrs

from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.planted import Canary
from odradek.sim.canaries.shares import PARTITION, busy
from odradek.sim.checkers.share_waits import EARLY_DELIVERY, EARLY_RETRY, LONG_PAUSE
from odradek.sim.clients.share_consumers import DEAD_LETTERS
from odradek.sim.history.shares import LOST
from odradek.sim.plans.plan import Plan
from odradek.sim.workloads.shares import DISABLED_DEAD_LETTER_TOPIC

LETTER_WRITER: Final = "odradek.core.features.share_partitions.dead_letters"
SETTINGS: Final = "odradek.core.features.share_partitions.settings"


def _canary(name: str, bug: str, rule: str, edit: Edit) -> Canary:
    return Canary(name, bug, (rule,), list, busy, 1, ("shares", "waiting"), edit)


def _with_disabled_topic(plan: Plan) -> Plan:
    """Give the group a dead-letter topic that takes no letters at first."""
    others = [topic for topic in plan.topics if topic.name != DEAD_LETTERS]
    return busy(attrs.evolve(plan, topics=(*others, DISABLED_DEAD_LETTER_TOPIC)))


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
    Canary(
        "wait-default",
        "a group that sets no backoff retries at once",
        (EARLY_RETRY,),
        list,
        busy,
        1,
        ("shares",),
        Edit(SETTINGS, "deliveries == 1 and self.first_retry_is_immediate", "self.first_retry_is_immediate"),
    ),
    Canary(
        "wait-letter",
        "a record is archived without its dead letter if that topic lacks its setting",
        (LOST,),
        list,
        _with_disabled_topic,
        1,
        ("shares",),
        Edit(LETTER_WRITER, "if gives_up and (needs_operator or", "if needs_operator or (gives_up and"),
    ),
    _canary(
        "wait-age",
        "a record is delivered before it is old enough",
        EARLY_DELIVERY,
        Edit(PARTITION, "return min(self.end, young.first)", "return min(self.end, young.after)"),
    ),
)
