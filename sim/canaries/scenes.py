"""This module builds plans that trigger the bug of a stored trace in many of their variants, whatever the exact steps
of the core are.

A scene makes the necessary events coincide. It repeats its attempt many times in one run, lets a fault wait for a note,
or names the byte that it damages.

Invariant: a scene is a pure function. It replaces the faults of a plan or the whole plan, and draws from the plan's
seed.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

import attrs

from odradek.core.base.notes import REPLICA_COPIED_AGAIN, REPLICA_REMOVED
from odradek.core.config.tiering import ENABLE
from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.sim.canaries.overlaps import with_choices
from odradek.sim.canaries.scene_builder import CLIENT_OPTIONS, CRASH, TOPIC, Scene
from odradek.sim.clients.compacted_topics import TABLE
from odradek.sim.operating import everyday
from odradek.sim.operating.machine_faults import CLOCK_JUMP_WAIT_MS
from odradek.sim.operating.maintenance import REPLACE_BROKER
from odradek.sim.plans.draw import with_changing_voters
from odradek.sim.plans.plan import QUORUM_PORT, FaultPlan, Options, Plan, TopicPlan
from odradek.sim.workloads import (
    backlog,
    bad_machine,
    hand_written,
    lasting_fault,
    maintenance,
    namesakes,
    operator,
    shares,
    tiering,
    transactions,
)
from odradek.sim.workloads.controllers import dedicated
from odradek.sim.workloads.rot import JOURNALS
from odradek.sim.workloads.table import extended
from odradek.sim.world.held_files import HOLD_FILES
from odradek.sim.world.host import WRONG_CLOCK_MS
from odradek.sim.world.randomness import between, chosen, stream

DATA: Final = "*[2-9a-f]*-0/*.log"
"""A pattern for the segment files of partition 0 of any topic, except those of the metadata log, whose topic id is
1."""
MEMBER_OPTIONS: Final[Options] = {
    "group": "g1",
    "session_ms": 800,
    "rebalance_ms": 1000,
    "leaves": 30,
    "vanish": 0.0,
    "instance": "",
}
APPENDS_UNDONE: Final = "appends undone, the disk is full"
EPOCH_BYTE, TIME_BYTE = 14, 34
"""Of the header of a batch.  Its checksum covers only the second."""


def _hung_until_the_power_fails(plan: Plan) -> Plan:
    """Return a plan in which the disk of the first node repeatedly hangs for longer than a commit may take, and the
    power fails before the disk has caught up."""
    rng, on, faults = stream(plan.seed, "scene"), plan.nodes[0].name, []
    for period_ms in range(4000, plan.safety_ms - 9000, 9000):
        at_ms = period_ms + between(rng, 0, 1000)
        faults.append(FaultPlan(at_ms=at_ms, kind="hang", on=on, options={"ms": 6100}))
        faults.append(FaultPlan(at_ms=at_ms + 6000, kind="power", on=on, options=CRASH))
    return attrs.evolve(plan, faults=tuple(faults))


# Damage ------------------------------------------------------------------------------------------------------------


def _misplaced_decision(plan: Plan) -> Plan:
    """Return a plan with a misdirected write in the metadata log, which after restarts ends with changes of partitions.
    The node then stops cleanly, so that recovery does not scan that log."""
    scene = Scene(plan.seed, 1, 6000)
    scene.client("admin", 50, acts=["create", "grow", "alter"])
    scene.fault(3000, "misdirect", files=f"{METADATA_LOG}/*.log")
    scene.fault(3001, "stop")
    return scene.plan


def _misplaced_before_deletions(plan: Plan) -> Plan:
    """Return a plan in which a frame of the commit journal is also written over an older one, ahead of the frames that
    record new log start offsets. The node stops, and its clean-shutdown marker is damaged, so that it recovers from
    that journal. A consumer then reads from the beginning."""
    scene = Scene(plan.seed, 1, 6000, 8, {"retention.bytes": "1048576"})
    scene.configure(direct_sync_files=0, journal_bytes_max=1 << 26, checkpoint_bytes_max=1 << 28)
    scene.client("plain", 10, ops=60)
    scene.client("consumer", 20, ops=60)
    scene.client("admin", 50, ops=20, start_ms=3000, acts=["delete_records"])
    scene.fault(3300, "misdirect")
    scene.fault(3500, "stop")
    scene.fault(3600, "flip_rest", files="clean")
    scene.client("consumer", 20, ops=40, start_ms=4000)
    return scene.plan


def _unreadable_behind_a_hole(plan: Plan) -> Plan:
    """Return a plan in which a power cut strikes a segment whose first records are durable only in the commit journal.
    Large batches that were never synced follow them, and one of their bytes becomes unreadable."""
    scene = Scene(plan.seed, 1, 4000)
    scene.configure({"durability.interval.ms": "5000"}, direct_sync_files=0, journal_bytes_max=1 << 26)
    scene.client("plain", 20, ops=10)
    scene.client("plain", 5, ops=10, start_ms=2000, acks=1, pad_max=3000)
    scene.fault(1999, "slow", factor=200, ms=200)
    scene.fault(2000 + between(scene.rng, 10, 100), "power", mood=between(scene.rng, 0, 9))
    scene.fault(2200, "read_eio_sticky", files=DATA)
    return scene.plan


def _misplaced_while_a_follower_is_away(plan: Plan) -> Plan:
    """Return a plan in which the first batch that a follower misses is also written, by a misdirected write, over the
    first batch of the leader's file."""
    scene = Scene(plan.seed, 3, 16_000)
    scene.change(disk={"sector": 4096, "append_us_max": 50, "sync_us_max": 2000})
    scene.configure(recent_batches=1, fetch_trust_ms=100)
    for _ in range(2):
        scene.client("plain", 100, ops=5, pad_max=0)
    early, late = scene.plan.clients
    scene.change(clients=(early, attrs.evolve(late, start_ms=6000)))
    away = chosen(scene.rng, scene.names)
    scene.fault(3000, "kill", away, down_ms=12_000)
    scene.fault(5999, "misdirect", chosen(scene.rng, [name for name in scene.names if name != away]))
    return scene.plan


def _flipped_epoch(plan: Plan) -> Plan:
    scene = Scene(plan.seed, 1, 5000)
    scene.client("plain", 100, ops=10)
    scene.fault(3000, "flip_rest", files=DATA, header_byte=EPOCH_BYTE)
    scene.fault(3001, "kill")
    return scene.plan


def _rebalancing(seed: str, ms: int) -> Scene:
    """Return a scene in which a group goes through many generations. Its records stay in one segment, and the node does
    not replace its journal."""
    scene = Scene(seed, 1, ms)
    scene.configure({"offsets.topic.num.partitions": "1", "offsets.topic.segment.bytes": "1048576"})
    scene.configure(journal_bytes_max=1 << 26, checkpoint_bytes_max=1 << 28)
    for _ in range(2):
        scene.client("member", 100, **MEMBER_OPTIONS)
    return scene


def _damaged_journal_and_log(plan: Plan) -> Plan:
    """Return a plan that damages the journal frames that prove a group's records durable, and one of these records
    too."""
    scene = _rebalancing(plan.seed, 12_000)
    for _ in range(6):
        scene.aimed(5000, "generation begun", 50_000, "flip_rest", files=JOURNALS)
    scene.aimed(5000, "generation begun", 50_000, "flip_rest", files=DATA, header_byte=TIME_BYTE)
    scene.aimed(5000, "generation begun", 50_001, "kill")
    return scene.plan


def _damaged_new_journal_and_log(plan: Plan) -> Plan:
    """Return a plan that damages the journal right after a restart, when it has little more than its first frame, and
    also a record of a group."""
    scene = _rebalancing(plan.seed, 7000)
    scene.configure(certificate_ms=500, direct_sync_files=8)
    scene.aimed(3000, "generation begun", 50_000, "kill", down_ms=10)
    for _ in range(8):
        scene.aimed(3000, "ready", 5000, "flip_rest", files=JOURNALS)
    scene.aimed(3000, "ready", 5000, "flip_rest", files=DATA, header_byte=TIME_BYTE)
    scene.aimed(3000, "ready", 5001, "power", down_ms=10)
    return scene.plan


