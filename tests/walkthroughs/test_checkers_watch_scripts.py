"""The checkers watch sandboxes and labs. Each excuse has a twin: the nearest case that must still fail."""

import pytest

from odradek.core.controller.state.image import TOPIC_RESOURCE
from odradek.core.kernel.broker_publisher import BrokerPublisher
from odradek.core.log.producers.producers import Producers
from odradek.core.replica.follower import Follower
from odradek.sim.checkers.evictions import EVICTIONS
from odradek.sim.checkers.replay import REPLAY_EVERY
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.script_watch import ScriptWatch, damaged_disk
from odradek.sim.walkthroughs.table import WALKTHROUGHS, play
from odradek.sim.world import Violation, World
from tests.support.exchanges import alter, batch, booted, create, produce
from tests.support.lab_checks import measuring
from tests.support.mirrored import TOPIC as MIRRORED
from tests.support.mirrored import ScriptedMirror, source_batch

TOPIC = "t"
PARTITION = (TOPIC, 0)
RECORDS = 3
PRODUCERS_MAX = 8


def broken(rule):
    return pytest.raises(Violation, check=lambda violation: violation.rule == rule)


def replica_of(node, topic=TOPIC):
    (replica,) = [replica for replica in node.broker.replicas.by_log.values() if replica.name == topic]
    return replica


def sandbox_client(nodes=1, settings=None, limits=None):
    """Return a client of a new cluster, whose topic has `RECORDS` records."""
    cluster = SandboxCluster(Sandbox(World("1", hashed=False), "Script"), nodes=nodes, limits=limits)
    client = SandboxClient(cluster)
    client.create_topic(TOPIC, 1, settings)
    client.produce(PARTITION, RECORDS)
    cluster.settle()
    return client


def follower_of(cluster):
    return min(cluster.running.keys() - {cluster.leader(PARTITION)})


# Each of these returns a leader with `RECORDS` committed records, and a function that lets its node take a step.


def in_a_sandbox():
    client = sandbox_client()
    return replica_of(client.cluster.running["w1"]), lambda: client.offset(PARTITION)


def in_a_lab():
    lab, client = booted()
    create(client, TOPIC)
    produce(client, TOPIC, batch(*[b"v"] * RECORDS))
    return replica_of(lab.node), lab.connect


def in_a_lab_cluster():
    mirror = ScriptedMirror(3)
    mirror.append(0, source_batch(*range(RECORDS)))
    leader = mirror.leader
    return replica_of(mirror.cluster.labs[leader].node, MIRRORED), lambda: mirror.cluster.client(leader)


SPOILERS = {
    "HighWithinLog": lambda leader: setattr(leader, "high_watermark", RECORDS + 1),
    "HwMonotone": lambda leader: setattr(leader, "high_watermark", RECORDS - 1),
    "DurableWithinWritten": lambda leader: setattr(leader.log, "durable", RECORDS + 1),
    "FlushedPrefixSurvives": lambda leader: setattr(leader.log, "durable", RECORDS - 1),
    "EpochMonotone": lambda leader: setattr(leader, "epoch", -1),
}


@pytest.mark.parametrize("rule", SPOILERS)
@pytest.mark.parametrize("bench", [in_a_sandbox, in_a_lab, in_a_lab_cluster])
def test_a_broken_invariant_fails_the_next_step(bench, rule):
    leader, step = bench()
    SPOILERS[rule](leader)

    with broken(rule):
        step()


def test_a_lab_leaves_out_its_checks_only_during_a_measurement():
    leader, step = in_a_lab()
    SPOILERS["HighWithinLog"](leader)
    with measuring():
        step()

    with broken("HighWithinLog"):
        step()


# A reset of a mirror's copy


def reset_mirror():
    mirror = ScriptedMirror()
    mirror.append(0, source_batch(*range(RECORDS)))
    mirror.reset(1)
    mirror.append(1, source_batch(1))
    return mirror


def test_a_reset_lowers_the_high_watermark():
    assert reset_mirror().fetch(1).high_watermark == 2 < RECORDS


def test_a_reset_does_not_excuse_a_later_election():
    mirror = reset_mirror()
    leader = replica_of(mirror.cluster.labs[1].node, MIRRORED)
    leader.epoch += 1
    leader.high_watermark -= 1

    with broken("HwMonotone"):
        mirror.cluster.client(1)


# Unclean elections


def test_allowing_unclean_elections_excuses_nothing_without_one():
    cluster = sandbox_client(3).cluster
    cluster.watch.allow_unclean_elections()
    replica_of(cluster.running[follower_of(cluster)]).high_watermark -= 1

    with broken("HwMonotone"):
        cluster.settle()


def test_an_unclean_election_fails_unless_the_script_has_allowed_it(monkeypatch):
    monkeypatch.setattr(ScriptWatch, "allow_unclean_elections", lambda watch: None)

    with broken("HwMonotone"):
        play("NewRecordsReachEveryReplica", World("1", hashed=False))


