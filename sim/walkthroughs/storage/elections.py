"""These walkthroughs check which replica is elected when none is known to have all records, and how the others follow
it (`docs/operating/lost-records.md`). The controller then depends on the log ends that real brokers report."""

from itertools import permutations
from typing import Final

from odradek.core.base.notes import UNCLEAN_ELECTION
from odradek.core.offline.repair import RepairChoice
from odradek.core.wire.placement import ElectLeadersRequest, TopicPartitions
from odradek.core.wire.topics import CreatableReplicaAssignment
from odradek.sim.clients.scripted.requests import topic_creation
from odradek.sim.plans.plan import PORT, QUORUM_PORT
from odradek.sim.walkthroughs.cluster import Settings
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.script_watch import damaged_disk
from odradek.sim.walkthroughs.storage.cluster import TRUST_MS, Ending, StorageCluster
from odradek.sim.walkthroughs.storage.damage import inflict
from odradek.sim.walkthroughs.storage.model import BATCH_BYTES, LogModel, joined
from odradek.sim.walkthroughs.storage.repair_command import execute_repair, expect_survivors

BROKERS: Final = (1, 2, 3)
CONTROLLER: Final = 4
"""The only controller is no broker, so it can read no log itself."""
SEGMENT_BYTES: Final = 100 * BATCH_BYTES
BATCHES: Final = 3
KEPT_BATCHES: Final = (*permutations((1, 2, 3)), (2, 2, 1), (2, 1, 2), (0, 0, 1), (0, 2, 0))
"""For each partition, how many batches each of `BROKERS` has after the power cut."""
NO_LEADER: Final = -1
UNCLEAN: Final = 1
REPORT_MS: Final = 1200
"""A time within which each running broker sends a heartbeat."""


class BrokersWithController(StorageCluster):
    """A cluster of `BROKERS` and `CONTROLLER`."""

    def _membership(self, number: int) -> Settings:
        is_broker = number in BROKERS
        return {
            "node.id": number,
            "process.roles": "broker" if is_broker else "controller",
            "listeners": f"PLAINTEXT://w{number}:{PORT}" if is_broker else f"CONTROLLER://w{number}:{QUORUM_PORT}",
            "controller.quorum.voters": f"{CONTROLLER}@w{CONTROLLER}:{QUORUM_PORT}",
            "auto.leader.rebalance.enable": "false",
            "log.retention.check.interval.ms": 60_000,
            "log.cleaner.backoff.ms": 60_000,
        }

    def leaders(self, topic: str) -> list[int]:
        """Return the leader of each partition, as the controller knows it."""
        image = self.running[f"w{CONTROLLER}"].broker.metadata.image
        return [partition.leader for partition in image.topics[topic].partitions]

    def cut_power(self, broker: int) -> None:
        """Cut the power of a broker, whose disk keeps everything, and wait until the broker is fenced."""
        host = self.hosts[f"w{broker}"]
        host.power(0)
        host.skew_ms += self.sandbox.now_ms - host.now.wall  # A power cut sets a simulated clock back.
        self.sandbox.eventually(f"broker {broker} is fenced", lambda: broker not in self._live_brokers())

    def start_broker(self, broker: int) -> None:
        """Start a broker, and wait until it has reported its logs. Its partitions may stay without a leader."""
        self.hosts[f"w{broker}"].start()
        self.sandbox.eventually(f"broker {broker} is live", lambda: broker in self._live_brokers())
        self.sandbox.sleep(REPORT_MS)

    def _live_brokers(self) -> list[int]:
        return list(self.running[f"w{CONTROLLER}"].broker.metadata.image.live_brokers())


def longest_log_is_elected(sandbox: Sandbox) -> None:
    """After a power cut of all replicas, a partition waits for its last leader, and then elects the longest log. If
    every replica has lost its log or has reported damage, only an unclean election chooses one: the longest too."""
    cluster = BrokersWithController(sandbox, nodes=CONTROLLER)
    _cut_the_power_of_all(cluster)
    _lose_or_damage_all(cluster)


def _new_logs(cluster: StorageCluster, topic: str, count: int, settings: Settings) -> list[LogModel]:
    """Create and fill a topic whose partitions all have their replicas on `BROKERS`, and are led by the first."""
    request = topic_creation(topic, -1, settings)
    request.topics[0].assignments = tuple(
        CreatableReplicaAssignment(partition_index=index, broker_ids=BROKERS) for index in range(count)
    )
    cluster.client.succeed(request, (topic, 0))
    cluster.settle()
    logs = [LogModel(cluster, (topic, index), SEGMENT_BYTES) for index in range(count)]
    for log in logs:
        log.fill(BATCHES)
    return logs