def _damaged_journal_before_a_torn_one(plan: Plan) -> Plan:
    """Return a plan in which a node is killed when its new journal has little more than its first frame. The next
    process loses power while it writes the first frame of its own journal. Then the older journal is damaged, and also
    a record of a group."""
    scene = _rebalancing(plan.seed, 7000)
    scene.configure(certificate_ms=500, direct_sync_files=8)
    scene.aimed(3000, "generation begun", 50_000, "kill", down_ms=10)
    scene.aimed(3000, "ready", 5000, "kill", down_ms=50)
    scene.aimed(3000, "ready", 10_000, "power", pending=True, lag_us=between(scene.rng, 50, 300), down_ms=600)
    for _ in range(16):
        scene.aimed(3000, "ready", 400_000, "flip_rest", files=JOURNALS)
    scene.aimed(3000, "ready", 400_000, "flip_rest", files=DATA, header_byte=TIME_BYTE)
    return scene.plan


def _damaged_while_it_joins(plan: Plan) -> Plan:
    """Return a plan in which a follower restarts, and finds damage while its leader's request to add it to the ISR is
    in flight."""
    scene = Scene(plan.seed, 3, 14_000)
    scene.change(net={"delay_us_min": 20_000, "delay_us_max": 60_000, "cuts": False})
    scene.configure(
        {
            "log.scrub.interval.ms": "1000",
            "broker.session.timeout.ms": "9000",
            "controller.quorum.fetch.timeout.ms": "5000",
        }
    )
    scene.client("plain", 100, ops=20)
    on = chosen(scene.rng, scene.names)
    scene.fault(6000, "kill", on, down_ms=2500)
    scene.aimed(8500, "isr change requested", 0, "flip_rest", on, files=DATA)
    for other in scene.names:
        scene.aimed(8500, "isr change requested", 0, "hang", other, ms=3000 * (other != on))
    return scene.plan


def _damaged_behind_a_late_fetch(plan: Plan) -> Plan:
    """Return a plan in which a follower's fetch hangs in the network. The follower connects again, finds damage, and
    empties its log. The fetch arrives while the follower is paused, before it has copied anything."""
    scene = Scene(plan.seed, 3, 17_000)
    scene.configure(
        {
            "log.scrub.interval.ms": "1000",
            "broker.session.timeout.ms": "9000",
            "replica.socket.timeout.ms": "2000",
            "replica.fetch.wait.max.ms": "50",  # Most fetches are then those of followers, and not those of voters.
        },
        replica_fetch_sessions=0,  # Without a session, each fetch names its offset.
    )
    scene.client("plain", 100, ops=10)
    scene.aimed(5000, "sends Fetch", 0, "hold", ms=7000)
    scene.aimed(5000, "sends Fetch", 2_500_000, "flip_rest", files=DATA, header_byte=TIME_BYTE)
    scene.aimed(5000, REPLICA_COPIED_AGAIN, 0, "pause", ms=6000)
    return scene.plan


def _damaged_beside_a_lost_disk(plan: Plan) -> Plan:
    """Return a plan in which one replica loses its disk, and the others find damage before the controller learns of
    that loss."""
    scene = Scene(plan.seed, 3, 12_000)
    scene.configure({"log.scrub.interval.ms": "1000", "broker.session.timeout.ms": "4000"})
    scene.configure({"min.insync.replicas": "1"})
    scene.client("plain", 100, ops=10)
    on = chosen(scene.rng, scene.names)
    scene.fault(6000, "wipe", on, down_ms=2000)
    for other in scene.names:
        if other != on:
            scene.fault(6100, "flip_rest", other, files=DATA, header_byte=TIME_BYTE)
    return scene.plan


def _metadata_damaged_beside_the_only_copies(plan: Plan) -> Plan:
    """Return a plan in which every broker loses a record of the metadata log. Only the controller keeps it."""
    scene = _controlled_by_n4(plan.seed, 5000)
    scene.configure(direct_sync_files=64)  # The commit journal gets no copies that would repair the damage.
    scene.client("plain", 100, ops=10)
    for name in ("n1", "n2", "n3"):
        scene.fault(4000, "flip_rest", name, files=f"{METADATA_LOG}/*.log")
        scene.fault(4001, "kill", name)
    return scene.plan


def _damaged_in_an_old_segment(plan: Plan) -> Plan:
    """Return a plan in which an isolated leader appends records that are never committed. Its recovery then stops at
    damage in its first segment, and the log is replicated again into files with the same names."""
    scene = Scene(plan.seed, 3, 10_000, 3, {"segment.bytes": "1024"})
    scene.configure(journal_bytes_max=1 << 26, checkpoint_bytes_max=1 << 28, direct_sync_files=8)
    for _ in range(3):
        scene.client("plain", 100, patience_ms=300)
    scene.fault(4000, "alone", ms=2500, way="both")
    for partition in range(3):
        scene.fault(5000, "flip_rest", files=f"*[2-9a-f]*-{partition}/{0:020}.log", header_byte=TIME_BYTE)
    scene.fault(5001, "kill", down_ms=2500)
    return scene.plan


def _removals_on_a_slow_disk(plan: Plan) -> Plan:
    scene = Scene(plan.seed, 1, 4000, 1, {"segment.bytes": "1024", "retention.bytes": "1"})
    scene.configure({"log.retention.check.interval.ms": "1000"})
    scene.client("plain", 50)
    return scene.plan


def _torn_before_a_swap(plan: Plan) -> Plan:
    """Return a plan in which the power fails while the journal has two unsynced frames: one with records, and one that
    records a compaction pass.

    Each pass merges the segments that the previous pass wrote. The sectors are large, so that a frame often survives
    whole.
    """
    scene = Scene(plan.seed, 1, 14_000)
    config = {"durability": "sync", "cleanup.policy": "compact", "segment.bytes": "1024"}
    scene.change(topics=(TopicPlan(name=TABLE[0], partitions=1, config=config),), workloads=("compaction",))
    scene.change(disk={"sector": 4096, "append_us_max": 50, "sync_us_max": 100_000})
    scene.configure({"log.cleaner.backoff.ms": "100", "log.cleaner.min.cleanable.ratio": "0"})
    scene.configure(journal_bytes_max=1 << 26, checkpoint_bytes_max=1 << 28)
    scene.configure(direct_sync_files=0, journal_range_bytes_max=1 << 20)
    for _ in range(3):
        scene.client("table-keeper", 10, keys=3, deletes=0.0, codec=0)
    for at_ms in scene.times(1500, 1000):
        scene.aimed(at_ms, "log compacted", 200, "power", down_ms=10, mood=2)
    return scene.plan


def _removals_behind_a_slow_sync(plan: Plan) -> Plan:
    """Return a plan in which only the journal frame that records a retention pass is synced slowly. Meanwhile a batch
    triggers a new journal, which describes one log per frame. The power fails before it has described all logs."""
    topic = {"segment.bytes": "1024", "retention.bytes": "1", "file.delete.delay.ms": "0"}
    scene = Scene(plan.seed, 1, 4000, 10, topic)
    scene.change(disk={"sector": 512, "append_us_max": 5, "sync_us_max": 20_000})
    scene.configure({"log.retention.check.interval.ms": "3000"}, checkpoint_bytes_max=1, checkpoint_logs_max=1)
    scene.client("plain", 1, ops=80, pad_max=400)
    scene.client("plain", 1, ops=1, start_ms=3100)
    scene.fault(2900, "slow", ms=1000, factor=5000)
    scene.aimed(2900, "segments deleted", 1, "slow", ms=0, factor=1)
    scene.aimed(2900, "receives Produce", 15_000, "power", mood=1)
    return scene.plan


def _start_beyond_the_files(plan: Plan) -> Plan:
    """Return a plan in which a follower's log start offset is in the middle of a batch, and a power cut loses that
    batch but keeps earlier ones."""
    scene = Scene(plan.seed, 3, 7000, 3, {"durability": "replicated", "retention.bytes": "1048576"})
    scene.configure({"log.retention.check.interval.ms": "60000"})
    scene.client("plain", 100, ops=25, records_max=20, pad_max=0)
    scene.client("consumer", 100, ops=40)
    scene.client("admin", 100, ops=30, acts=["delete_records"])
    on = chosen(scene.rng, scene.names)
    for _ in range(6):
        scene.aimed(0, "receives DeleteRecords", 500_000, "write_back", on)
    scene.fault(6000, "power", on, mood=1)
    return scene.plan


