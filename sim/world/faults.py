"""This module defines the faults of a run: how each is drawn, what it does, and whether the budget allows it.

The fault budget is the set of faults under which a correct broker can keep every configured guarantee.

Invariant: a fault that could break a guarantee by itself is allowed only in a run that is labelled `beyond`.
"""

from collections.abc import Callable
from functools import partial
from random import Random
from typing import Final, NamedTuple

import attrs

from odradek.core.types import MS, FileName, Instant
from odradek.sim.plans.plan import FaultPlan, Options, Plan
from odradek.sim.world import World, damage
from odradek.sim.world.aiming import AFTER_US, HOLD, TARGET, Aiming
from odradek.sim.world.bucket import BUCKET_FAULTS
from odradek.sim.world.disturbances import RESOLVER, Part
from odradek.sim.world.error_responses import ErrorResponses
from odradek.sim.world.formatting import format_for_joining
from odradek.sim.world.held_files import HOLD_FILES
from odradek.sim.world.host import WRONG_CLOCK_MS, Host
from odradek.sim.world.hung_reads import HANG_READS, NEXT_FILE
from odradek.sim.world.net import ACCEPT_NONE, LOSE_LARGE, PROXY_RESTART, Net, ResolverFault
from odradek.sim.world.randomness import between, chosen
from odradek.sim.world.settled import has_dynamic_voters, is_fully_replicated, quorum_survives_wipe, unsettled
from odradek.sim.world.socket import ERROR_RESPONSES
from odradek.sim.world.windows import REQUEST, SERVING, Window

REFUSALS_MAX: Final = 6

RESTORED: Final = "return from a snapshot"
"""The name of the disturbance of a disk that was put back to an earlier state."""

TAKE_SNAPSHOT: Final = "take_snapshot"
RESTORE_SNAPSHOT: Final = "restore_snapshot"

MTU_BYTES: Final = 1400
"""The largest message that a path with a wrong MTU carries."""

STABLE_MS: Final = 1500
"""The time between two network partitions, in which the cluster can recover."""


WIPE_TRIES: Final = 20
WIPE_EVERY_MS: Final = 500
"""The interval at which a pending loss of a disk is tried again, a limited number of times. A disk is lost only when
other nodes have all its data."""

WIPE_MS: Final = WIPE_TRIES * WIPE_EVERY_MS
"""A wipe that has not happened this long after its planned time is abandoned."""

AFTER_NOTE: Final = "after_note"
ON_NOTER: Final = "on_noter"
"""The options of an aimed fault. From its planned time on, the fault waits until any node emits the note or cue (see
`CUES`) in `AFTER_NOTE`, and then for `AFTER_US` microseconds. If `ON_NOTER` is true, it strikes the node that emitted
the note instead of the planned node."""

CUES: Final = {REQUEST: "sends ", SERVING: "receives "}
"""A cue, such as "sends AlterPartition", lets a fault wait for one API as it waits for a note. These are the prefixes
of the cues, by their group of windows."""


class Kind(NamedTuple):
    """A kind of fault has one function that draws its options, and one that applies it."""

    count_max: int
    """The maximum number of such faults drawn for one run; 0 if only a workload adds them."""
    draw: Callable[[Random], Options]
    apply: Callable[[Faults, Host, Options], None]
    beyond: bool = False
    """Whether the fault is beyond the budget: a single node cannot survive it without loss."""


