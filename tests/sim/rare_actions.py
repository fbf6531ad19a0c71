"""This module has short plans for the actions, branches and situations that few whole seeds of a cluster reach.

Each function builds a scene from a seed. Many seeds of a scene reach its targets, whatever the exact steps of the core
are, because it arranges the faults that they need.
"""

from odradek.sim.canaries.scene_builder import Scene
from odradek.sim.plans.draw import with_changing_voters
from odradek.sim.workloads import namesakes
from odradek.sim.workloads.controllers import dedicated
from odradek.sim.workloads.table import extended


def cluster(seed, ms, partitions=1):
    """Return a scene with three nodes, whose steps are compared with the specifications."""
    scene = Scene(seed, 3, ms, partitions)
    scene.change(tied=True, short_ending=True)
    return scene


def stops_and_a_lost_disk(seed):
    """Each broker stops in turn, so one of them hands over a partition. Then a voter loses its disk."""
    scene = cluster(seed, 16_000)
    for name, at_ms in zip(scene.names, (3000, 6000, 9000), strict=True):
        scene.fault(at_ms, "stop", name)
    scene.fault(12_000, "wipe", down_ms=100)
    return scene


def stop_before_joining_the_isr(seed):
    """n3 leaves the ISR and catches up. It stops while the request of n1 to add it cannot reach the controller n4."""
    scene = cluster(seed, 10_000, partitions=3)
    scene.plan = dedicated(scene.plan, 1, scene.rng)
    scene.configure({"broker.session.timeout.ms": "9000", "replica.lag.time.max.ms": "1000"})
    scene.configure({"controller.quorum.fetch.timeout.ms": "9000"})
    scene.client("plain", 200, acks=1)
    scene.fault(3000, "pause", "n3", ms=2500)
    scene.fault(5400, "part", "n1", other=2, way="out", ms=1500)
    scene.fault(6200, "kill", "n3", down_ms=100)
    return scene


def full_disks_of_followers(seed):
    """Each disk fills up in turn while records are replicated."""
    scene = cluster(seed, 9000)
    scene.configure(full_retry_ms=100)
    scene.client("plain", 50, start_ms=2500, acks=1)
    for index, at_ms in enumerate(scene.times(3000, 1000)):
        scene.fault(at_ms, "full", scene.names[index % 3], ms=500, room=0)
    return scene


def full_disks_of_voters(seed):
    """Each disk fills up in turn while the metadata changes, and again after its reserve file was removed."""
    scene = cluster(seed, 9000)
    scene.client("admin", 50, start_ms=2500, acts=["create", "alter"])
    for index, at_ms in enumerate(scene.times(3000, 1000)):
        for delay_ms in (0, 300):
            scene.fault(at_ms + delay_ms, "full", scene.names[index % 3], ms=700, room=0)
    return scene


def cancelled_moves(seed):
    """Reassignments that add a stopped broker cannot end, so a cancellation finds them in progress."""
    scene = cluster(seed, 30_000)
    scene.fault(3000, "kill", "n3", down_ms=26_000)
    for _ in range(4):
        scene.client("mover", 100)
    return scene


def isolated_voters(seed):
    """Each voter is cut off in turn, so a leader of the quorum appends records that it must later remove."""
    scene = cluster(seed, 20_000)
    scene.configure({"controller.quorum.fetch.timeout.ms": "2000"})
    scene.client("plain", 200, acks=1)
    for index, at_ms in enumerate(scene.times(3000, 5600)):
        scene.fault(at_ms, "alone", scene.names[index], way="both", ms=4000)
    return scene


def snapshots_of_fixed_voters(seed):
    """Each voter is cut off in turn while clients change the metadata, until the others have deleted what it lacks.
    Then one restarts from its own snapshot."""
    scene = cluster(seed, 17_000)
    scene.configure(metadata_snapshot_bytes=500)
    for _ in range(2):
        scene.client("admin", 200, acts=["create", "delete", "alter"])
    for name, at_ms in zip(scene.names, (3000, 7500, 12_000), strict=True):
        scene.fault(at_ms, "alone", name, way="both", ms=3500)
    scene.fault(16_500, "kill", "n1")
    return scene