def _torn_and_then_full(plan: Plan) -> Plan:
    """Return a plan in which a power cut tears a journal frame. The next process finds no disk space for its journal,
    and is killed."""
    scene = Scene(plan.seed, 1, 9000, partitions=40)
    scene.change(disk={"sector": 512, "append_us_max": 50, "sync_us_max": 30_000})
    scene.configure(direct_sync_files=0, journal_range_bytes_max=1 << 20)
    scene.client("plain", 10, records_max=20, pad_max=100)
    for at_ms in scene.times(1500, 2500):
        scene.fault(at_ms, "power", down_ms=500, mood=2, pending=True, lag_us=between(scene.rng, 50, 2000))
        scene.fault(at_ms + 300, "full", ms=1200, room=between(scene.rng, 1500, 4000))
        scene.fault(at_ms + 1400, "kill")
    return scene.plan


def _power_cut_behind_a_full_disk(plan: Plan) -> Plan:
    """Return a plan in which a leader's disk can hold only the first of several batches, and the kernel writes that
    one back before it is truncated. The leader gets further batches, and loses power during the next sync."""
    scene = Scene(plan.seed, 3, 6000, topic={"durability": "replicated"})
    scene.change(disk={"sector": 512, "append_us_max": 5, "sync_us_max": 20_000})
    scene.configure(full_retry_ms=10, disk_reserve_bytes=4096)
    for _ in range(4):
        scene.client("plain", 10, ops=40, start_ms=2900, records_max=1, pad_max=0)
    for name in scene.names:
        scene.fault(3000, "hang", name, ms=40)
        scene.fault(3039, "full", name, ms=2, room=150)
        scene.fault(3039, "slow", name, ms=300, factor=200)
    for _ in range(4):
        scene.aimed(3000, APPENDS_UNDONE, 0, "write_back")
    scene.aimed(3000, APPENDS_UNDONE, 100_000, "power", mood=1)
    return scene.plan


def _undone_before_a_power_cut(plan: Plan) -> Plan:
    """Return a plan in which the disk of the only node can hold only the first of several batches of idempotent
    producers. The kernel writes that one back, and the power fails before its truncation is durable."""
    scene = Scene(plan.seed, 1, 4000)
    scene.change(disk={"sector": 512, "append_us_max": 5, "sync_us_max": 20_000}, tied=True)
    scene.configure(disk_reserve_bytes=4096)
    small = CLIENT_OPTIONS["plain"] | {"records_max": 1, "pad_max": 0}
    for _ in range(4):
        scene.client("idempotent", 10, ops=20, start_ms=2900, in_flight=1, first_sequence=0, **small)
    scene.fault(3000, "hang", ms=40)
    scene.fault(3039, "full", ms=2, room=150)
    scene.fault(3039, "slow", ms=300, factor=200)
    for _ in range(4):
        scene.aimed(3000, APPENDS_UNDONE, 0, "write_back")
    scene.aimed(3000, APPENDS_UNDONE, between(scene.rng, 10, 2000), "power", mood=1)
    return scene.plan


def _dead_letters_of_three_nodes(plan: Plan) -> Plan:
    """Return a plan in which every node leads a partition of a share group that rejects many records, while a client
    asks the nodes for the writers of their topics. Only one node leads the dead-letter topic."""
    scene = Scene(plan.seed, 3, 8000, 3)
    scene.change(short_ending=True)
    scene.client("plain", 100, ops=20)
    plan = extended(scene.plan, ["shares", "noted-clients"])
    clients = [
        attrs.evolve(client, start_ms=500, options=client.options | {"rejects": 0.5})
        if client.kind == shares.KIND
        else client
        for client in plan.clients
    ]
    return attrs.evolve(plan, topics=(scene.plan.topics[0], shares.DEAD_LETTER_TOPIC), clients=tuple(clients))


def _behind_a_deletion(seed: str) -> Scene:
    """Return a scene in which a follower restarts after the leader's log start offset has moved into the middle of a
    batch."""
    scene = Scene(seed, 3, 7000, 3, {"retention.bytes": "1048576"})
    scene.client("plain", 50, ops=30, start_ms=2000, records_max=20, pad_max=100)
    scene.client("consumer", 100, ops=40)
    scene.client("admin", 100, ops=20, start_ms=3000, acts=["delete_records"])
    scene.fault(1500, "kill", chosen(scene.rng, scene.names), down_ms=4000)
    return scene


def _full_behind_a_deletion(plan: Plan) -> Plan:
    """Return the plan of `_behind_a_deletion`, in which the follower's disk has no space for the first batch."""
    scene = _behind_a_deletion(plan.seed)
    scene.aimed(5000, "log of a replica reset", 0, "full", ms=500, room=400)
    return scene.plan


# Reads -------------------------------------------------------------------------------------------------------------


def _lookups_on_a_full_disk(plan: Plan) -> Plan:
    scene = Scene(plan.seed, 1, 12_000)
    scene.change(disk={"sector": 512, "append_us_max": 50_000, "sync_us_max": 20_000})
    scene.configure(full_retry_ms=100, disk_reserve_bytes=4096)
    scene.client("plain", 10, pad_max=1200)
    scene.client("consumer", 50)
    for _ in range(3):
        scene.client("admin", 10, acts=["first_since"])
    for at_ms in scene.times(1500, 400):
        scene.fault(at_ms, "full", ms=150, room=0)
    return scene.plan


def _starts_far_from_the_index(plan: Plan) -> Plan:
    """Return a plan in which the log start offset of each partition is in a closed segment, several reads after an
    index entry. After a restart, the final reader fetches all partitions together, while the cache holds only one
    index."""
    topic = {"segment.bytes": "4096", "index.interval.bytes": "2048", "retention.bytes": "1048576"}
    scene = Scene(plan.seed, 1, 5000, 4, topic)
    scene.configure(index_bytes_total=1, recovery_read_bytes=256)
    scene.client("plain", 10, ops=250)
    scene.client("consumer", 50, ops=100)
    scene.client("admin", 50, ops=20, acts=["delete_records"])
    scene.fault(4500, "stop")
    return scene.plan


def _leaders_cut_off(plan: Plan) -> Plan:
    """Return a plan in which clients still reach a leader that the other nodes have replaced, and often request
    metadata from a different node."""
    scene = Scene(plan.seed, 3, 14_000, 3)
    scene.configure({"broker.session.timeout.ms": "1500"})
    for _ in range(3):
        scene.client("plain", 100, patience_ms=300)
        scene.client("consumer", 100, trusting=True)
    scene.fault(4000, "alone", chosen(scene.rng, scene.names), ms=9000, way="both")
    for at_ms in scene.times(5000, 300):
        scene.shut_out(at_ms, chosen(scene.rng, scene.names), 200)
    return scene.plan


def _backlog_without_a_session(plan: Plan) -> Plan:
    """Return a plan in which n1 leads both partitions after the other brokers were killed. Every batch exceeds the size
    limit of a follower's fetch, so the backlog of the first partition lasts far longer than the producer of the second
    may wait."""
    scene = _controlled_by_n4(plan.seed, 6000, 2)
    scene.change(net={"delay_us_min": 20_000, "delay_us_max": 21_000, "cuts": False}, liveness_ms=2000)
    scene.configure({"replica.fetch.max.bytes": "1", "replica.lag.time.max.ms": "30000"}, replica_fetch_sessions=0)
    scene.client("plain", 1, ops=150, start_ms=5000, acks=0, topics=[[TOPIC, 1]])
    scene.client("steady", 1, ops=3, start_ms=5900, at=1, **CLIENT_OPTIONS["plain"])
    for other in ("n2", "n3"):
        scene.fault(2000, "kill", other, down_ms=1000)
    return scene.plan


def _returned_to_unchecked_metadata(plan: Plan) -> Plan:
    """Return a plan in which a broker restarts after it has missed many chunks of the metadata log. The integrity check
    of a chunk stays valid for only a few round trips."""
    scene = _controlled_by_n4(plan.seed, 5000)
    scene.change(net={"delay_us_min": 40_000, "delay_us_max": 41_000, "cuts": False})
    scene.configure(recovery_read_bytes=128, fetch_trust_ms=300)
    scene.client("admin", 1, ops=15, start_ms=2000, acts=["create", "alter"])
    scene.fault(2000, "kill", "n3", down_ms=2900)
    return scene.plan


def _raised_while_the_isr_shrinks(plan: Plan) -> Plan:
    """Return a plan in which the disk of a follower hangs, and then that of the leader. The leader learns no more
    metadata, and requests a smaller ISR."""
    scene = _controlled_by_n4(plan.seed, 14_000)
    scene.change(workloads=("insync",))
    scene.configure({"replica.lag.time.max.ms": "400", "replica.fetch.wait.max.ms": "50"})
    scene.client("insync-writer", 30, ops=1000)
    scene.client("insync-tuner", 100, ops=1000)
    for at_ms in scene.times(3000, 1200):
        first, *others = scene.rng.sample(("n1", "n2", "n3"), 3)
        scene.fault(at_ms, "hang", first, ms=900)
        for other in others:
            scene.fault(at_ms + 150, "hang", other, ms=700)
    return scene.plan


