"""The experiment behind the word "ready" of `odradek cluster check`: `python -m tests.io.tools.kill_each FIRST COUNT`.

A seed draws the nodes, settings and topics of a cluster, with a few mistakes.  If the check calls it ready, each node
is killed in turn, and producers, groups, queues and transactions must go on.  All of it runs on simulated time.
"""

import argparse
from collections import Counter
from contextlib import suppress
from random import Random

import pytest

from odradek.core.wire.producers import InitProducerIdRequest
from odradek.core.wire.transactions import EndTxnRequest
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.configs import GROUP
from odradek.io.client.errors import ClientError, check
from odradek.io.client.fetcher import Fetcher
from odradek.io.client.member import GroupMember
from odradek.io.client.share_consumer import ShareConsumer
from odradek.io.tools.check.evidence import Evidence
from odradek.io.tools.check.report import REPLICAS_PER_BROKER_MAX, Readiness, Report, parse_waivers, run_checks
from tests.support.exchanges import batch, produced, production
from tests.support.lab_cluster import LabCluster
from tests.support.lab_sockets import connect

WAIVERS = "racks,retention,tls,authentication,acls,schemas,idempotence,compression"
"""The checks that have no bearing on the loss of one node."""
PATIENCE_S = 120
"""The default of a producer's `delivery.timeout.ms`."""

SAFE = {
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    "log.retention.ms": "-1",
    "num.partitions": "3",
    "transaction.state.log.num.partitions": "2",
    "share.coordinator.state.topic.num.partitions": "2",
    "group.initial.rebalance.delay.ms": "0",
}
VARIATIONS = {
    "default.replication.factor": (1, 2, 4),
    "min.insync.replicas": (1, 3),
    "offsets.topic.replication.factor": (1, 2, 3, 4),
    "transaction.state.log.replication.factor": (1, 2, 3, 4),
    "transaction.state.log.min.isr": (1, 3),
    "share.coordinator.state.topic.replication.factor": (1, 2, 3, 4),
    "share.coordinator.state.topic.min.isr": (1, 3),
    "broker.session.timeout.ms": (30_000, 600_000),
    "controller.quorum.fetch.timeout.ms": (30_000, 600_000),
    "replica.lag.time.max.ms": (10_000, 600_000),
    "durability": ("sync", "interval", "replicated"),
}
ROLES = {"b": "broker", "c": "controller", "x": "broker,controller"}
LAYOUTS = ("xxx", "xxx", "xxxb", "xxxx", "xxxxx", "cccbbb", "cxxb", "cxxbb", "xbb", "xxb", "xxc")


def cluster_of(layout: str, settings: dict[str, str], own: dict[int, dict[str, str]] | None = None) -> LabCluster:
    """Start a cluster that has a node for each letter of `layout`.  `own` has the settings of single nodes."""
    roles = {node: ROLES[letter] for node, letter in enumerate(layout, 1)}
    return LabCluster(len(layout), roles, own=own, **SAFE | settings)


def drawn_cluster(randomness: Random) -> LabCluster:
    layout = randomness.choice(LAYOUTS)
    common: dict[str, str] = {}
    of_one_node: dict[str, str] = {}
    for name in randomness.sample(sorted(VARIATIONS), randomness.randint(1, 3)):
        randomness.choice((common, common, of_one_node))[name] = str(randomness.choice(VARIATIONS[name]))
    return cluster_of(layout, common, {randomness.randint(1, len(layout)): of_one_node})


def report_of(client: Client) -> Report:
    return run_checks(Evidence(client, REPLICAS_PER_BROKER_MAX, None), parse_waivers(WAIVERS))


