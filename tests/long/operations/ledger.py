"""This module has the applications of a run.  Each keeps a ledger: what was acknowledged, and what its group read."""

import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager

from tests.long.operations import causes
from tests.long.operations.clients import JavaClients, LibrdkafkaClients, read_until
from tests.long.operations.cluster import Cluster, Login
from tests.long.operations.judge import Entry, Journal

FIRST_PARTITIONS = 3
RECORDS_PER_PARTITION = 2


class Ledger:
    """An application with a topic, a group and a user of its own, which works in rounds.

    A round writes to every partition, reads until the group has all acknowledged records, and commits.  The application
    is stopped only between rounds.  So its group must read each record exactly once, although it is restarted.
    """

    def __init__(
        self, cluster: Cluster, journal: Journal, topic: str, library: type[LibrdkafkaClients | JavaClients]
    ) -> None:
        self._cluster = cluster
        self._journal = journal
        self._library = library
        self._clients: LibrdkafkaClients | JavaClients | None = None
        self._between_rounds = threading.Lock()
        self.topic = topic
        self.partitions = FIRST_PARTITIONS
        self.login: Login | None = None
        self.acknowledged: list[Entry] = []
        self.read: list[Entry] = []
        """What the group has read since its offsets were last reset."""
        self.rounds = 0

    def create_user(self, user: str) -> Login:
        """Create a user with just the rights that this application needs."""
        login = Login(user, f"{user}-secret")
        self._cluster.follow("sasl.md", "echo alice-secret", {"alice": user})
        producer = {"User:shop": f"User:{user}", "orders": f"{self.topic} --transactional-id {self.topic}"}
        self._cluster.follow("acls.md", "odradek acl add --allow-principal User:shop --producer", producer)
        consumer = {"User:billing": f"User:{user}", "orders": self.topic, "--group billing": f"--group {self.topic}"}
        self._cluster.follow("acls.md", "odradek acl add --allow-principal User:billing --consumer", consumer)
        return login

    def do_round(self) -> None:
        with self._between_rounds:
            if self._clients is None:
                self._clients = self._library(self._cluster, self.topic, self.login)
                self._clients.subscribe()
            partitions = list(range(self.partitions)) * RECORDS_PER_PARTITION
            values = [(partition, f"{self.rounds}.{index}") for index, partition in enumerate(partitions)]
            offsets = self._clients.send(values)
            sent = [Entry(partition, at, value) for (partition, value), at in zip(values, offsets, strict=True)]
            self.acknowledged += sent
            if not read_until(self._clients, set(sent), self.read):
                self.audit_group()
                raise TimeoutError(f"the group {self.topic} does not get its records")
            self._clients.commit({entry.partition: entry.offset + 1 for entry in sent})
            self.rounds += 1

    @contextmanager
    def stopped(self) -> Iterator[None]:
        """Close the clients.  The first round after this block makes new ones, from the settings of that time."""
        with self._between_rounds, self._journal.causing(causes.RESTARTED_APPLICATION, self.topic):
            if self._clients is not None:
                self._clients.close()
                self._clients = None
            yield

    def audit_group(self) -> None:
        self._journal.compare(f"the group {self.topic}", self.acknowledged, self.read)

    def audit_topic(self, topic: str, acknowledged: list[Entry], partitions: int) -> None:
        """Read the application's topic or a copy of it from the beginning, and compare it with these records."""
        stored: list[Entry] = []
        with closing(LibrdkafkaClients(self._cluster, topic, self._cluster.admin)) as clients:
            clients.assign(partitions)
            read_until(clients, set(acknowledged), stored)
            stored += clients.poll()
        self._journal.compare(f"the topic {topic}", acknowledged, stored)