# Nodes that come and go --------------------------------------------------------------------------------------------


def _killed_while_registering(plan: Plan) -> Plan:
    """Return a plan in which the registration request of a killed process arrives after its successor has
    registered."""
    scene = Scene(plan.seed, 3, 16_000)
    scene.change(tied=True)
    for at_ms in scene.times(4000, 4000):
        scene.fault(at_ms, "kill", chosen(scene.rng, scene.names), down_ms=10)
        scene.aimed(at_ms, "sends BrokerRegistration", 0, "kill", down_ms=10, lingers_ms=2000)
    return scene.plan


def _voters(seed: str, ms: int) -> Scene:
    scene = Scene(seed, 3, ms)
    scene.plan = with_changing_voters(scene.plan)
    return scene


def _controlled_by_n4(seed: str, ms: int, partitions: int = 1) -> Scene:
    """Return a scene with three brokers and the dedicated controller n4, so that a fault can hit either role alone."""
    scene = Scene(seed, 3, ms, partitions)
    scene.plan = dedicated(scene.plan, 1, scene.rng)
    scene.configure({"controller.quorum.fetch.timeout.ms": "9000"})
    return scene


def _expired_while_one_broker_runs(plan: Plan) -> Plan:
    """Return a plan in which all brokers go down and only one restarts, which is too few to commit. Its records are
    also in the bucket of tiered storage, and expire."""
    config = {ENABLE: "true", "durability": "sync", "min.insync.replicas": "2", "segment.bytes": "1024"}
    config |= {"retention.ms": "6000", "retention.bytes": "1048576"}
    scene = _controlled_by_n4(plan.seed, 12_000)
    scene.plan = tiering.extend(scene.plan, scene.rng)
    scene.change(topics=(TopicPlan(name=TOPIC, partitions=1, config=config),))
    scene.change(workloads=("tiering",), clients=(), faults=())
    scene.configure({"log.retention.check.interval.ms": "500"})
    scene.client("plain", 50, ops=30)
    returns = chosen(scene.rng, scene.names)
    for name in scene.names:
        scene.fault(5000, "kill", name, down_ms=1000 if name == returns else 6000)
    return scene.plan


def _uploading(seed: str) -> Scene:
    """Return a scene in which one node uploads often, and keeps no uploaded record on its disk."""
    config = {ENABLE: "true", "durability": "sync", "segment.bytes": "1024", "local.retention.bytes": "0"}
    config |= {"local.retention.ms": "-2", "retention.ms": "-1", "retention.bytes": "-1"}
    scene = Scene(seed, 1, 8000)
    scene.plan = tiering.extend(scene.plan, scene.rng)
    scene.change(topics=(TopicPlan(name=TOPIC, partitions=1, config=config),))
    scene.change(workloads=("tiering",), clients=(), faults=())
    scene.configure({"log.retention.check.interval.ms": "300", "remote.log.manager.task.interval.ms": "300"})
    scene.client("plain", 100, ops=60)
    return scene


def _hung_while_its_manifest_is_replaced(plan: Plan) -> Plan:
    """Return a plan in which the brokers hang in turn, each until the janitor has deleted the manifest that it knows.
    Their local retention becomes due meanwhile, so they look for that manifest as soon as they resume."""
    config = {ENABLE: "true", "durability": "sync", "segment.bytes": "1024", "local.retention.ms": "3000"}
    config |= {"local.retention.bytes": "-2", "retention.ms": "-1", "retention.bytes": "-1"}
    scene = _controlled_by_n4(plan.seed, 30_000)
    scene.plan = tiering.extend(scene.plan, scene.rng)
    scene.change(topics=(TopicPlan(name=TOPIC, partitions=1, config=config),))
    scene.change(workloads=("tiering",), clients=(), faults=())
    scene.configure({"log.retention.check.interval.ms": "300", "remote.log.manager.task.interval.ms": "300"})
    scene.configure({"remote.storage.description.interval.ms": "0"})
    scene.client("plain", 150)
    for name, at_ms in zip(scene.names, scene.times(4000, 8000), strict=False):
        scene.fault(at_ms, "pause", name, ms=6000)
        scene.fault(at_ms + 5900, "hang", name, ms=1000)  # The new metadata must not win the race.
    return scene.plan


def _stalled_before_its_commits(plan: Plan) -> Plan:
    """Return a plan in which a producer of version 2 of transactions often waits for longer than its timeout."""
    scene = Scene(plan.seed, 1, 8000)
    scene.plan = transactions.extend(scene.plan, scene.rng)
    habits: Options = {"dialect": "v2", "timeout_ms": 1000, "stalls": 0.2, "aborts": 0.0, "dies": 0.0, "delays": 0.0}
    clients = [attrs.evolve(client, options=client.options | habits) for client in scene.plan.clients]
    scene.change(workloads=("transactions",), clients=tuple(client for client in clients if client.kind == "source"))
    return scene.plan


def _more_partitions_than_cached_chunks(plan: Plan) -> Plan:
    """Return a plan whose final reader visits twelve tiered partitions in turn, while the cache holds one chunk."""
    scene = _uploading(plan.seed)
    scene.change(workloads=("backlog", "tiering"), clients=(), safety_ms=4000, short_ending=True)
    scene.change(net=scene.plan.net | {"delay_us_min": 40_000, "delay_us_max": 50_000})
    scene.configure({"remote.log.index.file.cache.total.size.bytes": "4000"})
    scene.configure({"remote.storage.description.interval.ms": "0", "remote.storage.upload.interval.ms": "-1"})
    sizes: Options = {"partitions": 12, "batches": 2, "batch_bytes": 3000, "segment_batches": 1}
    scene.client(backlog.NAME, 200, ops=1, acts=[[backlog.FREE_DISKS, True]], **sizes)
    return scene.plan


def _restored_while_puts_are_damaged(plan: Plan) -> Plan:
    scene = _uploading(plan.seed)
    scene.change(workloads=("tiering", "tiering-restore"))
    scene.configure({"remote.storage.description.interval.ms": "1000"})
    scene.client("restorer", 20, ops=200, start_ms=2000)
    scene.fault(2000, "bucket_damaging", ms=5000, everywhere=True)
    return scene.plan


def _metadata_damaged_after_uploads(plan: Plan) -> Plan:
    scene = _uploading(plan.seed)
    scene.fault(7000, "flip_rest", files=f"{METADATA_LOG}/*.log")
    scene.fault(7001, "stop")
    return scene.plan


def _moved_while_both_replicas_are_away(plan: Plan) -> Plan:
    """Return a plan in which one broker loses its disk, a second is fenced before it, and the first restarts first.
    Some partitions have only these two replicas, and get a third while both are down."""
    scene = _controlled_by_n4(plan.seed, 12_000)
    scene.change(topics=(attrs.evolve(scene.plan.topics[0], partitions=3),))
    scene.configure({"min.insync.replicas": "1"})
    scene.client("plain", 50, ops=15)
    for _ in range(4):
        scene.client("mover", 100, ops=8)
    scene.fault(5000, "wipe", "n2", down_ms=4000)
    scene.fault(5001, "kill", "n3", down_ms=6000)
    return scene.plan


def _stopped_while_a_moved_log_is_removed(plan: Plan) -> Plan:
    """Return a plan in which replicas move away and back. A broker stops whenever it removes one, while another program
    holds the later segments of that log."""
    scene = _controlled_by_n4(plan.seed, 20_000)
    scene.change(topics=(TopicPlan(name=TOPIC, partitions=1, config={"durability": "sync", "segment.bytes": "1024"}),))
    scene.change(tied=True)
    scene.configure({"min.insync.replicas": "1"})
    scene.client("plain", 30, ops=60)
    scene.client("mover", 500, start_ms=3000)
    for at_ms in scene.times(3000, 4000):
        scene.aimed(at_ms, REPLICA_REMOVED, 1, HOLD_FILES, files="*[2-9a-f]*-0/*[1-9].log", ms=1500)
        scene.aimed(at_ms, REPLICA_REMOVED, 2, "stop")
    return scene.plan