class Applications:
    """The users of a cluster.  Their methods raise `ClientError` if the cluster does not serve them in time."""

    def __init__(self, cluster: LabCluster, client: Client) -> None:
        self._cluster = cluster
        self._client = client
        self._partitions: list[TopicPartition] = []
        self._unread: set[tuple[TopicPartition, int]] = set()
        """The partition and the offset of each record of this round."""

    def create_topic(self, name: str, replicas: int = -1, **settings: str) -> None:
        self._client.create_topics([name], replicas=replicas, configs=settings).checked()
        topic = self._client.retry(lambda: self._client.topic(name))
        self._partitions += [TopicPartition(name, state.number) for state in topic.partitions]

    def work(self) -> None:
        """Write to every partition with and without a transaction, and read that in a group and in a queue."""
        self._client.patience_s = PATIENCE_S
        self._unread.clear()
        with self._client.deadline.within(PATIENCE_S):
            for partition in self._partitions:
                self._produce(partition, batch(b"plain"))
            self._transact()
            self._consume_in_group()
            self._consume_as_queue()

    def _produce(self, partition: TopicPartition, records: bytes, transactional_id: str | None = None) -> None:
        request = production(partition.topic, records, partition.partition)
        request.acks = -1
        request.transactional_id = transactional_id

        def attempt() -> None:
            result = produced(self._client.node(self._client.leader(partition)).ask(request, highest=12))
            check(result.error_code, f"produce to {partition}")
            self._unread.add((partition, result.base_offset))

        self._client.retry(attempt)

    def _transact(self) -> None:
        def coordinate(request):
            response = self._client.coordinator("billing", transactional=True).ask(request, highest=5)
            check(response.error_code, "the transaction")
            return response

        begin = InitProducerIdRequest(transactional_id="billing", transaction_timeout_ms=PATIENCE_S * 1000)
        granted = self._client.retry(lambda: coordinate(begin))
        identity = {"producer_id": granted.producer_id, "producer_epoch": granted.producer_epoch}
        for partition in self._partitions:
            self._produce(partition, batch(b"atomic", base_sequence=0, transactional=True, **identity), "billing")
        self._client.retry(lambda: coordinate(EndTxnRequest(transactional_id="billing", committed=True, **identity)))

    def _topics(self) -> tuple[str, ...]:
        return tuple(sorted({partition.topic for partition in self._partitions}))

    def _consume_in_group(self) -> None:
        member = GroupMember(self._client, "readers", self._topics())
        positions = dict.fromkeys(member.join(), 0) | self._client.committed_offsets("readers")
        fetcher = Fetcher(self._client, positions, committed=True, wait_ms=50)
        unread = set(self._unread)
        while unread:
            unread -= {(chunk.place, record.offset) for chunk in fetcher.poll() for record in chunk.records}
        assert member.commit(fetcher.positions)
        member.leave()

    def _consume_as_queue(self) -> None:
        self._client.change_configs(GROUP, "workers", {"share.auto.offset.reset": "earliest"})
        unread = set(self._unread)
        with ShareConsumer(self._client, "workers", self._topics(), wait_ms=50) as consumer:
            while unread:
                for partition, job in consumer.poll():
                    consumer.acknowledge(partition, job.offset)
                    unread.discard((partition, job.offset))
        for _, _, error in consumer.failed:
            raise error

    def kill_each(self, nodes: list[int], silently: bool = False) -> None:
        """Kill these nodes in turn.  Without each, the old topics must work, and one that is created then.

        `silently` leaves the connections of the other nodes open, as a power cut does, so timeouts must pass.
        """
        for node in nodes:
            del self._cluster.labs[node]
            if not silently:
                self._cluster.disconnect(node)
            self.work()
            self.create_topic(f"without-{node}")
            self.work()
            self._cluster.disconnect(node)
            self._cluster.up(node)
            self._wait_until_in_sync()

    def _wait_until_in_sync(self) -> None:
        for _ in range(PATIENCE_S):
            self._cluster.run(1000)
            partitions = [state for topic in self._client.metadata().topics.values() for state in topic.partitions]
            if self._cluster.ready and not any(state.is_under_replicated() for state in partitions):
                return
        raise AssertionError("the restarted node does not catch up")


def experiment(seed: int) -> Readiness:
    """Return the verdict on the cluster of a seed.  Raises an exception if it is ready, and one kill stops it."""
    randomness = Random(seed)
    cluster = drawn_cluster(randomness)
    with pytest.MonkeyPatch.context() as monkeypatch:
        client = connect(monkeypatch, cluster)
        applications = Applications(cluster, client)
        if randomness.random() < 0.3:
            with suppress(ClientError):  # The cluster may have too few brokers.
                settings = {"min.insync.replicas": str(randomness.randint(2, 3))}
                applications.create_topic("special", randomness.randint(2, 4), **settings)
        verdict = report_of(client).verdict
        if verdict is Readiness.READY:
            applications.create_topic("orders")
            if randomness.random() < 0.5:  # Otherwise the internal topics are created while a node is down.
                applications.work()
            order = randomness.sample(sorted(cluster.labs), len(cluster.labs))
            applications.kill_each(order, silently=seed % 2 == 1)
            assert [gap for result in report_of(client).results for gap in result.gaps] == []
    return verdict


def main() -> None:
    parser = argparse.ArgumentParser("python -m tests.io.tools.kill_each", description=__doc__)
    parser.add_argument("first", type=int, help="the first seed")
    parser.add_argument("count", type=int, help="the number of seeds")
    args = parser.parse_args()
    outcomes: Counter[str] = Counter()
    for seed in range(args.first, args.first + args.count):
        try:
            outcomes[str(experiment(seed))] += 1
        except (ClientError, AssertionError) as error:
            outcomes["failed"] += 1
            print(f"seed {seed}: {error!r}", flush=True)
    print(dict(outcomes))
    raise SystemExit(bool(outcomes["failed"]))


if __name__ == "__main__":
    main()