def test_an_unclean_election_excuses_a_replica_only_until_it_has_followed_the_new_leader():
    sandbox = Sandbox(World("1", hashed=False), "Script")
    WALKTHROUGHS["NewRecordsReachEveryReplica"].script(sandbox)
    hosts = [host for host in sandbox.net.listeners.values() if host.ready]
    replicas = [replica for host in hosts for replica in host.node.broker.replicas.by_log.values()]
    next(replica for replica in replicas if type(replica) is Follower).high_watermark -= 1

    with broken("HwMonotone"):
        sandbox.sleep(1000)


# Damage


def test_a_script_may_change_a_disk_only_if_it_says_so():
    cluster = sandbox_client().cluster
    segment = replica_of(cluster.running["w1"]).log.active.file
    host = cluster.hosts["w1"]
    cluster.stop()
    host.disk.replace(segment, b"")
    host.start()

    with broken("RecoveredIsPrefix"):
        cluster.sandbox.sleep(1000)


def test_damage_of_one_log_excuses_no_other_log_of_another_node():
    client = sandbox_client(3)
    cluster = client.cluster
    client.create_topic("other")
    damaged_disk(cluster.hosts["w1"], replica_of(cluster.running["w1"], "other").log.name + "/file")
    write_as(client, 1)
    cluster.settle()
    replica_of(cluster.running["w2"]).log.producers.table.drop(1)

    with broken("StateEqualsReplayOfLog"):
        until_replayed(client)


# The limit on producers


def write_as(client, *producer_ids):
    for producer_id in producer_ids:
        client.append(PARTITION, client.new_records(1), producer_id=producer_id, producer_epoch=0, base_sequence=0)


def until_replayed(client):
    """Let every replica take so many steps that its producers are compared with its log."""
    for _ in range(REPLAY_EVERY):
        client.produce(PARTITION)


def client_with_producers(count):
    """Return a client, and the log to which the producers 1 to `count` have written."""
    client = sandbox_client(limits={"producers_max": PRODUCERS_MAX})
    write_as(client, *range(1, count + 1))
    return client, replica_of(client.cluster.running["w1"]).log


def test_producers_beyond_the_limit_may_be_forgotten():
    client, log = client_with_producers(2 * PRODUCERS_MAX)
    until_replayed(client)
    client.cluster.crash()

    assert len(log.producers) <= PRODUCERS_MAX + 1
    assert client.sandbox.world.tallies[EVICTIONS]


@pytest.mark.parametrize("count", [PRODUCERS_MAX - 1, 2 * PRODUCERS_MAX], ids=["below the limit", "after evictions"])
def test_a_producer_that_no_eviction_has_taken_must_be_remembered(count):
    client, log = client_with_producers(count)
    log.producers.table.drop(count - 2)

    with broken("StateEqualsReplayOfLog"):
        until_replayed(client)


def test_a_node_must_not_evict_below_its_limit():
    client, log = client_with_producers(0)
    log.producers.budget.limit = log.producers.budget.spare = PRODUCERS_MAX - 2

    with broken("ProducersKeptBelowLimit"):
        write_as(client, *range(PRODUCERS_MAX))


def test_a_node_must_not_evict_far_more_producers_than_it_has_too_many(monkeypatch):
    forget_oldest = Producers.forget_oldest
    monkeypatch.setattr(Producers, "forget_oldest", lambda producers, _: forget_oldest(producers, PRODUCERS_MAX))

    with broken("ProducersKeptBelowLimit"):
        client_with_producers(2 * PRODUCERS_MAX)


# A change of durability


def client_with_unsynced_records(nodes=1):
    client = sandbox_client(nodes, {"durability": "replicated"})
    leader = replica_of(client.cluster.running[client.cluster.leader(PARTITION)])
    assert leader.log.durable < leader.high_watermark
    return client, leader


def test_earlier_records_are_synced_after_a_change_to_sync():
    client, leader = client_with_unsynced_records()
    client.configure(TOPIC, {"durability": "sync"})

    assert leader.log.durable == RECORDS


def test_earlier_records_must_not_stay_unsynced(monkeypatch):
    client, _ = client_with_unsynced_records()
    monkeypatch.setattr(BrokerPublisher, "_configure_log", lambda _, log, config, now: log.configure(config, now))

    with broken("FlushedPrefixSurvives"):
        client.configure(TOPIC, {"durability": "sync"})
        client.sandbox.sleep(2000)


def test_a_later_record_must_be_synced_before_its_commit():
    client, leader = client_with_unsynced_records()
    client.configure(TOPIC, {"durability": "sync"})
    client.produce(PARTITION)
    leader.log.durable = RECORDS

    with broken("FlushedPrefixSurvives"):
        client.offset(PARTITION)


def test_a_new_leader_may_begin_below_the_high_watermark_only_while_it_syncs_earlier_records():
    def begin_to_lead_at(offset):
        leader.epoch += 1
        leader.high_watermark = leader.log.durable = offset
        lab.connect()

    lab, client = booted()
    create(client, TOPIC, durability="replicated")
    produce(client, TOPIC, batch(*[b"v"] * RECORDS))
    alter(client, TOPIC_RESOURCE, TOPIC, durability="sync")
    leader = replica_of(lab.node)
    begin_to_lead_at(0)
    leader.high_watermark = leader.log.durable = RECORDS
    produce(client, TOPIC, batch(b"v"))

    with broken("HwMonotone"):
        begin_to_lead_at(RECORDS)