def _stopped_while_another_returns(plan: Plan) -> Plan:
    """Return a plan in which a fenced broker sends a heartbeat between the two heartbeats of a leader that shuts down.

    The controller's disk hangs, so the unfencing is not committed. The broker's disk hangs too, so it does not learn of
    the shutdown.
    """
    scene = _controlled_by_n4(plan.seed, 7000)
    scene.change(tied=True)
    scene.fault(3000, "pause", "n3", ms=2500)
    for either_leads in ("n1", "n2"):
        scene.fault(5450, "stop", either_leads)
    for name in ("n3", "n4"):
        scene.fault(5495, "hang", name, ms=500)
    return scene.plan


def _damaged_behind_old_metadata(plan: Plan) -> Plan:
    """Return a plan in which a broker with stale metadata finds damage.

    n3 restarts outside both the ISR and the ELR, and loses its link to the controller. It joins the ISR, and n2 leaves
    it. Then n3 finds damage, and moves from the ISR to the ELR. The first kill of n2 makes sure that n1 leads.
    """
    scene = _controlled_by_n4(plan.seed, 10_000)
    scene.configure({"log.scrub.interval.ms": "1000", "broker.session.timeout.ms": "9000"})
    scene.client("plain", 50, ops=15)
    scene.fault(2000, "kill", "n3", down_ms=3000)
    scene.fault(2500, "kill", "n2")
    scene.aimed(5000, "ready", 0, "part", "n4", ms=4500, way="both", other=scene.names.index("n3"))
    scene.aimed(5000, "ready", 500_000, "kill", "n2", down_ms=4000)
    scene.aimed(5000, "ready", 1_000_000, "flip_rest", "n3", files=DATA, header_byte=TIME_BYTE)
    return scene.plan


def _unfenced_behind_old_metadata(plan: Plan) -> Plan:
    """Return a plan in which a client reaches a deposed group coordinator that has stale metadata.

    n1 is the coordinator, and alone in the ISR. It is fenced, the other brokers restart and accept offset commits, and
    n1 is unfenced. Its disk hangs, so it learns none of this. Then the client can reach only n1.
    """
    scene = _controlled_by_n4(plan.seed, 9000)
    scene.configure({"offsets.topic.num.partitions": "1"})
    scene.client("committer", 50, steady=True, keeps_ms=0, visited=False, script=["commit", *["look"] * 7])
    for other in ("n2", "n3"):
        scene.fault(2500, "kill", other, down_ms=2500)
        scene.shut_out(7500, other, 1500)
    scene.fault(3500, "hang", ms=5500)
    scene.fault(3500, "pause", ms=3000)
    scene.shut_out(3500, "n1", 4000)
    return scene.plan


def _coordinator_cut_off(plan: Plan, moves: bool) -> Plan:
    """Return a plan in which n1, the group coordinator and the only member of the ISR, loses its connections. The other
    brokers restart and accept offset commits. Then the client can reach only n1.

    With `moves`, the partition often has two replicas, and later gets the third.
    """
    scene = _controlled_by_n4(plan.seed, 9000)
    scene.configure({"offsets.topic.num.partitions": "1", "broker.session.timeout.ms": "15000"})
    scene.client("committer", 50, steady=True, keeps_ms=0, visited=False, script=["commit", *["look"] * 7])
    for _ in range(4 * moves):
        scene.client("mover", 100, ops=8, topics=[[OFFSETS_TOPIC, 1]])
    for other in ("n2", "n3"):
        scene.fault(2500, "kill", other, down_ms=1500)
        scene.shut_out(7500, other, 1500)
    scene.fault(3500, "refuse", "n4", ms=500)  # So n1 looks dead: it has no connection, and refuses new ones.
    scene.fault(3950, "alone", ms=5050, way="both")
    scene.fault(3500, "kill", "n4", down_ms=10)
    scene.shut_out(3500, "n1", 4000)
    return scene.plan


def _recreated_without_the_coordinator(plan: Plan, hangs: bool) -> Plan:
    """Return a plan in which a topic is deleted and created again, while a group's coordinator learns nothing of it.

    With `hangs`, the coordinator hangs until another broker has replaced it. Otherwise it stays the coordinator, and
    only its link to the controller is down.
    """
    scene = _controlled_by_n4(plan.seed, 9000)
    scene.configure({"offsets.topic.num.partitions": "1", "broker.session.timeout.ms": "4000" if hangs else "9000"})
    scene.client(namesakes.KIND, 500, ops=2, timeout_ms_max=200)
    scene.change(workloads=(*scene.plan.workloads, "namesakes"), short_ending=True)
    if hangs:
        scene.configure({"replica.fetch.wait.max.ms": "100"})  # The first commit is acknowledged before the pause.
        scene.aimed(0, "receives OffsetCommit", 150_000, "pause", ms=6000)
    else:
        scene.aimed(0, "receives OffsetCommit", 1, "part", ms=6000, way="both", other=2)
    return scene.plan


def _elected_again_while_writing(plan: Plan) -> Plan:
    """Return a plan in which n1 is alone in the ISR, and only its last append hangs. Before that append completes, n1
    is fenced and elected again, and the other brokers restart and fetch."""
    scene = _controlled_by_n4(plan.seed, 9000)
    scene.change(liveness_ms=5000)
    scene.client("plain", 1, ops=1, start_ms=3000, acks=1)
    scene.client("steady", 1, ops=1, start_ms=9000, at=0, **CLIENT_OPTIONS["plain"])
    for other in ("n2", "n3"):
        scene.fault(2000, "kill", other, down_ms=4500)
    scene.fault(3000, "hang", ms=5500)
    scene.aimed(3000, "receives Produce", 1, "hang", ms=0)
    scene.fault(3800, "pause", ms=2000)
    return scene.plan


def _stopped_while_creating(plan: Plan) -> Plan:
    """Return a plan in which the node begins to shut down while it syncs a new topic. Its slow disk leaves the client
    time to send a request about that topic."""
    scene = Scene(plan.seed, 1, 12_000)
    scene.change(disk={"sector": 512, "append_us_max": 50, "sync_us_max": 100_000})
    scene.client("admin", 10, ops=300, acts=["create", "delete", "look", "look"])
    for at_ms in scene.times(1000, 1500):
        scene.aimed(at_ms, "receives CreateTopics", 1, "stop")
    return scene.plan


def _stopped_while_fetching_a_snapshot(plan: Plan) -> Plan:
    scene = _voters(plan.seed, 24_000)
    scene.change(clients=(), voters=tuple(scene.names), tied=True)
    scene.change(disk={"sector": 512, "append_us_max": 50, "sync_us_max": 100_000})
    scene.configure(metadata_snapshot_bytes=500)
    scene.client("admin", 100, acts=["create", "delete", "alter"])
    for at_ms in scene.times(4000, 5000):
        scene.fault(at_ms, "kill", chosen(scene.rng, scene.names), down_ms=2500)
        scene.aimed(at_ms, "fetching a metadata snapshot", between(scene.rng, 0, 5000), "stop")
    return scene.plan


def _stopped_while_storing_a_snapshot(plan: Plan) -> Plan:
    """Return a plan in which a node with a slow disk is stopped whenever it begins to store a metadata snapshot."""
    scene = Scene(plan.seed, 1, 8000)
    scene.change(disk={"sector": 512, "append_us_max": 50, "sync_us_max": 30_000}, tied=True, short_ending=True)
    scene.configure(metadata_snapshot_bytes=1)
    scene.client("admin", 200, acts=["create", "delete", "alter"])
    for at_ms in scene.times(2000, 1500):
        scene.aimed(at_ms, "metadata snapshot", 1, "stop")
    return scene.plan


def _new_disk_among_private_names(plan: Plan) -> Plan:
    """Return a plan in which a node loses its disk after the metadata log was cleaned. The quorum's leader announces a
    name that only its own machine resolves, and in some variants it is the only bootstrap server."""
    scene = Scene(plan.seed, 3, 8000)
    names = tuple(scene.names)
    scene.change(voters=names, short_ending=True)
    scene.plan = hand_written.with_addresses(scene.plan, hand_written.PRIVATE, "", names[:1])
    scene.configure(metadata_snapshot_bytes=500)
    scene.client("admin", 100, ops=20, acts=["create", "delete", "alter"])
    scene.fault(5000, "wipe", "n3", down_ms=300)
    return scene.plan


