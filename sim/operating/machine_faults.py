"""The ways in which one machine of three may misbehave, according to the promise in `docs/reference/limits.md`.

Each fault is a program. It begins the fault, runs `Episode.endure` while the fault lasts, and then ends the fault as an
operator would. Unlike the faults of `world/faults.py`, these last until the other two machines have taken over.

A machine may have several nodes. Faults of one data directory (damage, a failed sync, a snapshot, a clone) strike only
`Episode.host`, and the others all nodes of its machine.

Invariant: a fault strikes only one machine, and leaves no hidden damage for the next episode.
"""

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple, Protocol

import attrs

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.types import MS, NodeId
from odradek.sim.clients.client import Client, Program, Sleep
from odradek.sim.operating.acts import Operator, wait_until
from odradek.sim.world import Violation
from odradek.sim.world.faults import MTU_BYTES
from odradek.sim.world.host import WRONG_CLOCK_MS, Host
from odradek.sim.world.hung_reads import NEXT_FILE
from odradek.sim.world.randomness import between, chosen
from odradek.sim.world.settled import is_fully_replicated

UNTIL_ENDED_MS: Final = 120_000
"""The duration of a fault that its program ends itself, and earlier."""
WAIT_MS: Final = 40_000
"""The longest wait for a node to stop, or to be in sync again."""
CLOCK_JUMP_WAIT_MS: Final = 12_000
"""The `clock.jump.wait.ms` of plans with these faults. It is short, so that a run also sees the deletions go on."""
TRICKLE_BYTES_PER_S: Final = (1000, 4000)
PROMPT_US: Final = 50_000
"""The longest delay of a message with which no probe times out."""
YEAR_MS: Final = 365 * 86_400_000


class Endure(Protocol):
    """Returns a program that checks for some seconds that the cluster serves its clients."""

    def __call__(self, padding_bytes: int = 0, must_move: bool = False, consumes: bool = False) -> Program:
        """The check pads its records with `padding_bytes`. With `must_move`, the faulty machine cannot serve such a
        client, so it must also lose the leadership of the partitions. With `consumes`, the check also fetches the
        oldest records."""


class Episode(NamedTuple):
    """The time in which one machine has one fault."""

    client: Client
    operator: Operator
    host: Host
    """A node of the machine that misbehaves."""
    endure: Endure

    @property
    def hosts(self) -> list[Host]:
        """All nodes of that machine."""
        return self.operator.faults.on_machine_of(self.host)


def dies(episode: Episode) -> Program:
    """Kill the process, or cut the power."""
    if episode.client.rng.random() < 0.5:
        _cut_power(episode)
    yield from is_killed(episode)


def is_killed(episode: Episode) -> Program:
    """Kill the process, which loses no page cache."""
    episode.operator.stop(episode.hosts)
    yield from episode.endure()


def stops(episode: Episode) -> Program:
    """Stop the process in order. One that has not ended when the fault does is killed."""
    episode.operator.shut_down(episode.hosts)
    yield from episode.endure()
    episode.operator.stop(episode.hosts)


def hangs(episode: Episode) -> Program:
    """Suspend the process."""
    for host in episode.hosts:
        host.pause(UNTIL_ENDED_MS)
    yield from episode.endure()
    for host in episode.hosts:
        host.end_pause()


def disk_hangs(episode: Episode, only_syncs_share: float = 0.5) -> Program:
    """Let no operation of the disk complete, or only no sync."""
    only_syncs = episode.client.rng.random() < only_syncs_share
    for host in episode.hosts:
        host.timed_disk.suspend(only_syncs=only_syncs)
    yield from episode.endure()
    for host in episode.hosts:
        host.timed_disk.resume()


def reads_hang(episode: Episode, files: str) -> Program:
    """Let no read of these files return (see `HungReads.files`), while writes work."""
    for host in episode.hosts:
        host.timed_disk.hung_reads.files = files
    yield from episode.endure(consumes=True)
    for host in episode.hosts:
        host.timed_disk.hung_reads.heal()


