"""A fault of a simulated disk: another program holds some files, as virus scanners do on Windows.

Such a file can be read and appended to, but its removal or replacement waits. As in the real driver
(`io/broker/storage/held_files.py`), the later effects on that file wait too, and so do later removals in its folder,
and listings.

Invariant: the disk counts as disturbed exactly while an effect waits. A held file that stays disturbs nothing.
"""

from collections.abc import Callable
from fnmatch import fnmatchcase
from typing import Final, NamedTuple

from odradek.core.effects import Effect, List, Remove, Replace
from odradek.core.types import FileName
from odradek.sim.world import World
from odradek.sim.world.disturbances import UNTIL_ENDED, Part
from odradek.sim.world.hung_reads import NEXT_FILE

HOLD_FILES: Final = "hold_files"
"""The name of the fault, and of its disturbance."""


class WaitingEffect(NamedTuple):
    """An effect that is due, and waits."""

    effect: Effect
    perform: Callable[[], None]


class HeldFiles:
    """The held files of one machine, and the effects that wait for them. Effects are numbered as they are submitted."""

    def __init__(self, world: World, machine: str) -> None:
        self._world = world
        self._machine = machine
        self.files = ""
        """The pattern of the held files, or `NEXT_FILE` for the one that is removed or replaced next; empty without the
        fault. It outlasts a process."""
        self.first_waiting: dict[FileName, int] = {}
        """For each file whose effects wait, the number of the first of them."""
        self._waiting: list[WaitingEffect] = []
        """The effects that wait, in the order in which they became due."""
        self._removing_in: set[str] = set()
        """The folders in which a removal waits."""

    def queues(self, effect: Effect, number: int, perform: Callable[[], None]) -> bool:
        """Return whether this effect must follow one that waits. If so, `perform` is called when the fault ends."""
        if type(effect) is List or number > self.first_waiting.get(getattr(effect, "file", ""), number):
            self._waiting.append(WaitingEffect(effect, perform))
            return True
        return False

    def blocks(self, effect: Effect, number: int, exists: bool, perform: Callable[[], None]) -> bool:
        """Like `queues`, for the first effect of a file that must wait. Only a file that `exists` can be held."""
        if not isinstance(effect, Remove | Replace):
            return False
        if self.files == NEXT_FILE and exists:
            self.files = effect.file
        folder = effect.file.rpartition("/")[0]
        follows_removal = type(effect) is Remove and folder in self._removing_in
        if not follows_removal and not (exists and fnmatchcase(effect.file, self.files)):
            return False
        if not self._waiting:
            self._world.took_effect(HOLD_FILES)
            self._world.disturbances.record(self._machine, Part.DISK_SPEED, HOLD_FILES, UNTIL_ENDED)
        if type(effect) is Remove:
            self._removing_in.add(folder)
        self.first_waiting[effect.file] = number
        self._waiting.append(WaitingEffect(effect, perform))
        return True

    def heal(self) -> None:
        """End the fault. The effects that have waited follow in an action of their own."""
        self.files = ""
        if self._waiting:
            self._world.after(1, self._machine, self._release)

    def forget(self) -> None:
        """Discard the effects that wait, as the end of their process does."""
        if self._waiting:
            self._world.disturbances.end(self._machine, Part.DISK_SPEED, HOLD_FILES)
        self.first_waiting = {}
        self._waiting = []
        self._removing_in = set()

    def _release(self) -> None:
        waiting = sorted(self._waiting, key=lambda entry: type(entry.effect) is List)
        self.forget()
        for entry in waiting:
            entry.perform()