def _killed_while_voters_change(plan: Plan) -> Plan:
    """Return a plan in which the power fails when the removal of a voter has reached only the leader's disk. The
    quorum starts with n1 as its only voter, and a client adds and removes voters at random."""
    scene = _voters(plan.seed, 30_000)
    scene.change(clients=(), voters=("n1",))
    scene.configure(metadata_snapshot_bytes=1 << 26)
    scene.client("registrar", 200, free_ms=0, direct=True)
    for at_ms in scene.times(3000, 1500):
        scene.aimed(at_ms, "receives RemoveRaftVoter", 100, "power", down_ms=100)
    return scene.plan


def _first_controller_replaced(plan: Plan) -> Plan:
    """Return a plan in which the disk of n1 is replaced, while its settings name no other controller. Its next restart
    has the settings with which it can join."""
    scene = _voters(plan.seed, 9000)
    first, *others = scene.plan.nodes
    life = first.lives[0]
    only_itself = attrs.evolve(life, config=life.config | {"controller.quorum.bootstrap.servers": f"n1:{QUORUM_PORT}"})
    first = attrs.evolve(first, lives=(only_itself, only_itself, life, life, life))
    scene.change(clients=(), voters=tuple(scene.names), nodes=(first, *others))
    scene.client("plain", 100)
    scene.fault(3000, "wipe", down_ms=300)
    scene.fault(7000, "kill")
    return scene.plan


def _killed_before_its_first_fetch(plan: Plan) -> Plan:
    """Return a plan in which node n3 is killed after it has stored who leads the quorum, but before it has stored any
    of the metadata log. After its restart it therefore knows no voter."""
    scene = _voters(plan.seed, 4000)
    scene.change(clients=(), voters=("n1",))
    scene.fault(0, "kill", "n3", down_ms=2500)
    scene.aimed(2400, "quorum role", between(scene.rng, 100, 3000), "kill", "n3", down_ms=100)
    return scene.plan


def _grown_before_and_after_a_recovery(plan: Plan) -> Plan:
    """Return a plan in which topics keep getting partitions while the quorum is lost. It is recovered on a node that
    may have missed the last of them, which are then added again."""
    scene = Scene(plan.seed, 3, 14_000)
    for _ in range(4):
        scene.client("admin", 600, acts=["create", "grow"])
    scene.client(operator.KIND, 100, ops=1, start_ms=3000, incidents=[["quorum", True]])
    scene.change(beyond=True, short_ending=True, workloads=("operator",))
    return scene.plan


def _grown_on_brokers_that_outlive_the_quorum(plan: Plan) -> Plan:
    """Return the same incident on the nodes of `plan`, whose brokers are no voters, and so keep running."""
    return attrs.evolve(_grown_before_and_after_a_recovery(plan), nodes=plan.nodes)


def _lost_voter_meets_a_new_machine(plan: Plan) -> Plan:
    """Return a plan in which the operator recovers a static quorum, and may let a lost voter keep its disk. That voter
    and the new machine then reach each other, but not the survivor."""
    scene = Scene(plan.seed, 3, 14_000)
    scene.client(operator.KIND, 100, ops=1, start_ms=3000, incidents=[["quorum", False]])
    # This is the operator's own first draw, which selects the survivor.
    survivor, _, _ = stream(plan.seed, "client", scene.plan.clients[0].name).sample(scene.names, 3)
    scene.shut_out(3000, survivor, 11_000)
    scene.change(beyond=True, short_ending=True, workloads=("operator",))
    return scene.plan


def _wiped_under_a_dead_leader(plan: Plan) -> Plan:
    """Return a plan in which a replica is killed while it copies its damaged log again. The operator then replaces the
    other two disks, and one of these brokers registers before the session of the dead leader has expired."""
    scene = Scene(plan.seed, 3, 26_000)
    scene.client(operator.KIND, 100, ops=1, start_ms=12_000, incidents=[["replicas", False]])
    scene.client("plain", 30, ops=60)
    scene.configure({"log.scrub.interval.ms": "1000", "replica.fetch.max.bytes": "200"})
    scene.plan = dedicated(scene.plan, 1, scene.rng)
    # This is the operator's own first draw, which selects the broker that keeps its disk.
    copying, fenced, _ = stream(plan.seed, "client", scene.plan.clients[0].name).sample(scene.names, 3)
    scene.fault(5000, "flip_rest", copying, files=DATA, header_byte=TIME_BYTE)
    scene.aimed(5000, REPLICA_COPIED_AGAIN, 60_000, "kill", down_ms=60_000)
    scene.fault(10_000, "kill", fenced, down_ms=60_000)
    scene.change(short_ending=True, workloads=("operator",))
    return scene.plan


def _unsynced_records(plan: Plan) -> Scene:
    """Return a scene with a separate controller, in which three brokers acknowledge records without a sync."""
    scene = Scene(plan.seed, 3, 14_000, topic={"durability": "replicated"})
    scene.client("plain", 30, ops=20)
    scene.plan = dedicated(scene.plan, 1, scene.rng)
    scene.change(short_ending=True)
    return scene


def _only_a_follower_keeps_its_cache(plan: Plan) -> Plan:
    """Return a plan in which one broker is killed, while the others lose their records in a power cut."""
    scene = _unsynced_records(plan)
    scene.fault(6000, "kill", "n1")
    for name in ("n2", "n3"):
        scene.fault(6000, "power", name, down_ms=4000, mood=1)
    return scene.plan


def _returns_after_a_loss(plan: Plan) -> Plan:
    """Return a plan in which a power cut leaves n3 with a stored high watermark, and the others without those records.
    They elect a leader and commit other records before n3 returns."""
    scene = Scene(plan.seed, 3, 13_000, topic={"durability": "replicated", "unclean.leader.election.enable": "true"})
    scene.plan = dedicated(scene.plan, 1, scene.rng)
    scene.change(tied=True, short_ending=True)
    scene.client("plain", 300)
    scene.fault(7499, "write_back", "n3")
    scene.fault(7500, "power", "n3", down_ms=4500)
    for name in ("n1", "n2"):
        scene.fault(7600, "power", name, mood=1)
    return scene.plan


def _only_n3_stays_eligible(plan: Plan) -> Scene:
    """Return a scene in which n1 and then n2 lose their records in power cuts. The caller ends n3 in between."""
    scene = _unsynced_records(plan)
    scene.fault(4000, "power", "n1", down_ms=4500, mood=1)
    scene.fault(6600, "power", "n2", mood=1)
    return scene


def _eligible_replica_killed_twice(plan: Plan) -> Plan:
    """Return a plan in which the only eligible replica is killed while the controller decides on its registration."""
    scene = _only_n3_stays_eligible(plan)
    scene.fault(6000, "kill", "n3", down_ms=5000)
    scene.aimed(11_000, "broker registers", 0, "kill", "n3")
    return scene.plan


def _marker_damaged_while_stopped(plan: Plan) -> Plan:
    """Return a plan in which the clean-shutdown marker of the only eligible replica is damaged."""
    scene = _only_n3_stays_eligible(plan)
    scene.fault(6000, "stop", "n3")
    scene.fault(6600, "flip_rest", "n3", files="clean")
    return scene.plan


def _tail_garbled_after_a_kill(plan: Plan) -> Plan:
    """Return a plan in which all brokers are killed. The last one has a damaged log, and is the first to return."""
    scene = _unsynced_records(plan)
    for at_ms, name, down_ms in ((4000, "n1", 7000), (5000, "n2", 6000), (6000, "n3", 1000)):
        scene.fault(at_ms, "kill", name, down_ms=down_ms)
    scene.fault(6500, "flip_rest", "n3", files=DATA, header_byte=TIME_BYTE)
    return scene.plan


def _journal_damaged_before_any_log(plan: Plan) -> Plan:
    """Return a plan in which the journal of a broker is damaged before that broker has fetched any metadata."""
    scene = _controlled_by_n4(plan.seed, 4000)
    scene.change(short_ending=True)
    scene.fault(0, "alone", "n3", ms=1500, way="both")
    scene.fault(300, "kill", "n3")  # Damage to the very first journal would count as a torn write.
    for _ in range(3):
        scene.fault(1000, "flip_rest", "n3", files=JOURNALS)
    scene.fault(1001, "power", "n3")
    return scene.plan


