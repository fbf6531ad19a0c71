"""Each rule about "too late" finds a node that neglects a duty, in a plan that a correct node passes."""

import attrs
import pytest

from odradek.sim.canaries.edits import Edit, edited
from odradek.sim.canaries.omissions import with_workload
from odradek.sim.canaries.scene_builder import Scene
from odradek.sim.canaries.scenes import DATA
from odradek.sim.run import Run, perform
from odradek.sim.workloads.table import extended
from odradek.sim.world.bucket import REFUSING


def alone():
    """Segments are deleted.  The disk fills up twice, and the second time the node is stopped."""
    scene = Scene("late", 1, 9000, 1, {"segment.bytes": "1024", "retention.bytes": "1024"})
    scene.configure({"log.retention.check.interval.ms": "500", "log.segment.delete.delay.ms": "500"})
    scene.configure(certificate_ms=50, full_retry_ms=100, disk_reserve_bytes=4096, journal_bytes_max=1 << 26)
    scene.client("plain", 100, ops=40)
    scene.fault(4000, "full", ms=1500, room=0)
    scene.fault(8000, "full", ms=900, room=-100_000)
    scene.fault(8100, "stop")
    return scene.plan


def cluster():
    """A disk hangs, and another fills up.  Sessions are long, so only leaders shrink an ISR."""
    scene = Scene("late", 3, 11_500, 3, {"retention.bytes": "1048576"})
    scene.configure({"replica.lag.time.max.ms": "1000", "broker.session.timeout.ms": "9000"}, certificate_ms=500)
    scene.client("plain", 50, acks=1)
    scene.fault(2500, "hang", on="n3", ms=4500)
    scene.fault(8000, "full", on="n2", ms=3400, room=-100_000)
    return scene.plan


def damaged():
    """The scrub finds a flipped bit on each node."""
    scene = Scene("late", 3, 8000, 1)
    scene.client("plain", 100, ops=10)
    plan = extended(scene.plan, ["scrub"])
    scene.change(nodes=plan.nodes)
    for number in (1, 2, 3):
        scene.fault(2000 * number, "flip_rest", on=f"n{number}", files=DATA)
    return attrs.evolve(scene.plan, liveness_ms=20_000)


def tiered(refused_ms=0):
    """Uploaded segments leave the disk.  The bucket may refuse all requests, from before the first one is too old."""
    scene = Scene("late", 1, 24_000, 1, {"segment.bytes": "1024"})
    scene.client("plain", 50, ops=30)
    scene.change(nodes=extended(scene.plan, ["tiering"]).nodes, workloads=("tiering",))
    local = {"remote.storage.enable": "true", "retention.ms": "-1", "local.retention.ms": "5000"}
    local["local.retention.bytes"] = "-2"
    scene.change(topics=tuple(attrs.evolve(topic, config=topic.config | local) for topic in scene.plan.topics))
    scene.configure({"log.retention.check.interval.ms": "500", "remote.storage.description.interval.ms": "0"})
    if refused_ms:
        scene.fault(5000, REFUSING, ms=refused_ms, everywhere=True)
    return scene.plan


def damaged_and_tiered():
    """The scrub finds a flipped bit in a log whose records are uploaded, and stay on the disks."""
    scene = Scene("late", 3, 22_000, 1, {"segment.bytes": "1024"})
    scene.client("plain", 100, ops=10)
    scene.change(nodes=extended(scene.plan, ["scrub", "tiering"]).nodes, workloads=("tiering",))
    local = {"remote.storage.enable": "true", "local.retention.ms": "-2", "local.retention.bytes": "-2"}
    scene.change(topics=tuple(attrs.evolve(topic, config=topic.config | local) for topic in scene.plan.topics))
    scene.configure({"remote.storage.upload.interval.ms": "300", "remote.storage.description.interval.ms": "0"})
    scene.configure({"remote.log.manager.task.interval.ms": "500"})
    scene.fault(5000, "flip_rest", on="n2", files=DATA)
    return attrs.evolve(scene.plan, liveness_ms=20_000)


