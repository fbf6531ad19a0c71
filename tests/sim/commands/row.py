"""What a row of the table must say about its command, and the means with which rows prepare a cluster."""

import time
from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from types import MappingProxyType

from odradek.core.records.read import Record, RecordHeader
from odradek.core.security.acl import Acl, Operation, PatternType, Permission, ResourceType
from odradek.io.client import Client, TopicPartition
from odradek.io.client.producer import Producer
from odradek.sim.testing.running.simulated_stage import VirtualStage
from tests.sim.commands.facts import Facts, matching, without
from tests.sim.commands.processes import Command, Workstation

SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "2",
    "replica.fetch.max.bytes": "10000",  # A throttled copy of little data then takes several fetches.
}
"""The settings of all nodes."""
TWO_PARTITIONS = ((1, 2, 3), (2, 3, 1))


class Row(ABC):
    """One command with its situation. Each seed makes a new instance."""

    line: str
    """The command line after `odradek`."""
    changes: tuple[str, ...]
    """The patterns of the facts that the command may change. All other facts are bystanders."""
    expected: Facts
    """Some facts of `result` after one run. They show that the command has done its work."""
    is_incremental = False
    """Whether the command has new work after `move_on`. Otherwise a further run must change nothing."""
    final_error: str | None = None
    """The text of an error after which the command has nevertheless done all that it can."""
    variables: Mapping[str, str] = MappingProxyType({})
    """The environment variables of the command."""

    def __init__(self, stage: VirtualStage, client: Client, workstation: Workstation) -> None:
        self.stage = stage
        self.client = client
        self.workstation = workstation
        self.has_run_twice_at_once = False

    @abstractmethod
    def prepare(self) -> None:
        """Make what the command works on, and the bystanders that it could most easily mistake for its own."""

    @abstractmethod
    def move_on(self) -> None:
        """Do what applications and operators do after the command."""

    def can_move_on(self, facts: Facts) -> bool:
        """Whether `move_on` is possible although the command has been interrupted in this state."""
        return True

    def words(self) -> list[str]:
        return self.line.split()

    def accompany(self, command: Command) -> None:  # noqa: B027 - most commands need no user
        """Act as the user of a command while it runs. This is called in a thread of its own."""

    def follow_advice(self, command: Command) -> bool:
        """If a command has reported why it cannot reach the result, do what it advises, and return True."""
        return False

    def result(self, facts: Facts) -> Facts:
        """Return what must be equal in all seeds. The controller draws the replicas of a new topic."""
        return without(matching(facts, *self.changes), "* replicas")

    def write_file(self, name: str, text: str) -> None:
        path = self.workstation.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


def create_topic(
    client: Client, name: str, assignment: Sequence[Sequence[int]] = TWO_PARTITIONS, **settings: str
) -> None:
    """In the names of `settings`, an underscore stands for a dot."""
    configs = {key.replace("_", "."): value for key, value in settings.items()}
    client.create_topics([name], assignment=assignment, configs=configs).checked()


def produce(
    client: Client,
    topic: str,
    numbers: Iterable[int],
    headers: tuple[RecordHeader, ...] = (),
    template: bytes = b'{"n": %d}',
    identity: tuple[int, int] = (-1, -1),
) -> None:
    """Write a record for each number, with the value `template % number`. The partitions take turns. Without the
    `identity` of a producer, which is its id and epoch, the cluster issues one."""
    producer = Producer(client, identity=identity, told=lambda delivery: None)
    for number in numbers:
        record = Record(0, int(time.time() * 1000), b"%d" % number, template % number, headers)
        producer.put(topic, number % producer.partition_count(topic), record)
    producer.flush()


def commit(client: Client, group: str, topic: str, *offsets: int) -> None:
    """Commit an offset for each partition."""
    client.commit(group, {TopicPartition(topic, number): offset for number, offset in enumerate(offsets)})


def may_read(user: str, topic: str, pattern: PatternType = PatternType.LITERAL) -> Acl:
    return Acl(ResourceType.TOPIC, topic, pattern, f"User:{user}", "*", Operation.READ, Permission.ALLOW)