def _leads_again_after_a_power_cut(plan: Plan) -> Plan:
    """Return a plan in which n1 loses power while it holds two fetches of n3, and leads again when n2 is killed. A
    new topic causes the second fetch."""
    scene = _controlled_by_n4(plan.seed, 7000, 3)
    scene.change(liveness_ms=4000, short_ending=True)
    scene.configure({"replica.lag.time.max.ms": "30000", "broker.session.timeout.ms": "9000"})
    for _ in range(6):
        scene.client("admin", 1, ops=1, start_ms=2810, acts=["create"])
    for partition in range(3):
        scene.client("steady", 1, ops=1, start_ms=6900, at=partition, **CLIENT_OPTIONS["plain"])
    scene.fault(2800, "pause", ms=200)
    scene.fault(2800, "refuse", ms=300)
    scene.fault(2990, "power", down_ms=100)
    scene.fault(5500, "kill", "n2")
    return scene.plan


def _registered_with_the_lost_quorum(plan: Plan) -> Plan:
    """Return a plan in which a broker restarts while the controller that will survive the quorum is down."""
    scene = Scene(plan.seed, 3, 12_000, 3)
    scene.plan = dedicated(scene.plan, 3, scene.rng)
    scene.client("plain", 300)
    scene.client(operator.KIND, 100, ops=1, start_ms=3000, incidents=[["quorum", True]])
    scene.fault(3010, "kill", down_ms=10)
    scene.change(beyond=True, tied=True, short_ending=True, workloads=("operator",))
    return scene.plan


def _flipped_epoch_of_a_voter(plan: Plan) -> Plan:
    """Return a plan in which a voter restarts with a damaged epoch in the last batch of its metadata log."""
    scene = Scene(plan.seed, 3, 6000)
    scene.change(tied=True, short_ending=True)
    scene.configure(direct_sync_files=8, journal_range_bytes_max=1)  # The journal must not restore the batch.
    scene.fault(3000, "flip_rest", files=f"{METADATA_LOG}/*.log", header_byte=EPOCH_BYTE)
    scene.fault(3001, "kill")
    return scene.plan


def _reconnected_while_its_marker_hangs(plan: Plan) -> Plan:
    """Return a plan in which the leader of the quorum is cut off and stopped. The write of its clean-shutdown marker
    hangs until it has met the next leader."""
    scene = Scene(plan.seed, 3, 11_000)
    scene.change(short_ending=True)
    scene.configure({"controller.quorum.fetch.timeout.ms": "2000"})
    scene.aimed(2000, "receives BrokerHeartbeat", 0, "alone", ms=4500, way="both")
    scene.aimed(2000, "receives BrokerHeartbeat", 2_000_000, "stop")
    closing = "stopped without the controller's permission"
    scene.aimed(2000, closing, 0, "hang", ms=3000)
    scene.aimed(2000, closing, 100_000, "hang", ms=0)
    return scene.plan


def _repaired_before_a_retry(plan: Plan) -> Plan:
    """Return a plan in which an idempotent producer gets no responses, until its log has been damaged and repaired."""
    scene = Scene(plan.seed, 1, 8000)
    scene.configure(direct_sync_files=8, journal_range_bytes_max=1)  # The journal must not restore the batch.
    scene.client("idempotent", 50, ops=60, in_flight=3, first_sequence=0, gives_up=0.0, **CLIENT_OPTIONS["plain"])
    scene.client(operator.KIND, 100, ops=1, start_ms=2500, incidents=[["damage", True]])
    scene.fault(1500, "clog", ms=4500, way="out")
    scene.fault(2400, "refuse", ms=3600)
    scene.fault(2400, "reset", share=100, cut=0)
    scene.change(beyond=True, short_ending=True, workloads=("operator",))
    return scene.plan


def _others_stand_still(plan: Plan) -> Plan:
    """Return a plan in which n1 hears from no other node for longer than the watchdog remembers their status."""
    scene = Scene(plan.seed, 3, 20_000, 3)
    scene.change(short_ending=True)
    for partition in range(3):
        scene.client("steady", 1, ops=1, start_ms=14_000, at=partition, **CLIENT_OPTIONS["plain"])
    for name in ("n2", "n3"):
        scene.fault(3000, "pause", name, ms=16_000)
    return scene.plan


def _stopped_while_its_followers_are_fenced(plan: Plan) -> Plan:
    """Return a plan in which n1 takes records with acks=1 while the other brokers stand still, and then stops."""
    scene = _controlled_by_n4(plan.seed, 8000, partitions=3)
    scene.change(short_ending=True, tied=True)
    scene.configure({"min.insync.replicas": "2"})
    for partition in range(3):
        scene.client("steady", 100, at=partition, **CLIENT_OPTIONS["plain"] | {"acks": 1})
    for follower in ("n2", "n3"):
        scene.fault(1500, "pause", follower, ms=4500)
    scene.fault(5000, "stop")
    return scene.plan


def _coordinator_opens_no_connections(plan: Plan) -> Plan:
    """Return a plan in which the group coordinator opens no new connections, and a follower restarts at that moment."""
    scene = Scene(plan.seed, 3, 4000)
    scene.configure({"offsets.topic.num.partitions": "1"})
    scene.change(short_ending=True)
    scene.client("committer", 50, ops=2, steady=True, keeps_ms=0, visited=False, script=["commit"])
    choices = {"fault": "no new outbound connections", "role": "coordinator", "requests": ["commit"]}
    return with_choices(scene.plan, lasting_fault.NAME, **choices, meets_restart=True)


def _controller_with(plan: Plan, fault: str) -> Plan:
    """Return a plan of three idle nodes, in which the active controller has this fault of `machine_faults`."""
    scene = Scene(plan.seed, 3, 4000)
    scene.configure({"broker.heartbeat.interval.ms": "2000", "broker.session.timeout.ms": "9000"})
    plan = extended(scene.plan, [bad_machine.NAME])
    (injector,) = plan.clients
    return attrs.evolve(plan, clients=(attrs.evolve(injector, options={"episodes": [[fault, "controller"]]}),))


def _new_disk_beside_a_closed_controller(plan: Plan) -> Plan:
    """Return a plan in which the active controller accepts no new connections, just as a voter starts with a new disk.
    In some variants that voter is the controller itself, and the bug is not reached."""
    scene = Scene(plan.seed, 3, 4000)
    scene.change(short_ending=True)
    scene.client("plain", 200, ops=5)
    scene.fault(3990, "wipe", chosen(scene.rng, scene.names), down_ms=300)
    choices = {"fault": "no new connections", "role": "controller", "requests": ["topic"]}
    return with_choices(scene.plan, lasting_fault.NAME, **choices, meets_restart=False)


def _first_commit_while_a_broker_is_replaced(plan: Plan) -> Plan:
    """Return a plan in which an operator unregisters a broker before any group exists. A member then looks for its
    coordinator until the refusal is final, and the client of the ending asks before the broker is back."""
    scene = _controlled_by_n4(plan.seed, 8000)
    # The ending writes only to the standard topics, and would first wait for their replicas.
    scene.change(topics=(attrs.evolve(scene.plan.topics[0], name="unused"),), short_ending=True)
    scene.configure({"offsets.topic.replication.factor": "3", "min.insync.replicas": "1"})
    choices = {"fault": "hung disk", "role": "leader", "requests": ["commit"]}
    scene.plan = with_choices(scene.plan, lasting_fault.NAME, **choices, meets_restart=False)
    scene.client(maintenance.NAME, 20_000, 1, 2000, tasks=[REPLACE_BROKER], direct=False, **everyday.OPTIONS)
    for _ in range(2):
        scene.client("member", 100, start_ms=2500, **MEMBER_OPTIONS, topics=[["unused", 1]])
    return attrs.evolve(scene.plan, workloads=(*scene.plan.workloads, maintenance.NAME))


def _voter_lags_behind_a_controller_with_a_wrong_mtu(plan: Plan) -> Plan:
    """Return a plan in which the active controller begins to lose large messages, while a paused voter has missed so
    many changes of topics that it cannot fetch them. It then fetches deleted partitions from the third node. In some
    variants the paused voter is the controller itself, and the bug is not reached."""
    scene = Scene(plan.seed, 3, 4000)
    scene.configure({"broker.heartbeat.interval.ms": "2000", "broker.session.timeout.ms": "9000"})
    scene.change(short_ending=True)
    for _ in range(20):  # A change waits for the paused voter, so each client makes only one in that time.
        scene.client("admin", 300, ops=12, start_ms=1000, acts=["create", "delete"])
    scene.fault(3000, "pause", chosen(scene.rng, scene.names), ms=1500)
    choices = {"fault": "large messages lost", "role": "controller", "requests": []}
    return with_choices(scene.plan, lasting_fault.NAME, **choices, meets_restart=False)


