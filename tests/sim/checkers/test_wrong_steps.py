"""In a cluster, a wrong step fails at that step: each rule finds a bug that is planted while the cluster runs."""

from copy import copy

import pytest

from odradek.core.cluster.links import Links
from odradek.core.controller.brokers import brokers, in_sync
from odradek.core.coordinator.host import ShardHost
from odradek.core.features.groups.classic.group import Group
from odradek.core.features.groups.stored.stored_groups import StoredGroups
from odradek.core.log.partition.log import Log
from odradek.core.log.producers.producers import Producers
from odradek.core.log.segments.epochs import Epochs
from odradek.core.replica.follower import Follower
from odradek.core.replica.followers import Followers
from odradek.core.replica.leader import Leader
from odradek.sim.canaries.scene_builder import TOPIC, Scene
from odradek.sim.checkers.obligations.deadlines import FULFILLED
from odradek.sim.checkers.refinement import compared_time
from odradek.sim.checkers.refinement.claims import CONFIRMED
from odradek.sim.checkers.replay import REPLAYED
from odradek.sim.plans.draw import draw_fixed
from odradek.sim.run import Run
from odradek.sim.world import Violation

MODULES = ("LogStorage", "IdempotentProducer", "GroupClassic", "PartitionReplication")
KINDS = ("idempotent", "member")


def plan():
    """An idempotent producer and a group use a topic with retention. Two nodes are killed, and the third is stopped."""
    scene = Scene("1", 3, 9000, topic={"retention.bytes": "1024", "segment.bytes": "1024"})
    scene.change(tied=True, short_ending=True)
    scene.configure({"log.retention.check.interval.ms": "300"})
    drawn = {client.kind: client.options for seed in "123" for client in draw_fixed(seed, 9000, within=True).clients}
    for kind in KINDS:
        scene.client(kind, 200, **drawn[kind] | {"topics": [[TOPIC, 1]], "records_max": 2, "pad_max": 100})
    scene.fault(3000, "kill", "n1", down_ms=1500)
    scene.fault(5500, "kill", "n2", down_ms=500)
    scene.fault(7500, "stop", "n3")
    return scene.plan


def test_a_correct_cluster_is_compared_all_the_time():
    run = Run(plan(), hashed=False)
    run.all()

    counters = [
        *("spec LogStorage.FollowerAppend", "spec LogStorage.Recover", "spec producers of a new leader"),
        *("spec IdempotentProducer.Answer", "spec GroupClassic.Failover", "spec GroupClassic.ReceiveSync"),
        "spec PartitionReplication.TrustUploaded",
        *(CONFIRMED + "AlterIsr", CONFIRMED + "Leave", FULFILLED + "TimerFires", FULFILLED + "WaitHasATimer"),
        *(REPLAYED + "metadata", REPLAYED + "__consumer_offsets", REPLAYED + "epochs and producers"),
    ]
    assert [counter for counter in counters if not run.world.tallies.get(counter)] == []
    assert compared_time.percent(run.world.tallies, *MODULES) > 95


def on_followers(monkeypatch, owner, name, replacement):
    """Replace a method, but only while a follower applies a response."""
    respond = Follower.on_response

    def with_bug(*arguments):
        with monkeypatch.context() as patch:
            patch.setattr(owner, name, replacement)
            respond(*arguments)

    monkeypatch.setattr(Follower, "on_response", with_bug)


def follower_takes_appends_for_written(monkeypatch):
    write = Log.write_staged

    def at_once(self, out):
        write(self, out)
        self.written = self.end

    on_followers(monkeypatch, Log, "write_staged", at_once)


def follower_ignores_producers(monkeypatch):
    on_followers(monkeypatch, Producers, "replay", lambda *_: None)


def follower_ignores_later_epochs(monkeypatch):
    assign = Epochs.assign
    on_followers(monkeypatch, Epochs, "assign", lambda self, epoch, start: epoch > 0 or assign(self, epoch, start))


def leader_forgets_a_new_producer(monkeypatch):
    monkeypatch.setattr(Producers, "put", lambda *_: None)


