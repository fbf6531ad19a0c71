"""The clients of one day. Their ids are new each day, and on every second day they vanish without ending their work.

The load is the same on all days, so nothing in the cluster has a reason to keep growing. Every request must succeed.
"""

from odradek.core.records.build import Record
from odradek.sim.clients import messages, txn_messages
from odradek.sim.clients.scripted import requests
from odradek.sim.walkthroughs.client import DIALECT, OFFSETS_BY_NAME, SandboxClient
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, TRANSACTION_COORDINATOR
from odradek.sim.walkthroughs.members import ClassicMember, ConsumerMember, ShareMember
from tests.long.ageing.aged_cluster import DAY_MS

EVENTS, TABLE, ARCHIVE = ("events", 0), ("table", 0), ("archive", 0)
LASTING = "lasting"
"""The name of the groups and of the transactional id that are used on all days."""


def create_topics(cluster):
    client = SandboxClient(cluster)
    client.create_topic("events")
    client.create_topic("table", settings={"cleanup.policy": "compact"})
    tiered = {"remote.storage.enable": "true", "local.retention.ms": DAY_MS, "retention.ms": 14 * DAY_MS}
    client.create_topic("archive", settings=tiered)


class WorkingDay:
    def __init__(self, cluster, number):
        self.cluster = cluster
        self.number = number
        self.name = f"app-{number:03}"
        """The name of this day's topic, clients and transactional id, and a part of the names of its groups."""
        self.is_orderly = number % 2 == 0
        self.client = SandboxClient(cluster, self.name)

    def run(self):
        self.client.create_topic(self.name, 2)
        if self.number:
            self.client.delete_topic(f"app-{self.number - 1:03}")
        self._produce_and_consume()
        self._share_group()
        for name in (self.name, LASTING):
            self._transaction(name)
            self._classic_group(f"classic-{name}")
            self._consumer_group(f"consumer-{name}")
        if self.is_orderly:
            self.client.close()

    def _produce_and_consume(self):
        client, now_ms = self.client, self.cluster.sandbox.now_ms
        producer = {"producer_id": client.new_producer_id(), "producer_epoch": 0, "base_sequence": 0}
        for partition in (EVENTS, ARCHIVE, (self.name, 0)):
            written = client.append(partition, client.new_records(3, 200), **producer)
            assert client.read(partition)[-3:] == written
        new_key, old_key = b"%03d" % self.number, b"%03d" % (self.number - 3)
        client.append(TABLE, [Record(0, now_ms, new_key, bytes(200)), Record(1, now_ms, old_key, None)], **producer)
        position = messages.FetchPosition(client.offset(EVENTS))
        opening = messages.fetch([(EVENTS, position)], messages.FetchLimits(0, 1, 1000))
        opening.session_epoch = 0
        assert client.succeed(opening, EVENTS, messages.BY_NAME).session_id

    def _transaction(self, name):
        client = self.client
        self.cluster.coordinated_name = name
        request = requests.init_request(txn_messages.ProducerIdentity(name), 60_000)
        issued = client.succeed(request, TRANSACTION_COORDINATOR, DIALECT.init)
        producer = txn_messages.ProducerIdentity(name, issued.producer_id, issued.producer_epoch)
        for partition in (EVENTS, TABLE, ARCHIVE, (self.name, 0)):
            record = Record(0, self.cluster.sandbox.now_ms, b"total", bytes(100))
            client.append(partition, [record], base_sequence=0, **producer._asdict())
        commit = txn_messages.commit(producer, messages.Membership(name, "", -1), {EVENTS: 1, (self.name, 0): 1})
        client.succeed(commit, GROUP_COORDINATOR, DIALECT.offsets)
        if self.is_orderly:
            client.succeed(requests.end_request(producer), TRANSACTION_COORDINATOR, DIALECT.end)

    def _classic_group(self, group):
        self.cluster.coordinated_name = group
        member = ClassicMember(self.cluster, group, self.name, ["events", self.name])
        member.rebalance([EVENTS])
        self._commit_and_leave(member)

    def _consumer_group(self, group):
        self.cluster.coordinated_name = group
        member = ConsumerMember(self.cluster, group, self.name, ["events"], subscribed_topic_regex=f"{self.name}.*")
        member.heartbeat()
        self._commit_and_leave(member)

    def _commit_and_leave(self, member):
        for partition in (EVENTS, (self.name, 0)):
            commit = requests.offset_commit(member.group, partition, 1, member.id, member.epoch)
            member.succeed(commit, GROUP_COORDINATOR, OFFSETS_BY_NAME)
        if self.is_orderly:
            member.leave()
            member.close()

    def _share_group(self):
        """As in Kafka, a share group never expires. So its members and its topics change, but not its name."""
        self.cluster.coordinated_name = "queue"
        for partition in (EVENTS, (self.name, 0)):
            member = ShareMember(self.cluster, "queue", f"{self.name}-{partition[0]}", partition).join()
            member.drain()
            self.client.produce(partition)
            if self.is_orderly:
                assert member.drain()
                member.leave()
            else:
                assert member.fetch()