class Faults:
    """This class injects the faults of a plan, and heals everything when the safety phase ends."""

    def __init__(self, world: World, net: Net, hosts: dict[str, Host], plan: Plan) -> None:
        self.world = world
        self.net = net
        self.hosts = hosts
        self.plan = plan
        self.rng = world.stream("faults")
        self.ended = False
        self.beyond = False
        """Whether a fault has struck that even a correct broker cannot survive without loss. Until then every rule is
        checked, even in a plan that has such faults."""
        self.damaged: list[Callable[[], None]] = []
        """The callbacks that run just before the first fault that even a correct broker cannot survive without loss."""
        self.on_risk: list[Callable[[], None]] = []
        """The callbacks that run before each act of an operator that may give up committed records."""
        self.lost_records_undetected = False
        """Whether damage has made a node lose records in a way that it cannot detect."""
        self.lost_power = False
        """Whether a machine of a cluster has lost power."""
        self.on_power_cut: list[Callable[[bool], None]] = []
        """Callbacks that run at each power cut. Their argument is whether every replica was in sync and has a copy
        elsewhere."""
        self.wiped: list[Callable[[Host], None]] = []
        """Called for each machine that lost its disk."""
        self.restored: list[Callable[[], None]] = []
        """Called before a disk returns to an earlier state. The callbacks in `wiped` follow."""
        self.one_machine_damaged: list[Callable[[], None]] = []
        """Called before damage that is within the budget, because the other machines have intact copies."""
        self.quorum_recovered: list[Callable[[Host], None]] = []
        """Called for a stopped node that an operator has made the only voter."""
        self.before_repair: list[Callable[[Host], object]] = []
        """Called for a stopped node before an operator's repair replaces its damaged files and its journals."""
        self.repaired: list[Callable[[Host, str], None]] = []
        """Called for each log of a stopped node that an operator has repaired, with the name of the log."""
        self.partitioned_until: Instant = -STABLE_MS * MS
        """The time at which the latest network partition ends."""
        self.gone: dict[str, None] = {}
        """The hosts that stay down, unless an operator starts them."""
        self.refusals: dict[str, int] = {}
        """By host: how many processes in a row halted before they were ready."""
        self.snapshots: dict[str, dict[FileName, bytes]] = {}
        """By host, the snapshot that was taken of its present disk."""
        self.aimed: dict[str, list[FaultPlan]] = {}
        """The faults that wait until a node emits a certain `Note` effect, by the text of that note."""
        for host in hosts.values():
            host.on_halt = partial(self._halted, host)
            host.on_note = partial(self.noted, host)
        self.aiming = Aiming(world, hosts, plan, self._strike)
        for fault in plan.faults:
            if TARGET in fault.options:
                continue
            act = self._aim if AFTER_NOTE in fault.options else self._strike
            world.plan_clock.at(fault.at_ms * MS, "fault", partial(act, fault))

    @property
    def needs_traffic(self) -> bool:
        """Whether a fault of the plan may wait for a window that `windows.Traffic` reports."""
        return self.aiming.has_faults or any(AFTER_NOTE in fault.options for fault in self.plan.faults)

    @property
    def is_time_to_end(self) -> bool:
        """Whether the faults have used up their time, or their part of the plan's budget of steps."""
        return self.have_used(100)

    def have_used(self, percent: int) -> bool:
        """Return whether the faults have used this much of their time or of their steps."""
        clock, steps_max = self.world.plan_clock, self.plan.fault_steps_max * percent // 100
        return clock.now >= self.plan.safety_ms * MS * percent // 100 or 0 < steps_max <= clock.steps

    def opened(self, window: Window) -> None:
        """Trigger the faults that wait for this window."""
        self.aiming.opened(window)
        if self.aimed and window.group in CUES:
            self.noted(window.host, CUES[window.group] + window.name, window.hold)

    def _aim(self, fault: FaultPlan) -> None:
        self.aimed.setdefault(fault.options[AFTER_NOTE], []).append(fault)

    def noted(self, host: Host, text: str, hold: Callable[[int], None] | None = None) -> None:
        """Handle a `Note` effect or a cue with this text from a node: trigger the first fault that waits for it, and
        all others that wait for it and were planned for the same time. `hold` delays the message of a cue."""
        waiting = self.aimed.get(text)
        first = waiting[0].at_ms if waiting and not self.ended and self.world.plan_clock.is_running else None
        while waiting and waiting[0].at_ms == first:
            fault = waiting.pop(0)
            if fault.options[ON_NOTER]:
                fault = attrs.evolve(fault, on=host.name)
            if fault.kind == HOLD and hold is not None:
                hold(fault.options["ms"] * MS)
            self.world.count("faults aimed by a note")
            self.world.after(int(fault.options[AFTER_US]) * 1000, "fault", partial(self._strike, fault))

    def _strike(self, fault: FaultPlan) -> None:
        kind = KINDS[fault.kind]
        host = self.hosts[fault.on]
        if self.ended or not is_allowed(fault, self.plan):
            self.world.count("faults refused by the budget")
            return
        self.world.step(fault.on, f"fault {fault.kind} {sorted(fault.options.items())}")
        self.world.count("faults")
        self.world.struck(fault.kind)
        if kind.beyond:
            self._exceed_budget()
        kind.apply(self, host, fault.options)

    def _exceed_budget(self) -> None:
        if not self.beyond:
            self.beyond = True
            for callback in self.damaged:
                callback()

    def risk_records(self) -> None:
        """Announce an act of an operator that may give up committed records."""
        self._exceed_budget()
        for callback in self.on_risk:
            callback()

    def damage(self, host: Host, files: str) -> None:
        """Flip one bit now, in a file whose name matches the pattern `files`."""
        self._strike(FaultPlan(at_ms=self.world.now // MS, kind="flip_rest", on=host.name, options={"files": files}))

    def damage_one_machine(self, host: Host, files: str) -> None:
        """Flip one bit as `damage` does, but within the budget. All other machines must be sound and in sync."""
        for callback in self.one_machine_damaged:
            callback()
        self.flip(host, {"files": files})

    def kill_permanently(self) -> None:
        """Kill the nodes in `plan.dead`, and never restart them. The other nodes have all their data."""
        for name in self.plan.dead:
            self.gone[name] = None
            self.world.step(name, "is gone for good")
            if self.hosts[name].node is not None:
                self.hosts[name].kill()
            self.world.disturbances.retire(name)

    # Crashes and restarts ----------------------------------------------------------------------------------------

    def crash(self, host: Host, options: Options, kind: str) -> None:
        """Apply a fault of the kind "kill", "power" or "remount": now, or when the next write is pending (at most two
        seconds later). The option `lingers_ms` delays the requests that a killed process has in flight."""
        fired: list[bool] = []
        struck_hosts = self.on_machine_of(host) if kind == "power" else [host]

        def now() -> None:
            if fired or self.ended:
                return
            fired.append(True)
            for struck in struck_hosts:
                self.world.after(int(options["lag_us"]) * 1000, "fault", partial(self._down, struck, options, kind))

        if options["pending"]:
            host.timed_disk.on_pending = now
            self.world.after(2000 * MS, "fault", now)
        else:
            now()

    def _down(self, host: Host, options: Options, kind: str) -> None:
        if self.ended:
            return
        was_running = host.node is not None
        if was_running:
            self.world.took_effect(kind)
            self.refusals.pop(host.name, None)
        if kind == "power":
            self.cut_power(host, int(options["mood"]))
        elif kind == "remount":
            self._lose_cache(partial(host.remount, int(options["mood"]), bool(options["noticed"])))
        elif was_running:
            self.net.linger(host.name, options.get("lingers_ms", 0))
            host.kill()
        if was_running:
            self.world.after(int(options["down_ms"]) * MS, "fault", lambda: self.up(host))

    def cut_power(self, host: Host, mood: int) -> None:
        self._lose_cache(partial(host.power, mood))

    def _lose_cache(self, lose: Callable[[], None]) -> None:
        """Let a machine lose its page cache by calling `lose`. The checkers treat each such loss as a power cut."""
        elsewhere = len(self.hosts) > 1 and not unsettled(self.hosts.values(), ())
        self.lost_power |= len(self.hosts) > 1
        lose()
        self.world.count("power cuts of a cluster in sync" if elsewhere else "power cuts")
        for callback in self.on_power_cut:
            callback(elsewhere)

    def wipe(self, host: Host, options: Options, tries: int = WIPE_TRIES) -> None:
        """Replace a node's disk by an empty one, as soon as the other nodes have all its data."""
        if self.ended or not tries:
            return
        hosts = self.hosts.values()
        is_safe = is_fully_replicated(hosts) and quorum_survives_wipe(host, hosts)
        if not is_safe or (self.plan.converts_voters and not all(map(has_dynamic_voters, hosts))):
            self.world.after(WIPE_EVERY_MS * MS, "fault", partial(self.wipe, host, options, tries - 1))
            return
        self.world.took_effect("wipe")
        self.replace_disk(host)
        format_for_joining(host)
        self.world.after(int(options["down_ms"]) * MS, "fault", lambda: self.up(host))

    def replace_disk(self, host: Host) -> None:
        """Give a machine an empty disk now, and leave its node down."""
        host.wipe()
        self.snapshots.pop(host.name, None)
        elsewhere = True
        for callback in self.on_power_cut:
            callback(elsewhere)
        for on_wiped in self.wiped:
            on_wiped(host)

    def restore_disk(self, host: Host, snapshot: dict[FileName, bytes]) -> None:
        """Put a snapshot back on the disk of a stopped node. The machine is not rebooted, and keeps its boot id."""
        for callback in self.restored:
            callback()
        host.disk.restore(snapshot)
        self.world.disturbances.record(host.name, Part.DISK_CONTENTS, RESTORED)
        self.world.step(host.name, "has the disk of an earlier time")
        for on_wiped in self.wiped:
            on_wiped(host)

    def take_snapshot(self, host: Host) -> None:
        """Keep the present state of a machine's disk, for `restore_snapshot`."""
        self.snapshots[host.name] = host.disk.snapshot()

    def restore_snapshot(self, host: Host, options: Options) -> None:
        """Kill a node and put its snapshot back, if it has one and the other nodes have all its data."""
        if host.name not in self.snapshots or not is_fully_replicated(self.hosts.values()):
            return
        self.world.took_effect(RESTORE_SNAPSHOT)
        host.kill()
        self.restore_disk(host, self.snapshots.pop(host.name))
        self.world.after(int(options["down_ms"]) * MS, "fault", lambda: self.up(host))

    def up(self, host: Host) -> None:
        """Start a process on the host, unless one is running or the host is permanently dead."""
        if host.node is not None or host.name in self.gone:
            return
        if host.timed_disk.fsync_failed:
            self.undo_failed_sync(host)
        elif host.timed_disk.failed and self.lost_power:
            # It will not vouch for its logs, so a replica that lost records in an earlier power cut may succeed it.
            elsewhere = False
            for callback in self.on_power_cut:
                callback(elsewhere)
        host.start()

    def undo_failed_sync(self, host: Host) -> None:
        """Drop the cached pages of a stopped node if its last sync has failed, as each process does that locks the data
        directory. That has the effect of loss mode 0. The other modes stand for a reboot."""
        if host.timed_disk.fsync_failed:
            self.cut_power(host, between(self.rng, 0, 9))

    def _halted(self, host: Host, why: str) -> None:
        """Restart a node that has halted, as a supervisor would. It stays down if it keeps halting after a fault that
        may have destroyed data, because it may then refuse to serve."""
        if why:
            self.world.count("halts after a fault")
            self.refusals[host.name] = 0 if host.served else self.refusals.get(host.name, 0) + 1
            if self.beyond and self.refusals[host.name] >= REFUSALS_MAX:
                self.world.interrupt()
                self.world.count("nodes that refused to serve beyond the budget")
                return
        down_ms_max = 400 if self.aiming.has_faults else 2000  # The next aimed fault waits for this node.
        self.world.after(between(self.rng, 50, down_ms_max) * MS, "fault", lambda: self.up(host))

    def give_up(self) -> None:
        """End the run: a node has lost records by damage, and cannot know it."""
        self.lost_records_undetected = True
        self.world.interrupt()
        self.world.count("nodes that lost records unawares beyond the budget")

    @property
    def given_up(self) -> bool:
        """Whether the run cannot go on: no node will ever serve again, or a node has lost records without detecting
        it."""
        if self.lost_records_undetected:
            return True
        if not self.beyond or len(self.refusals) < len(self.hosts):
            return False
        return all(self.refusals.get(name, 0) >= REFUSALS_MAX for name in self.hosts)

    def heal(self) -> None:
        """End all faults."""
        self.ended = True
        self.net.heal()
        if self.plan.steps_max:
            self._end_ahead_of_the_plan()
        for host in self.hosts.values():
            host.disk.capacity = host.capacity
            self.world.disturbances.end(host.name, Part.DISK_SPACE)
            host.disk.unreadable.clear()
            host.error_responses = None
            if host.bucket is not None:
                host.bucket.heal()
            timed_disk = host.timed_disk
            timed_disk.armed.clear()
            timed_disk.slow_until = timed_disk.hung_until = 0
            timed_disk.hung_reads.heal()
            timed_disk.held_files.heal()
            host.end_pause()
            self.world.after((100 if self.plan.short_ending else 2500) * MS, "fault", partial(self.up, host))

    def _end_ahead_of_the_plan(self) -> None:
        """End what the plan itself would have ended by `safety_ms`: the aimed faults, and errors of whole hours on a
        clock."""
        self.aiming.end()
        for host in self.hosts.values():
            if hours := round(host.skew_ms / WRONG_CLOCK_MS):
                host.move_clock(-hours * WRONG_CLOCK_MS)

    def part(self, host: Host, others: list[str], options: Options, kind: str) -> None:
        """Cut one node off from others, in one or both directions. Without the option `overlaps`, nothing happens
        if the last partition was too recent."""
        if self.world.now < self.partitioned_until + STABLE_MS * MS and not options.get("overlaps"):
            self.world.count("partitions that came too soon")
            return
        ms, direction = int(options["ms"]), options["way"]
        self.partitioned_until = self.world.now + ms * MS
        for other in others:
            if direction in ("in", "both"):
                self.net.block((other, host.name), ms, kind)
            if direction in ("out", "both"):
                self.net.block((host.name, other), ms, kind)

    def on_machine_of(self, host: Host) -> list[Host]:
        """Return a host and the others on its machine. They share their power, their wall clock and their link."""
        return [other for other in self.hosts.values() if other.plan.machine == host.plan.machine]

    def others(self, host: Host) -> list[str]:
        return [name for name in self.hosts if name != host.name]

    # Silent faults -----------------------------------------------------------------------------------------------

    def _victim(self, host: Host, options: Options, kind: str) -> FileName:
        """Choose a random file to damage: one that matches the option `files`, by default a segment. Returns "" if
        there is none."""
        files = damage.matching(host.disk, options.get("files", "*.log"))
        if not files:
            return ""
        self.world.took_effect(kind)
        return chosen(self.rng, files)

    def flip(self, host: Host, options: Options) -> None:
        """Flip one bit of a stored file: anywhere, or in the byte `header_byte` of its last batch."""
        if name := self._victim(host, options, "flip_rest"):
            at = between(self.rng, 0, len(host.disk.files[name].cache or b"") - 1)
            if "header_byte" in options:
                at = damage.last_batch_at(host.disk, name) + options["header_byte"]
            host.disk.flip(name, at, between(self.rng, 0, 7), self.world.now)

    def make_unreadable(self, host: Host, options: Options) -> None:
        if name := self._victim(host, options, "read_eio_sticky"):
            host.disk.make_unreadable(name, between(self.rng, 0, len(host.disk.files[name].cache or b"") - 1), 1)

    def misdirect(self, host: Host, options: Options) -> None:
        """Make the next write also land at a wrong position. With the option `files`, misdirect a past write."""
        if "files" not in options:
            _armed("misdirect")(self, host, options)
        elif name := self._victim(host, options, "misdirect"):
            damage.misplace(host.disk, name, self.rng, self.world.now)


def is_allowed(fault: FaultPlan, plan: Plan) -> bool:
    """Whether the configured guarantees can be kept despite this fault."""
    if fault.kind in ("wipe", RESTORE_SNAPSHOT):
        return len(plan.nodes) >= 3
    return plan.beyond or not KINDS[fault.kind].beyond


def _crash(rng: Random) -> Options:
    return {
        "down_ms": between(rng, 10, 3000),
        "pending": rng.random() < 0.7,
        "lag_us": between(rng, 0, 3000) if rng.random() < 0.7 else between(rng, 0, 50_000),
        "mood": between(rng, 0, 9),
    }


def _during(low: int, high: int) -> Callable[[Random], Options]:
    return lambda rng: {"ms": between(rng, low, high)}


def _draw_downtime(rng: Random) -> Options:
    return {"down_ms": between(rng, 10, 5000)}


def _none(rng: Random) -> Options:
    return {}


def _armed(kind: str) -> Callable[[Faults, Host, Options], None]:
    def apply(faults: Faults, host: Host, options: Options) -> None:
        host.timed_disk.armed[kind] = host.timed_disk.armed.get(kind, 0) + 1

    return apply


def _slow(faults: Faults, host: Host, options: Options) -> None:
    host.timed_disk.slow_until = faults.world.now + int(options["ms"]) * MS
    host.timed_disk.slow_factor = int(options["factor"])


def _hang(faults: Faults, host: Host, options: Options) -> None:
    host.timed_disk.hung_until = faults.world.now + int(options["ms"]) * MS


def _draw_hung_reads(rng: Random) -> Options:
    return {"ms": between(rng, 1000, 30_000), "files": chosen(rng, ("*", NEXT_FILE))}


def _hang_reads(faults: Faults, host: Host, options: Options) -> None:
    host.timed_disk.hung_reads.files = str(options["files"])
    faults.world.after(int(options["ms"]) * MS, "fault", host.timed_disk.hung_reads.heal)


def _draw_held_files(rng: Random) -> Options:
    return {"ms": between(rng, 100, 15_000), "files": chosen(rng, ("*", "*", "*.log", "journal/*", NEXT_FILE))}


def _hold_files(faults: Faults, host: Host, options: Options) -> None:
    host.timed_disk.held_files.files = str(options["files"])
    faults.world.after(int(options["ms"]) * MS, "fault", host.timed_disk.held_files.heal)


def _full(faults: Faults, host: Host, options: Options) -> None:
    host.disk.capacity = host.disk.used + int(options["room"])
    faults.world.disturbances.record(host.name, Part.DISK_SPACE, "full", faults.world.now + int(options["ms"]) * MS)

    def again() -> None:
        host.disk.capacity = host.capacity

    faults.world.after(int(options["ms"]) * MS, "fault", again)


def _pause(faults: Faults, host: Host, options: Options) -> None:
    if host.running:
        host.pause(int(options["ms"]))
        faults.world.took_effect("pause")


def _clog(faults: Faults, host: Host, options: Options) -> None:
    direction = str(options["way"])
    if direction in ("in", "both"):
        faults.net.block(("*", host.plan.machine), int(options["ms"]))
    if direction in ("out", "both"):
        faults.net.block((host.plan.machine, "*"), int(options["ms"]))


def _draw_large_loss(rng: Random) -> Options:
    return {"ms": between(rng, 1000, 40_000), "way": chosen(rng, ("out", *DIRECTIONS)), "bytes": MTU_BYTES}


def _lose_large(faults: Faults, host: Host, options: Options) -> None:
    if options["way"] in ("in", "both"):
        faults.net.lose_large(("*", host.plan.machine), int(options["bytes"]), int(options["ms"]))
    if options["way"] in ("out", "both"):
        faults.net.lose_large((host.plan.machine, "*"), int(options["bytes"]), int(options["ms"]))


def _accept_none(faults: Faults, host: Host, options: Options) -> None:
    faults.net.accept_none(host.plan.machine, int(options["ms"]))


def _restart_proxy(faults: Faults, host: Host, options: Options) -> None:
    faults.net.restart_proxy(host.plan.machine, int(options["ms"]))


def _draw_resolver_fault(rng: Random) -> Options:
    delay_ms, fails = chosen(rng, ((1, True), (5000, True), (500, False), (7000, False)))
    return {"ms": between(rng, 1000, 50_000), "delay_ms": delay_ms, "fails": fails}


def _break_resolver(faults: Faults, host: Host, options: Options) -> None:
    until = min(
        faults.world.now + int(options["ms"]) * MS, faults.world.plan_clock.world_time(faults.plan.safety_ms * MS)
    )
    faults.net.break_resolver(host.plan.machine, ResolverFault(until, int(options["delay_ms"]), bool(options["fails"])))


def _draw_error_responses(rng: Random) -> Options:
    return {"ms": between(rng, 1000, 10_000), "percent": chosen(rng, (15, 40)), "selection": between(rng, 0, 10**6)}


def _error_responses(faults: Faults, host: Host, options: Options) -> None:
    host.error_responses = host.error_responses or ErrorResponses(faults.world, host.name)
    host.error_responses.begin(options)


def _skew(faults: Faults, host: Host, options: Options) -> None:
    for struck in faults.on_machine_of(host):
        struck.move_clock(int(options["by_ms"]))
    faults.world.took_effect("skew")


def _stop(faults: Faults, host: Host, options: Options) -> None:
    if host.running:
        faults.world.took_effect("stop")
        host.stop()


def _write_back(faults: Faults, host: Host, options: Options) -> None:
    if host.disk.write_back():
        faults.world.took_effect("write_back")


def _draw_bucket_fault(rng: Random) -> Options:
    return {"ms": between(rng, 200, 12_000), "everywhere": rng.random() < 0.7}


def _apply_bucket_fault(kind: str, faults: Faults, host: Host, options: Options) -> None:
    if host.bucket is not None:
        host.bucket.begin_fault(kind, int(options["ms"]), "" if options["everywhere"] else host.name)


def bucket_faults(plan: Plan, rng: Random) -> tuple[FaultPlan, ...]:
    """Draw faults of the object store, for a workload that gives the machines a bucket. A plan draws none by itself."""
    return tuple(
        FaultPlan(
            at_ms=between(rng, 0, plan.safety_ms),
            kind=kind,
            on=chosen(rng, plan.nodes).name,
            options=_draw_bucket_fault(rng),
        )
        for kind in BUCKET_FAULTS
        for _ in range(chosen(rng, (0, 0, 1, 3)))
    )


DIRECTIONS: Final = ("in", "out", "both")

KINDS: Final[dict[str, Kind]] = {
    "kill": Kind(14, _crash, lambda f, host, options: f.crash(host, options, "kill")),
    "power": Kind(9, _crash, lambda f, host, options: f.crash(host, options, "power")),
    "remount": Kind(
        4,
        lambda rng: {**_crash(rng), "noticed": rng.random() < 0.25},
        lambda f, host, options: f.crash(host, options, "remount"),
    ),
    "stop": Kind(4, _none, _stop),
    "pause": Kind(6, _during(100, 6000), _pause),
    "skew": Kind(5, lambda rng: {"by_ms": between(rng, -60_000, 60_000)}, _skew),
    "clog": Kind(
        8,
        lambda rng: {"ms": between(rng, 50, 5000), "way": chosen(rng, DIRECTIONS)},
        _clog,
    ),
    "part": Kind(
        8,
        lambda rng: {**_during(200, 8000)(rng), "way": chosen(rng, DIRECTIONS), "other": between(rng, 0, 99)},
        lambda f, host, options: f.part(
            host, [f.others(host)[options["other"] % len(f.others(host))]], options, "part"
        ),
    ),
    "alone": Kind(
        4,
        lambda rng: {**_during(500, 12_000)(rng), "way": chosen(rng, DIRECTIONS)},
        lambda f, host, options: f.part(host, f.others(host), options, "alone"),
    ),
    "wipe": Kind(2, _draw_downtime, lambda f, host, options: f.wipe(host, options)),
    "reset": Kind(
        12,
        lambda rng: {"share": chosen(rng, (30, 60, 100)), "cut": between(rng, 0, 100)},
        lambda f, host, options: f.net.reset_some(host.name, options["share"] / 100, options["cut"] / 100),
    ),
    "refuse": Kind(2, _during(100, 3000), lambda f, host, options: f.net.refuse(host.name, int(options["ms"]))),
    LOSE_LARGE: Kind(0, _draw_large_loss, _lose_large),
    ACCEPT_NONE: Kind(0, _during(1000, 30_000), _accept_none),
    PROXY_RESTART: Kind(0, _during(100, 2500), _restart_proxy),
    RESOLVER: Kind(0, _draw_resolver_fault, _break_resolver),
    ERROR_RESPONSES: Kind(0, _draw_error_responses, _error_responses),
    TAKE_SNAPSHOT: Kind(0, _none, lambda f, host, options: f.take_snapshot(host)),
    RESTORE_SNAPSHOT: Kind(0, _draw_downtime, lambda f, host, options: f.restore_snapshot(host, options)),
    "write_back": Kind(20, _none, _write_back),
    "slow": Kind(6, lambda rng: {"ms": between(rng, 100, 5000), "factor": chosen(rng, (5, 50))}, _slow),
    "hang": Kind(2, _during(100, 4000), _hang),
    HANG_READS: Kind(0, _draw_hung_reads, _hang_reads),
    HOLD_FILES: Kind(0, _draw_held_files, _hold_files),
    "full": Kind(4, lambda rng: {"ms": between(rng, 100, 6000), "room": between(rng, 0, 3000)}, _full),
    "write_eio": Kind(2, _none, _armed("write_eio")),
    "fsync_fail": Kind(2, _none, _armed("fsync_fail")),
    "emfile": Kind(1, _none, _armed("emfile")),
    "read_eio": Kind(2, _none, _armed("read_eio"), beyond=True),
    "read_eio_sticky": Kind(2, _none, lambda f, host, options: f.make_unreadable(host, options), beyond=True),
    "flip_rest": Kind(3, _none, lambda f, host, options: f.flip(host, options), beyond=True),
    "flip_read": Kind(2, _none, _armed("flip_read"), beyond=True),
    "misdirect": Kind(2, _none, lambda f, host, options: f.misdirect(host, options), beyond=True),
    "stale_read": Kind(2, _none, _armed("stale_read"), beyond=True),
    HOLD: Kind(0, _during(100, 5000), lambda f, host, options: None),  # It is applied in its window.
    **{kind: Kind(0, _draw_bucket_fault, partial(_apply_bucket_fault, kind)) for kind in BUCKET_FAULTS},
}

BEYOND: Final = tuple(name for name, kind in KINDS.items() if kind.beyond)

LOSING_THE_CACHE: Final = ("power", "remount", "fsync_fail")
"""Faults that can take records which were written and not synced."""

AMONG_NODES: Final = ("part", "alone", "wipe")
"""Faults that need several nodes."""