def loses_disk(episode: Episode) -> Program:
    """Restart the node with an empty disk."""
    for host in episode.hosts:
        episode.operator.faults.replace_disk(host)
    yield from _restart(episode)
    yield from episode.endure()


def damages_disk(episode: Episode) -> Program:
    """Flip bits in logs or in the commit journal, perhaps just before a crash. The disk is replaced in the end, unless
    the node has discarded all damaged bytes."""
    client, operator, host, endure = episode
    for _ in range(between(client.rng, 1, 3)):
        operator.faults.damage_one_machine(host, chosen(client.rng, ("*.log", "*.log", "journal/*")))
    if client.rng.random() < 0.3:
        _cut_power(episode)
    if host.node is None or client.rng.random() < 0.6:
        yield from _restart(episode)
    yield from endure()
    if any(file.corruptions for file in host.disk.files.values()):
        operator.faults.replace_disk(host)


def fails_sync(episode: Episode) -> Program:
    """Fail a sync, restart the node without a reboot, and later cut the power, which loses the pages of that sync."""
    _, operator, host, endure = episode
    operator.faults.gone[host.name] = None
    host.timed_disk.armed["fsync_fail"] = 1
    yield from endure()
    operator.stop([host])
    host.timed_disk.armed.clear()
    host.start()
    yield from wait_until(lambda: is_fully_replicated(operator.hosts), WAIT_MS)
    _cut_power(episode)


def returns_from_snapshot(episode: Episode) -> Program:
    """Put back an older state of the disk without a reboot, while the others run or while the whole cluster is down.
    The snapshot is that of a running node, or of one that had stopped in order."""
    client, operator, host, endure = episode
    if client.rng.random() < 0.4:
        yield from _stop_in_order(operator, [host])
    snapshot = host.disk.snapshot()
    operator.start([host])
    yield Sleep(between(client.rng, 100, 6000))
    yield from wait_until(lambda: is_fully_replicated(operator.hosts), WAIT_MS)
    stopped = chosen(client.rng, ([host], operator.hosts))
    if client.rng.random() < 0.5:
        yield from _stop_in_order(operator, stopped)
    operator.stop(stopped)
    operator.faults.restore_disk(host, snapshot)
    for starting in client.rng.sample(stopped, len(stopped)):
        yield Sleep(between(client.rng, 1, 300))
        operator.start([starting])
    yield from endure()


def is_cloned(episode: Episode) -> Program:
    """Start a second process on a copy of the disk, at another address. It must not take the node's registration.

    Some clones reach only their original, as when all disks are copied. Such a clone must find that one, and stop."""
    client, operator, host, endure = episode
    plan = attrs.evolve(host.plan, name=f"clone-{client.world.steps}")
    clone = Host(client.world, client.net, plan, operator.faults.plan.disk, Unwatched())
    clone.identity = host.identity
    clone.bucket = host.bucket
    clone.edits = {"listeners": plan.lives[0].config["listeners"].replace(f"//{host.name}:", f"//{clone.name}:")}
    clone.disk.restore(host.disk.snapshot())
    yield Sleep(between(client.rng, 1, 2000))
    registered = operator.evidence.image.brokers[NodeId(plan.node_id)].epoch
    # The clone looks only once for its original, whose response must not be late.
    is_prompt = client.net.delay_us[1] <= PROMPT_US and not client.net.machines.bytes_per_s
    is_isolated = is_prompt and client.rng.random() < 0.5
    for other in operator.hosts:
        if is_isolated and other is not host:
            client.net.block_new_connections((clone.name, other.name))
    clone.start()
    yield from endure()
    if is_isolated:
        if not (yield from wait_until(lambda: clone.halted is not None, WAIT_MS)):
            raise Violation("CloneStops", f"a copy of {host.name} keeps running, although it reaches its original")
        client.net.heal()
    if operator.evidence.image.brokers[NodeId(plan.node_id)].epoch != registered:
        raise Violation("LiveNodeStays", f"a second process has ended the registration of {host.name}")
    clone.kill()