def divergence_below_a_snapshot(seed):
    """The active controller is cut off, and fences the two other brokers in its own log. They fence only one broker, so
    their snapshot ends before that log does, and has replaced the records at which the logs diverge."""
    scene = cluster(seed, 11_000, partitions=12)
    scene.configure({"controller.quorum.fetch.timeout.ms": "2000"}, metadata_snapshot_bytes=500)
    scene.aimed(0, "receives BrokerRegistration", 2_000_000, "alone", way="both", ms=6000)
    return scene


def interrupted_changes_of_voters(seed):
    """A leader of the quorum is killed when only its own log has the removal of a voter."""
    scene = cluster(seed, 24_000)
    scene.plan = with_changing_voters(scene.plan)
    scene.change(clients=(), voters=tuple(scene.names))
    scene.client("registrar", 200, free_ms=0, direct=True)
    for at_ms in scene.times(2000, 2000):
        scene.aimed(at_ms, "receives RemoveRaftVoter", 0, "alone", way="out", ms=100)
        scene.aimed(at_ms, "receives RemoveRaftVoter", 20_000, "power", down_ms=scene.rng.choice((100, 2500)))
    return scene


def added_voters(seed):
    """Voters are added without faults. Half of them get an outdated listener, which they then update."""
    scene = cluster(seed, 15_000)
    scene.plan = with_changing_voters(scene.plan)
    scene.change(clients=(), voters=("n1",))
    scene.client("registrar", 500, free_ms=scene.plan.safety_ms, direct=False)
    return scene


def converted_voters(seed):
    """The leader loses power just after it has received the request to convert the voters. Later a voter loses its
    disk, and is replaced."""
    scene = cluster(seed, 14_000)
    scene.plan = with_changing_voters(scene.plan)
    scene.change(clients=())
    scene.client("registrar", 500, free_ms=scene.plan.safety_ms, direct=True)
    scene.plan = extended(scene.plan, ["conversion"])
    scene.aimed(0, "receives UpdateFeatures", scene.rng.choice((0, 5000, 20_000)), "power", down_ms=100)
    scene.fault(11_000, "wipe", down_ms=100)
    return scene


def late_commits_and_expiry(seed):
    """Members commit with their previous generation, and the offsets of a group without members expire."""
    scene = cluster(seed, 15_000, partitions=8)
    scene.configure({"group.initial.rebalance.delay.ms": "0"})
    scene.client("plain", 500)
    scene.client("committer", 200, steady=True, keeps_ms=0, visited=False, script=["commit"] * 8 + ["look"] * 40)
    group = {"group": "g1", "instance": "", "session_ms": 2000, "rebalance_ms": 2000}
    for start_ms in (500, 4000, 7000):
        scene.client("member", 300, start_ms=start_ms, leaves=3, vanish=0, late_commits=1, **group)
    return scene


def growing_topic(seed):
    """A topic in which a group has an offset gets another partition, and is recreated under a running member."""
    scene = Scene(seed, 1, 4000, 1)
    scene.client(namesakes.KIND, 500, ops=2, grows=1, is_late=1)
    scene.change(tied=True, workloads=(*scene.plan.workloads, "namesakes"), short_ending=True)
    return scene


TARGETS = {
    growing_topic: {"GroupClassic.CoordinatorCommit", namesakes.GROWTH_CHECKED, namesakes.REWIND_CHECKED},
    stops_and_a_lost_disk: {"Controller.Leave", "Controller.Go", "KRaft.Wipe"},
    stop_before_joining_the_isr: {"PartitionReplication.RefuseAlter"},
    full_disks_of_followers: {"PartitionReplication.GiveUp"},
    full_disks_of_voters: {"KRaft.Undo"},
    cancelled_moves: {"Controller.Cancel"},
    isolated_voters: {"KRaft.Diverge", "KRaft.Resign", "PartitionReplication.Diverge"},
    snapshots_of_fixed_voters: {"KRaft.LoadSnapshot"},
    divergence_below_a_snapshot: {"KRaft.DivergeAtStart"},
    interrupted_changes_of_voters: {
        "KRaftReconfig.Diverge",
        "KRaftReconfig.SetAt(log[c]) > high[c] /\\ c \\in Voters(Cut(log[c], SetAt(log[c]) - 1))",
        "KRaftSnapshot.Diverge",
    },
    added_voters: {"KRaftReconfig.Update"},
    converted_voters: {"KRaftReconfig.Convert", "KRaftReconfig.Lose"},
    late_commits_and_expiry: {"commits of an old generation refused", "committed offsets whose time was over"},
}
"""What each scene is meant to reach: actions and branches as `Module.name`, and situations by their counters."""