COMMIT, FOLLOWERS, REPLICAS = "log.commit.commit", "replica.followers", "replica.replicas"
NEGLECTS = {
    "RetentionKept": (alone, "log.partition.log", "retention.retained_start(self, now, high_watermark)", "self.start"),
    "FilesRemoved": (alone, "log.journal.recorder", "file_delete_delay_ms * MS", "file_delete_delay_ms * MS * 100"),
    "WaitsForTheDisk": (alone, COMMIT, "if self.recorder.urgent and", "if False and"),
    "RoomNoticed": (alone, COMMIT, "(other := self.fullness.retry_due)", "(other := None)"),
    "ShrunkAtLast": (cluster, REPLICAS, "config.lag_ms * MS", "config.lag_ms * MS * 40"),
    "LaggardsIgnored": (cluster, FOLLOWERS, "and follower.caught_up_at >= since", ""),
    "IsrRequestSound": (cluster, FOLLOWERS, "if follower.accepts_records and not", "if not"),
    "FullHandsOver": (cluster, "replica.context", "if self.disk_full else", "if False else"),
    "CopyingEnds": (cluster, "replica.leader", "or last_epoch == NO_EPOCH", "or last_epoch != NO_EPOCH"),
    "DamagedIsCopied": (damaged, REPLICAS, "self._update_electable(current, state, now, out)", "pass"),
    "DamagedHandsOver": (damaged, REPLICAS, "replica.review_isr(now, out)  # It", "pass  # It"),
}


@pytest.mark.parametrize("rule", NEGLECTS)
def test_a_node_that_neglects_a_duty_is_found(rule):
    plan, module, old, new = NEGLECTS[rule]
    edit = Edit(f"odradek.core.{module}", old, new)

    with edited(edit.module, edit.source()):
        outcome = perform(plan(), hashed=False)

    assert outcome.rule == rule, outcome.what


FORGETS_WHAT_IT_READS = ("self.read = self.read._replace(end=end)", "pass")


@pytest.mark.parametrize(
    ("old", "new"),
    [("self.queue.add(self, is_first)", "pass"), FORGETS_WHAT_IT_READS],
    ids=["it never reads", "it reads again and again"],
)
def test_a_replica_that_waits_for_a_whole_bucket_is_found(old, new):
    edit = Edit("odradek.core.features.tiering.evidence.read_backs", old, new)

    with edited(edit.module, edit.source()):
        outcome = perform(tiered(), hashed=False)

    assert outcome.rule == "RetentionKept", outcome.what


def test_a_damaged_replica_that_waits_for_a_whole_bucket_is_found():
    edit = Edit("odradek.core.features.tiering.evidence.read_backs", *FORGETS_WHAT_IT_READS)

    with edited(edit.module, edit.source()):
        outcome = perform(damaged_and_tiered(), hashed=False)

    assert outcome.rule == "DamagedIsCopied", outcome.what


@pytest.mark.parametrize("refused_ms", [0, 18_000])
def test_a_replica_may_wait_for_as_long_as_its_bucket_refuses(refused_ms):
    outcome = perform(tiered(refused_ms), hashed=False)

    assert outcome.rule == "", outcome.what


@pytest.mark.parametrize("plan", [alone, cluster, damaged, damaged_and_tiered])
def test_the_same_plans_pass_with_a_correct_node(plan):
    outcome = perform(plan(), hashed=False)

    assert outcome.rule == "", outcome.what


def test_a_pass_of_compaction_need_not_end_once_the_world_has_frozen_its_worker():
    run = Run(with_workload("late", 3000, "compaction"), hashed=False)
    host = run.hosts["n1"]
    host.worker.freeze()

    run.all()
    run._pass_time(25_000)

    assert any(log.cleaning for log in host.node.store.logs.values())