def has_wrong_clock(episode: Episode) -> Program:
    """Set the clock far ahead or behind, under the running node or before a restart."""
    client, _, _, endure = episode
    error_ms = chosen(client.rng, (2 * WRONG_CLOCK_MS, YEAR_MS)) * chosen(client.rng, (1, -1))
    for host in episode.hosts:
        host.move_clock(error_ms)
    if client.rng.random() < 0.3:
        yield from _restart(episode)
    yield from endure()
    for host in episode.hosts:
        host.move_clock(-error_ms)


def shares_wrong_clock(episode: Episode) -> Program:
    """Set all clocks far ahead at once, as a faulty time server does, and correct them before the nodes' wait is over.
    The machine of the episode may restart in between."""
    client, operator, _, endure = episode
    error_ms = chosen(client.rng, (2 * WRONG_CLOCK_MS, YEAR_MS))
    duration_ms = between(client.rng, 4000, CLOCK_JUMP_WAIT_MS - 2000)
    corrected_at = client.world.now + duration_ms * MS

    def move_clocks(by_ms: int) -> None:
        for host in operator.hosts:
            host.move_clock(by_ms)

    move_clocks(error_ms)
    client.world.at(corrected_at, "fault", partial(move_clocks, -error_ms))
    if client.rng.random() < 0.5:
        yield from _restart(episode)
    yield from endure()
    yield from wait_until(lambda: client.world.now > corrected_at, CLOCK_JUMP_WAIT_MS)


def is_cut_off(episode: Episode, is_inbound: bool) -> Program:
    """Drop the packets of one direction, or only those of the connections that are opened in that direction."""
    client, _, host, endure = episode
    path = ("*", host.plan.machine) if is_inbound else (host.plan.machine, "*")
    if client.rng.random() < 0.3:
        client.net.block(path, UNTIL_ENDED_MS)
    else:
        client.net.add_firewall_rule(path, resets=client.rng.random() < 0.5)
    yield from endure()
    client.net.heal()


def loses_one_link(episode: Episode, peer: Host) -> Program:
    """Drop the packets between the machine and that of `peer`. Both still reach all other machines."""
    client, _, host, endure = episode
    client.net.block((host.plan.machine, peer.plan.machine), UNTIL_ENDED_MS)
    client.net.block((peer.plan.machine, host.plan.machine), UNTIL_ENDED_MS)
    yield from endure()
    client.net.heal()


def loses_large_messages(episode: Episode, is_outbound: bool, is_inbound: bool) -> Program:
    """Lose the large messages that the machine sends or receives. Heartbeats and probes are small, and arrive."""
    client, _, host, endure = episode
    if is_outbound:
        client.net.lose_large((host.plan.machine, "*"), MTU_BYTES, UNTIL_ENDED_MS)
    if is_inbound:
        client.net.lose_large(("*", host.plan.machine), MTU_BYTES, UNTIL_ENDED_MS)
    yield from endure(padding_bytes=MTU_BYTES, must_move=True)
    client.net.heal()


def has_slow_link(episode: Episode) -> Program:
    """Let the link of the machine carry a trickle, in which no large record arrives before its producer gives up."""
    client, _, host, endure = episode
    client.net.slow_down(host.plan.machine, chosen(client.rng, TRICKLE_BYTES_PER_S))
    yield from endure(padding_bytes=5 * max(TRICKLE_BYTES_PER_S), must_move=True)
    client.net.heal()


def accepts_no_connections(episode: Episode) -> Program:
    """Refuse or ignore new connections to the machine, while the open ones work. The checking client has none open."""
    client, _, host, endure = episode
    chosen(client.rng, (client.net.refuse, client.net.accept_none))(host.plan.machine, UNTIL_ENDED_MS)
    client.disconnect_all()
    yield from endure(must_move=True)
    client.net.heal()