def _wrong_clock_of_two_nodes(plan: Plan) -> Plan:
    """Return a plan of three machines with two nodes each. While the first is down, the clock of the third goes back so
    far that a node which follows it rejects the timestamps of a producer."""
    scene = Scene(plan.seed, 6, 9000, partitions=6)
    scene.change(short_ending=True)
    scene.configure({"clock.jump.wait.ms": str(CLOCK_JUMP_WAIT_MS)})
    retries = {"in_flight": 1, "timeout_ms_max": 1000, "backoff_ms_max": 100, "refreshes_eagerly": True}
    scene.client("producer", 100, ops=30, start_ms=4000, idempotent=True, **retries, **CLIENT_OPTIONS["plain"])
    for name in ("n1", "n4"):
        scene.fault(2000, "kill", name, down_ms=6000)
    scene.fault(4000, "skew", "n3", by_ms=-2 * WRONG_CLOCK_MS)
    scene.fault(8000, "skew", "n3", by_ms=2 * WRONG_CLOCK_MS)
    return scene.plan


def _retried_at_three_leaders(plan: Plan) -> Plan:
    """Return a plan in which the brokers cannot reach each other, while a producer repeats one batch. The first leader
    loses it in a power cut, the second is killed, and the third commits it. Then the second returns."""
    scene = _controlled_by_n4(plan.seed, 10_000)
    config = {"durability": "replicated", "min.insync.replicas": "1"}
    scene.change(topics=(TopicPlan(name=TOPIC, partitions=1, config=config),), short_ending=True)
    scene.configure({"replica.lag.time.max.ms": "30000"})
    scene.client("plain", 20, ops=3)
    retries = {"in_flight": 1, "timeout_ms_max": 300, "backoff_ms_max": 100, "refreshes_eagerly": True}
    scene.client("producer", 20, ops=1, start_ms=2600, idempotent=True, **retries, **CLIENT_OPTIONS["plain"])
    for name, other in (("n1", 0), ("n1", 1), ("n2", 1)):
        scene.fault(2500, "part", name, other=other, way="both", ms=5500, overlaps=True)
    at_the_leader: Options = {"target": "leader", "partition": 0, "settle_ms": 0, "window": "", "after_us": 0}
    scene.fault(3200, "power", down_ms=6000, mood=1, **at_the_leader)
    scene.fault(6000, "kill", down_ms=3000, **at_the_leader)
    return scene.plan


SCENES: Final[dict[str, Callable[[Plan], Plan]]] = {
    "refused-fetches-shield-the-controller": _voter_lags_behind_a_controller_with_a_wrong_mtu,
    "one-machine-outvotes-a-clock": _wrong_clock_of_two_nodes,
    "lost-and-committed-again": _retried_at_three_leaders,
    "new-disk-is-no-witness": _new_disk_beside_a_closed_controller,
    "chunks-evicted-before-they-are-read": _more_partitions_than_cached_chunks,
    "released-while-its-followers-are-fenced": _stopped_while_its_followers_are_fenced,
    "coordinator-opens-no-connections": _coordinator_opens_no_connections,
    "coordinator-without-enough-brokers": _first_commit_while_a_broker_is_replaced,
    "waiting-producer-disconnected": _others_stand_still,
    "hung-controller-stays-during-a-restart": partial(_controller_with, fault="hung disk during a restart"),
    "deaf-controller-stays-during-a-restart": partial(_controller_with, fault="no new connections during a restart"),
    "damaged-journal-without-any-log": _journal_damaged_before_any_log,
    "expected-after-an-unclean-election": _returns_after_a_loss,
    "fetch-waits-at-a-dead-process": _leads_again_after_a_power_cut,
    "fetched-with-the-former-epoch": _registered_with_the_lost_quorum,
    "retry-after-a-repair": _repaired_before_a_retry,
    "voter-with-a-garbled-epoch": _flipped_epoch_of_a_voter,
    "eligible-after-a-garbled-tail": _tail_garbled_after_a_kill,
    "ineligible-after-a-misread-marker": _marker_damaged_while_stopped,
    "killed-before-reading-its-epoch": _eligible_replica_killed_twice,
    "last-leader-with-the-shortest-log": _only_a_follower_keeps_its_cache,
    "partition-that-the-quorum-forgot": _grown_on_brokers_that_outlive_the_quorum,
    "added-again-after-a-recovery": _grown_before_and_after_a_recovery,
    "replaced-disk-founds-a-second-cluster": _first_controller_replaced,
    "second-quorum-with-a-new-machine": _lost_voter_meets_a_new_machine,
    "commit-after-its-timeout": _stalled_before_its_commits,
    "manifest-missed-after-a-hang": _hung_while_its_manifest_is_replaced,
    "removed-log-returns-after-a-stop": _stopped_while_a_moved_log_is_removed,
    "ahead-of-a-deposed-leader": _leaders_cut_off,
    "alone-with-a-damaged-journal": _damaged_new_journal_and_log,
    "beheaded-journal": _damaged_new_journal_and_log,
    "batch-from-elsewhere": _misplaced_decision,
    "checked-too-slowly": _returned_to_unchecked_metadata,
    "copied-behind-old-records": _damaged_in_an_old_segment,
    "created-while-stopping": _stopped_while_creating,
    "cut-after-a-damaged-journal": _damaged_journal_and_log,
    "damaged-journal-before-a-torn-one": _damaged_journal_before_a_torn_one,
    "deleted-into-a-batch": _start_beyond_the_files,
    "first-batch-never-copied": lambda plan: _behind_a_deletion(plan.seed).plan,
    "disowned-while-stopping": _reconnected_while_its_marker_hangs,
    "elected-while-writing": _elected_again_while_writing,
    "empty-heir": _moved_while_both_replicas_are_away,
    "emptied-before-a-late-fetch": _damaged_behind_a_late_fetch,
    "emptied-for-a-lost-disk": _damaged_beside_a_lost_disk,
    "emptied-while-eligible": _damaged_behind_old_metadata,
    "emptied-while-it-joined": _damaged_while_it_joins,
    "epoch-that-never-began": _flipped_epoch,
    "uploads-that-the-metadata-forgot": _metadata_damaged_after_uploads,
    "manifest-before-its-segment": _restored_while_puts_are_damaged,
    "expired-beyond-the-high": _expired_while_one_broker_runs,
    "found-in-the-wrong-place": _misplaced_while_a_follower_is_away,
    "frames-behind-a-misplaced-one": _misplaced_before_deletions,
    "journal-behind-a-read-error": _unreadable_behind_a_hole,
    "gone-before-committed": _hung_until_the_power_fails,
    "indexes-evict-each-other": _starts_far_from_the_index,
    "last-copy-behind-lost-metadata": _metadata_damaged_beside_the_only_copies,
    "leader-without-an-address": _killed_before_its_first_fetch,
    "new-journal-too-soon": _removals_behind_a_slow_sync,
    "node-writes-dead-letters": _dead_letters_of_three_nodes,
    "old-copy-behind-a-torn-frame": _torn_before_a_swap,
    "raised-while-shrinking": _raised_while_the_isr_shrinks,
    "registered-after-its-end": _killed_while_registering,
    "removed-on-one-disk": _killed_while_voters_change,
    "snapshot-at-a-claimed-address": _new_disk_among_private_names,
    "snapshot-rolls-a-closed-log": _stopped_while_storing_a_snapshot,
    "snapshot-while-stopping": _stopped_while_fetching_a_snapshot,
    "starved-without-a-session": _backlog_without_a_session,
    "stopped-before-it-was-known": _stopped_while_another_returns,
    "time-lookup-across-a-cut": _lookups_on_a_full_disk,
    "torn-taken-for-damaged": _torn_and_then_full,
    "fenced-within-its-session": partial(_coordinator_cut_off, moves=False),
    "replaced-by-new-replicas": partial(_coordinator_cut_off, moves=True),
    "offsets-of-a-namesake": partial(_recreated_without_the_coordinator, hangs=True),
    "offsets-from-old-metadata": partial(_recreated_without_the_coordinator, hangs=False),
    "undone-and-back": _power_cut_behind_a_full_disk,
    "undone-batch-returns-on-one-node": _undone_before_a_power_cut,
    "undone-below-the-start": _full_behind_a_deletion,
    "unfenced-before-it-knew": _unfenced_behind_old_metadata,
    "wiped-under-a-dead-leader": _wiped_under_a_dead_leader,
    "woken-again-and-again": _removals_on_a_slow_disk,
}
"""For each stored trace (the plan of a simulated run that once showed a bug), by name: the function that rebuilds a
plan so that the events which trigger this bug coincide."""
