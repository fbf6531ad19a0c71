"""This checker verifies that a cluster without faults does not harm itself.

The run has load, and an operator who does *routine work*, such as restarts, reassignments and preferred elections.
Neither counts as a fault. The rules are:

    HealthyLeaderStays  no partition changes its leader before the operator's routine work has begun
    ForcedForAReason    a hand-over is forced only under overload, and only by a stop or by a requested election

It also tightens the rule AckedSurvives. In other runs, any change of leader may lose an uncommitted record with
`acks=1`. Here that is allowed only if the leader has reported its offset in a forced hand-over (see `may_be_cut`).

Other checkers verify in every run that no node is fenced or impaired without a fault (`fencing.py`, `impairments.py`),
and that no log is quarantined without damage (`invariants.py`).
"""

from collections import defaultdict
from typing import Any, Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.base.notes import HAND_OVER_FORCED
from odradek.core.controller.state.image import Image
from odradek.core.types import MS, Instant
from odradek.sim.checkers.account.evidence import Evidence
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.world import Violation
from odradek.sim.world.disturbances import NEVER_DISTURBED, STOPPING, Part
from odradek.sim.world.host import Host

ELECTION_MS: Final = 15_000
"""For how long after the operator's request an election may force a hand-over."""
FORCED: Final = "forced hand-overs judged"


class Harmless:
    """This `Watcher` follows the committed metadata that `evidence` has. `is_overloaded` is whether the plan has
    clients that fill the links, so that followers may fall behind."""

    def __init__(self, evidence: Evidence, is_overloaded: bool) -> None:
        self._evidence = evidence
        self._world = evidence.world
        self._is_overloaded = is_overloaded
        self._applied = 0
        """The offset of the metadata that was checked last."""
        self._leaders: dict[tuple[bytes, int], int] | None = {}
        """The first leader of each partition, by topic id and index; None once leaders may change."""
        self._election_requested_at: Instant = NEVER_DISTURBED
        self._reported: defaultdict[NamedPartition, list[range]] = defaultdict(list)
        """The offsets that leaders have reported in forced hand-overs."""

    def expect_new_leaders(self) -> None:
        """Record that the operator begins work that moves leaders."""
        self._leaders = None

    def election_requested(self) -> None:
        """Record that the operator requests an election now."""
        self._election_requested_at = self._world.now

    def may_be_cut(self, partition: NamedPartition, offset: int) -> bool:
        """Return whether a forced hand-over has reported this offset."""
        return any(offset in offsets for offsets in self._reported[partition])

    def began(self, host: Host) -> None: ...

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        for effect in effects:
            if type(effect) is ef.Note and effect.text == HAND_OVER_FORCED:
                self._check_forced(host, effect.fields)
        if self._evidence.applied > self._applied:
            self._applied = self._evidence.applied
            self._check_leaders(self._evidence.image)

    def _is_stopping(self, host: Host) -> bool:
        return self._world.disturbances.disturbed_until(host.name, [Part.PROCESS], STOPPING) > self._world.now

    def _check_forced(self, host: Host, fields: Any) -> None:
        what = f"{host.name} is forced to hand over {fields['topic']}-{fields['partition']} ({fields['reason']})"
        if not self._is_overloaded:
            raise Violation("ForcedForAReason", f"{what}, under a load that its followers sustain")
        if not self._is_stopping(host) and self._world.now > self._election_requested_at + ELECTION_MS * MS:
            raise Violation("ForcedForAReason", f"{what}, without a stop or a requested election")
        offsets = range(fields["first_offset"], fields["last_offset"] + 1)
        self._reported[fields["topic"], fields["partition"]].append(offsets)
        self._world.count(FORCED)

    def _check_leaders(self, image: Image) -> None:
        if self._leaders is None:
            return
        for topic, index, state in image.partitions():
            first = self._leaders.setdefault((topic.topic_id, index), state.leader)
            if state.leader != first:
                what = f"{topic.name}-{index} has moved from node {first} to {state.leader} without a cause"
                raise Violation("HealthyLeaderStays", what)
