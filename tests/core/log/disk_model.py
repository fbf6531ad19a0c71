"""Queues of file effects in front of the simulator's disk, so that a test decides when each effect completes.

Effects wait in a queue for each file; which one moves next is drawn, so those of different files come in any order.
What a sync or a power cut does to a file is modelled only in `sim/world/disk.py`.
"""

from collections import deque
from random import Random

from odradek.core.effects import Append, Effect, List, Note, Read, Remove, Replace, Sync, Truncate
from odradek.core.events import Done, Failed
from odradek.core.types import FileName
from odradek.sim.world import disk
from odradek.sim.world.disk import File

FileEffect = Append | Sync | Read | Truncate | Replace | Remove | List


class Disk:
    """`capacity` in bytes over all files; `sync_fails` names files whose next sync fails, once."""

    def __init__(self, rng: Random, sector: int = 16, capacity: int = 1 << 40) -> None:
        self.rng = rng
        self.device = disk.Disk(rng, sector)
        self.capacity = capacity
        self.queues: dict[FileName, deque[FileEffect]] = {}
        self.stuck: dict[FileName, None] = {}
        """Files that refused an append and have not been truncated since: they refuse the following ones too."""
        self.sync_fails: dict[FileName, str] = {}
        self.read_fails: dict[FileName, str] = {}
        self.notes: list[Note] = []
        self.performed: list[FileEffect] = []

    @property
    def files(self) -> dict[FileName, File]:
        return self.device.files

    @property
    def used(self) -> int:
        return self.device.used

    def names(self) -> list[FileName]:
        return [name for name, _ in self.device.listing()]

    def submit(self, effects: list[Effect]) -> None:
        for effect in effects:
            if isinstance(effect, Note):
                self.notes.append(effect)
                continue
            assert isinstance(effect, FileEffect), effect
            name = "" if isinstance(effect, List) else effect.file
            self.queues.setdefault(name, deque()).append(effect)

    def step(self, only: str | None = None) -> Done | Failed | None:
        """Perform one effect of a queue drawn at random (or of one whose file name holds `only`)."""
        ready = [name for name, queue in self.queues.items() if queue and (only is None or only in name)]
        if not ready:
            return None
        effect = self.queues[self.rng.choice(ready)].popleft()
        self.performed.append(effect)
        return self._perform(effect)

    def read(self, name: FileName, at: int, size: int) -> bytes:
        return self.device.read(name, at, size) or b""

    def flip(self, name: FileName, at: int) -> None:
        """Damage one bit, in the cache and in the durable content."""
        self.device.flip(name, at, 4)

    def _perform(self, effect: FileEffect) -> Done | Failed:
        if isinstance(effect, List):
            return Done(effect.then, self.device.listing())
        if isinstance(effect, Append):
            data = b"".join(effect.chunks)
            if effect.file in self.stuck or self.used + len(data) > self.capacity:
                self.stuck[effect.file] = None
                return Failed(effect.then, "ENOSPC")
            self.device.append(effect.file, data)
        elif isinstance(effect, Sync):
            if effect.file in self.sync_fails:
                return Failed(effect.then, self.sync_fails.pop(effect.file))
            self.device.sync(effect.file)
        elif isinstance(effect, Read):
            if effect.file in self.read_fails:
                return Failed(effect.then, self.read_fails[effect.file])
            return Done(effect.then, self.read(effect.file, effect.at, effect.size))
        elif isinstance(effect, Truncate):
            self.stuck.pop(effect.file, None)
            self.device.truncate(effect.file, effect.size)
        elif isinstance(effect, Replace):
            self.device.replace(effect.file, effect.data)
        else:
            self.stuck.pop(effect.file, None)
            self.device.remove(effect.file)
            self.device.sync(effect.file)
        return Done(effect.then)

    def kill(self) -> None:
        """The process is killed: of each queue a prefix happened, and the append after it perhaps in part."""
        for queue in self.queues.values():
            for _ in range(self.rng.randrange(len(queue) + 1)):
                self._perform(queue.popleft())
            if queue and isinstance(queue[0], Append) and queue[0].file not in self.stuck and self.rng.random() < 0.5:
                data = b"".join(queue[0].chunks)
                self.device.append(queue[0].file, data, upto=self.rng.randrange(len(data) + 1))
        self.queues.clear()
        self.stuck.clear()
        self.sync_fails.clear()

    def power(self) -> None:
        """The power fails: of what no sync covered, each sector, length and name survives or not."""
        self.kill()
        self.device.power(loss_mode=self.rng.randrange(10))