def opens_no_connections(episode: Episode) -> Program:
    """Drop the machine's attempts to connect to others, while the connections that it has opened work."""
    client, _, host, endure = episode
    client.net.block_new_connections((host.plan.machine, "*"))
    yield from endure()
    client.net.heal()


def meets_a_restart(episode: Episode, fault: Callable[[Episode], Program]) -> Program:
    """Kill and start a node of another machine at the moment at which the fault begins."""
    client, operator, _, _ = episode
    other = chosen(client.rng, [host for host in operator.hosts if host not in episode.hosts])
    operator.stop([other])
    operator.start([other])
    yield from fault(episode)


LINK_FAULTS: Final[dict[str, Callable[[Episode], Program]]] = {
    "large messages lost both ways": partial(loses_large_messages, is_outbound=True, is_inbound=True),
    "large messages lost inbound": partial(loses_large_messages, is_outbound=False, is_inbound=True),
    "slow link": has_slow_link,
}
"""The faults after which a leader only looks idle or busy. A plan draws them separately, as its first episode."""

READ_FAULTS: Final[dict[str, Callable[[Episode], Program]]] = {
    "hung reads": partial(reads_hang, files="*"),
    "hung reads of one file": partial(reads_hang, files=NEXT_FILE),
}
"""The faults that no producer notices. A plan draws them separately too."""

RESTART_FAULTS: Final[dict[str, Callable[[Episode], Program]]] = {
    "hung disk during a restart": partial(meets_a_restart, fault=partial(disk_hangs, only_syncs_share=0)),
    "no new connections during a restart": partial(meets_a_restart, fault=accepts_no_connections),
}
"""These faults go beyond the promise, because a second node is not in sync. Only stored plans and tests have them."""

PROCESS_FAULTS: Final[dict[str, Callable[[Episode], Program]]] = {"killed process": is_killed, "clean stop": stops}
"""The ends of a process that lose no data, whatever state the cluster is in."""

LATENT_FAULTS: Final[dict[str, Callable[[Episode], Program]]] = {"no new outbound connections": opens_no_connections}
"""These faults seldom show in a calm cluster, which has all its connections. So only `lasting-fault` draws them."""

FAULTS: Final[dict[str, Callable[[Episode], Program]]] = {
    "death": dies,
    "hung process": hangs,
    "hung disk": disk_hangs,
    "lost disk": loses_disk,
    "damaged disk": damages_disk,
    "failed sync": fails_sync,
    "old snapshot": returns_from_snapshot,
    "clone": is_cloned,
    "wrong clock": has_wrong_clock,
    "wrong shared clock": shares_wrong_clock,
    "cut off inbound": partial(is_cut_off, is_inbound=True),
    "cut off outbound": partial(is_cut_off, is_inbound=False),
    "large messages lost": partial(loses_large_messages, is_outbound=True, is_inbound=False),
    "no new connections": accepts_no_connections,
    **LINK_FAULTS,
    **READ_FAULTS,
    **RESTART_FAULTS,
    **PROCESS_FAULTS,
    **LATENT_FAULTS,
}


def _cut_power(episode: Episode) -> None:
    for host in episode.hosts:
        episode.operator.faults.cut_power(host, between(episode.client.rng, 0, 9))


def _restart(episode: Episode) -> Program:
    episode.operator.stop(episode.hosts)
    yield Sleep(between(episode.client.rng, 1, chosen(episode.client.rng, (20, 3000))))
    episode.operator.start(episode.hosts)


def _stop_in_order(operator: Operator, hosts: list[Host]) -> Program:
    operator.shut_down(hosts)
    yield from wait_until(lambda: all(host.node is None for host in hosts), WAIT_MS)


class Unwatched:
    """The `Watcher` of a clone. It checks nothing, because only the clone's influence on the cluster is judged."""

    def began(self, host: Host) -> None:
        """Ignore the start."""

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Ignore the step."""

    def dies(self, host: Host, power: bool) -> None:
        """Ignore the end."""
