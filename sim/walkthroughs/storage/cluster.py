"""This module has the cluster of a storage walkthrough, which gives access to the disks of its nodes."""

from copy import deepcopy
from enum import Enum
from typing import Any, Final

from odradek.core.base.notes import LOG_QUARANTINED
from odradek.core.types import FileName
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.cluster import SandboxCluster, Settings
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.script_watch import damaged_disk
from odradek.sim.walkthroughs.storage.bookkeeping import false_claims
from odradek.sim.walkthroughs.storage.devices import ScriptedDisk, ScriptedWorker
from odradek.sim.world.bucket import SimulatedBucket
from odradek.sim.world.host import Host

CHECK_MS: Final = 200
"""The interval of the checks for retention and for compaction."""
CERTIFICATE_MS: Final = 50
"""The delay after which the journal records a sync."""
TRUST_MS: Final = 1000
"""The time for which a node sends records without checking them again."""
HOUR_MS: Final = 3_600_000
SETTINGS: Final[Settings] = {
    "log.retention.check.interval.ms": CHECK_MS,
    "log.cleaner.backoff.ms": CHECK_MS,
    "log.segment.delete.delay.ms": 0,
    "log.retention.ms": -1,
    "log.scrub.interval.ms": 0,
}


class Ending(Enum):
    """The ways in which a process ends."""

    SHUTDOWN = "a clean shutdown"
    KILL = "a kill"
    POWER_CUT = "a power cut"


def tiny_limits(sandbox: Sandbox) -> dict[str, int]:
    """Draw limits under which a few small batches need several reads, evict indexes and replace the journal."""
    choice = sandbox.rng.choice
    return {
        "recovery_read_bytes": choice((61, 150, 400)),
        "recent_batches": choice((1, 2, 4)),
        "index_bytes_total": choice((24, 240)),
        "direct_sync_files": choice((0, 1, 2)),
        "journal_bytes_max": choice((1000, 4000)),
        "checkpoint_logs_max": choice((1, 2)),
        "producer_undos": choice((0, 2)),
    }


class StorageCluster(SandboxCluster):
    """A cluster with scripted disks and workers, by default of one node. Its own methods concern the machine `host`."""

    def __init__(
        self,
        sandbox: Sandbox,
        settings: Settings | None = None,
        limits: dict[str, int] | None = None,
        nodes: int = 1,
        name: str = "w",
        bucket: SimulatedBucket | None = None,
    ) -> None:
        settings = {**SETTINGS, **(settings or {})}
        super().__init__(sandbox, settings, name=name, nodes=nodes, limits=limits, bucket=bucket)
        self.host = self.hosts[f"{name}1"]
        self.client = SandboxClient(self)
        self.damaged: set[str] = set()
        """The folders of the logs with damage that the node may not have seen."""
        sandbox.at_end.append(self.rest)
        self._lines_taken: dict[str, int] = {}

    def began(self, host: Host) -> None:
        super().began(host)
        if host.lives == 1:
            host.timed_disk = ScriptedDisk(host)
            host.worker = ScriptedWorker(host.timed_disk)

    @property
    def device(self) -> ScriptedDisk:
        assert isinstance(self.host.timed_disk, ScriptedDisk)
        return self.host.timed_disk

    @property
    def worker(self) -> ScriptedWorker:
        assert isinstance(self.host.worker, ScriptedWorker)
        return self.host.worker

    @property
    def wall_ms(self) -> int:
        """The wall clock of the machine. A walkthrough lets hours pass by adding to `host.skew_ms`."""
        return self.host.now.wall

    def files(self, prefix: str = "", suffix: str = "") -> dict[FileName, bytes]:
        """Return the contents of the files with such names, in the order of the names."""
        files = self.host.disk.files
        names = sorted(name for name in files if name.startswith(prefix) and name.endswith(suffix))
        return {name: bytes(content) for name in names if (content := files[name].cache) is not None}

    def rewrite(self, file: FileName, content: bytes | None) -> None:
        """Durably change a file behind the node's back. None removes it."""
        if content is None:
            damaged_disk(self.host, file).remove(file)
            self.host.disk.sync(file)
        else:
            damaged_disk(self.host, file).replace(file, content)

    def new_lines(self, beginning: str) -> list[dict[str, Any]]:
        """Return the fields of the log lines with this beginning that no earlier call has returned."""
        lines = self.logged(beginning)
        taken = self._lines_taken.get(beginning, 0)
        self._lines_taken[beginning] = len(lines)
        return [dict(fields) for fields in lines[taken:]]

    def newly_quarantined(self) -> list[str]:
        """Return the sorted folders of the logs that were reported as quarantined since the last call."""
        return sorted(line["log"] for line in self.new_lines(LOG_QUARANTINED))

    def rest(self) -> None:
        """Wait until the disk has had nothing to do for so long that the journal has recorded everything. Then
        check the node's bookkeeping."""
        device = self.device
        assert self.host.node is not None
        is_replicated = any(log.is_replicated for log in self.host.node.store.logs.values())
        delay_ms = self.host.node.limits.replicated_certificate_ms if is_replicated else CERTIFICATE_MS

        def is_idle() -> bool:
            calls = device.numbers
            was_idle = not device.pending
            self.sandbox.sleep(delay_ms + 5)
            return was_idle and device.numbers == calls

        self.sandbox.eventually("the disk is idle", is_idle)
        assert self.host.node is not None
        broken = false_claims(self.host.node.broker.store.committer, self.host.disk, self.damaged)
        self.sandbox.expect("the invariants that do not hold at rest", broken, [])

    def end(self, ending: Ending | None = None) -> None:
        """End the process, by default in a drawn way. Requests in flight get no response."""
        self.client.close()
        self.client = SandboxClient(self)
        ending = ending or self.sandbox.rng.choice(list(Ending))
        if ending is Ending.SHUTDOWN:
            self.stop(self.host.name)
        elif ending is Ending.KILL:
            self.host.kill()
        else:
            wall_ms = self.wall_ms
            self.host.power(self.sandbox.rng.choice((1, 2)))
            self.host.skew_ms += wall_ms - self.wall_ms  # A power cut sets a simulated clock back.

    def kill_at_once(self) -> None:
        """Kill the process so that none of its pending disk calls takes effect."""
        files = deepcopy(self.host.disk.files)
        self.end(Ending.KILL)
        self.host.disk.files = files

    def cycle(self, ending: Ending | None = None) -> None:
        """End the process, and start the next one."""
        self.end(ending)
        self.start()

    def expect_halt(self, why: str) -> None:
        """Start the node if it is down, and expect that it stops by itself with an error."""
        self.may_halt = True
        if self.host.node is None:
            self.host.start()
        self.sandbox.run_until(lambda: self.host.node is None, 2000)
        self.sandbox.require(self.host.halted, f"the node does not stop with an error, although {why}")
        self.may_halt = False