def generation_is_not_counted(monkeypatch):
    begin = Group.next_generation

    def again(self, now):
        begin(self, now)
        self.generation -= 1

    monkeypatch.setattr(Group, "next_generation", again)


def coordinator_does_not_wait_for_followers(monkeypatch):
    release = ShardHost._hold_or_release
    monkeypatch.setattr(
        ShardHost, "_hold_or_release", lambda self, held, *more: release(self, held._replace(upto=0), *more)
    )


def leader_commits_alone(is_internal):
    def plant(monkeypatch):
        moved = Leader.moved

        def alone(self, out):
            with monkeypatch.context() as patch:
                if self.name.startswith("__") == is_internal:
                    patch.setattr(Followers, "limit_high_watermark", lambda self, end: end)
                moved(self, out)

        monkeypatch.setattr(Leader, "moved", alone)

    return plant


def changed(message, **fields):
    other = copy(message)
    for name, value in fields.items():
        setattr(other, name, value)
    return other


def controller_decides_another_isr(monkeypatch):
    alter = in_sync._alter_one

    def with_another_isr(view, changes, topic, leader, wanted, live):
        return alter(view, changes, topic, leader, changed(wanted, new_isr=(leader,), new_isr_with_epochs=()), live)

    monkeypatch.setattr(in_sync, "_alter_one", with_another_isr)


def controller_stops_a_broker(monkeypatch):
    heartbeat = brokers.heartbeat

    def as_if_it_stopped(view, request, followed):
        is_live = request.broker_id in view.image.live_brokers() and view.image.partition_count
        return heartbeat(view, changed(request, want_shut_down=bool(is_live)), followed)

    monkeypatch.setattr(brokers, "heartbeat", as_if_it_stopped)


def load_drops_the_generations(monkeypatch):
    load = ShardHost._load

    def forgetful(self, *arguments):
        is_loading = load(self, *arguments)
        if isinstance(getattr(self.shard, "stored_groups", None), StoredGroups) and not is_loading:
            self.shard.stored_groups.metadata.clear()
        return is_loading

    monkeypatch.setattr(ShardHost, "_load", forgetful)


def shard_timers_are_not_passed_on(monkeypatch):
    monkeypatch.setattr(ShardHost, "_is_due", lambda self, now: False)
    monkeypatch.setattr(ShardHost, "arm", lambda self: None)


def requests_have_no_timeout(monkeypatch):
    monkeypatch.setattr(Links, "_wake_at", lambda *_: None)


@pytest.mark.parametrize(
    ("plant", "rule", "message"),
    [
        (follower_takes_appends_for_written, "StepAllowed", "after FollowerAppend: written is"),
        (follower_ignores_later_epochs, "StepAllowed", "FollowerAppend: epochCache is"),
        (leader_forgets_a_new_producer, "StepAllowed", "after Take: prodState is"),
        (follower_ignores_producers, "StateEqualsReplayOfLog", "producer"),
        (generation_is_not_counted, "StepAllowed", "gen is 0, the specification says 1"),
        (coordinator_does_not_wait_for_followers, "StepAllowed", "Receive"),
        (leader_commits_alone(is_internal=True), "StepAllowed", "__consumer_offsets-.: AdvanceHw"),
        (leader_commits_alone(is_internal=False), "StepAllowed", "firm-0: AdvanceHw"),
        (controller_decides_another_isr, "ClaimHasEvidence", "AlterIsr"),
        (controller_stops_a_broker, "ClaimHasEvidence", "Leave"),
        (load_drops_the_generations, "StateEqualsReplay", "shard __consumer_offsets"),
        (shard_timers_are_not_passed_on, "TimerFires", "Timer"),
        (requests_have_no_timeout, "WaitHasATimer", "a request to"),
    ],
)
def test_a_planted_bug_is_found(monkeypatch, plant, rule, message):
    plant(monkeypatch)
    run = Run(plan(), hashed=False)
    run.keep_only(run.ties, run.obligations._leaders, run.obligations)

    with pytest.raises(Violation, match=message) as caught:
        run.all()

    assert caught.value.rule == rule