def _cut_the_power_of_all(cluster: BrokersWithController) -> None:
    """Broker 1 is the last leader. It keeps the partitions of which no other broker has more."""
    sandbox = cluster.sandbox
    settings = {"durability": "replicated", "min.insync.replicas": sandbox.rng.randint(1, 3)}
    logs = _new_logs(cluster, "unsynced", len(KEPT_BATCHES), settings)
    followers = sandbox.rng.sample(BROKERS[1:], 2)
    for broker in (*followers, 1):
        cluster.cut_power(broker)
        for log, kept in zip(logs, KEPT_BATCHES, strict=True):
            damaged_disk(cluster.hosts[f"w{broker}"]).replace(log.file_at(0), joined(log.batches[: kept[broker - 1]]))
    for broker in sandbox.rng.sample(followers, 2):
        cluster.start_broker(broker)
    sandbox.expect("the leaders while the last leader is down", cluster.leaders("unsynced"), [NO_LEADER] * len(logs))

    cluster.start()
    longest = [BROKERS[kept.index(max(kept))] for kept in KEPT_BATCHES]
    sandbox.expect(f"the leaders of logs with {KEPT_BATCHES} batches", cluster.leaders("unsynced"), longest)
    warnings = [(line["leader"], line.get("waited_for")) for line in cluster.new_lines(UNCLEAN_ELECTION)]
    sandbox.expect(
        "the elected and the last leader in the warnings",
        sorted(warning for warning in warnings if warning[0] != 1),
        sorted((leader, [1]) for leader in longest if leader != 1),
    )
    for log, kept in zip(logs, KEPT_BATCHES, strict=True):
        survivors = [record for batch in log.batches[: max(kept)] for record in batch.records]
        sandbox.expect(f"the records of {log.label}", cluster.client.read(log.partition), survivors)


def _lose_or_damage_all(cluster: BrokersWithController) -> None:
    """A follower loses its disk. While it copies the log again, the leader finds damage, and reports it because the
    other follower is still eligible. That one loses its disk too, and the leader is repaired. So the replica that lost
    its log first is not the one with the most records."""
    sandbox = cluster.sandbox
    copying, eligible = sandbox.rng.sample(BROKERS[1:], 2)
    [log] = _new_logs(cluster, "repaired", 1, {"min.insync.replicas": sandbox.rng.randint(2, 3)})
    cluster.rest()
    for broker in (copying, eligible):
        cluster.cut_power(broker)
        cluster.hosts[f"w{broker}"].wipe()
    lost = inflict(log, log.batches[sandbox.rng.randrange(BATCHES - 1)], "a changed record")
    sandbox.sleep(TRUST_MS)
    cluster.start_broker(copying)
    sandbox.expect("the quarantined logs", cluster.newly_quarantined(), [log.folder])
    cluster.start_broker(eligible)
    cluster.end(Ending.SHUTDOWN)
    execute_repair(cluster, RepairChoice(log.topic))
    cluster.start_broker(1)
    sandbox.expect("the leader before an unclean election", cluster.leaders(log.topic), [NO_LEADER])

    partitions = TopicPartitions(topic=log.topic, partitions=(0,))
    cluster.watch.allow_unclean_elections()
    cluster.client.succeed(ElectLeadersRequest(election_type=UNCLEAN, topic_partitions=(partitions,)), log.partition)
    sandbox.expect("the leader among a repaired replica and emptied ones", cluster.leaders(log.topic), [1])
    cluster.settle()
    expect_survivors(log, lost)


def new_records_reach_every_replica(sandbox: Sandbox) -> None:
    """After an unclean election, new records get the offsets of records that an earlier leader had deleted. A replica
    whose log has been empty since that deletion must still get the new records, and serve them when it leads."""
    cluster = BrokersWithController(sandbox, nodes=CONTROLLER)
    client = cluster.client
    first_leader, behind, emptied = BROKERS
    partition = ("reused", 0)
    request = topic_creation(partition[0], -1, {"min.insync.replicas": 1})
    request.topics[0].assignments = (CreatableReplicaAssignment(partition_index=0, broker_ids=BROKERS),)
    client.succeed(request, partition)
    cluster.settle()
    expected = client.produce(partition)  # This record returns, because `behind` misses its deletion.
    cluster.cut_power(behind)
    cluster.cut_power(emptied)
    deleted = client.produce(partition, 3)
    client.delete_records(partition, deleted[-1].offset + 1)
    cluster.start_broker(emptied)  # It resets its log to the leader's log start offset, which is 4.
    cluster.cut_power(emptied)
    cluster.cut_power(first_leader)

    cluster.start_broker(behind)
    cluster.watch.allow_unclean_elections()
    client.succeed(ElectLeadersRequest(election_type=UNCLEAN, topic_partitions=None), partition)
    cluster.settle()
    # Offset 4 will be the end of the new leader's log, the boundary between two batches, or inside of a batch.
    for count in sandbox.rng.choice(((3,), (3, 2), (2, 2))):
        expected += client.produce(partition, count)
    cluster.start()  # This starts the other brokers, and waits until they are in sync.
    for stopped, leader in ((behind, first_leader), (first_leader, emptied)):
        cluster.stop(f"w{stopped}")
        cluster.settle()
        sandbox.expect(f"the leader after broker {stopped} has stopped", cluster.leaders(partition[0]), [leader])
        sandbox.expect(f"the records that broker {leader} serves", client.read(partition), expected)
    cluster.start()  # The checks at the end of a walkthrough need every node.
