"""This module puts together what runs during all procedures: the cluster, two ledgers, topics that come and go, a
health check, and a look at what the cluster says about the applications."""

import threading
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from pathlib import Path

from odradek.io.client import Client
from odradek.io.tools.causes.topics import LOOKUP_S, observe_cluster, observe_topics
from odradek.io.tools.causes.watch import CauseWatch
from odradek.io.tools.health.watch import HealthWatch
from odradek.io.tools.lag.monitor import Monitor
from tests.long.operations import causes
from tests.long.operations.clients import JavaClients, LibrdkafkaClients
from tests.long.operations.cluster import COMMAND_TIMEOUT_S, Cluster, CommandFailed, Node
from tests.long.operations.judge import Journal, Symptom
from tests.long.operations.ledger import FIRST_PARTITIONS, Ledger
from tests.support.waiting import wait_until

ROUND_PAUSE_S = 0.5
CHURN_PAUSE_S = 4
HEALTH_PAUSE_S = 3
APPLICATIONS_PAUSE_S = 10
"""The default interval of `odradek lag`."""


class EarlierFailure(Exception):
    """Ends a thread because the journal has a failure already."""


class Deployment:
    """A cluster with its applications.  A procedure gets this object, and may run beside one other procedure."""

    def __init__(self, stack: ExitStack, journal: Journal, log_directory: Path) -> None:
        self.journal = journal
        self.cluster = Cluster(stack, journal, log_directory)
        self.orders = Ledger(self.cluster, journal, "orders", LibrdkafkaClients)
        self.payments = Ledger(self.cluster, journal, "payments", JavaClients)
        self.ledgers = (self.orders, self.payments)
        self._temporary_topics = 0
        """The number of temporary topics that were created so far."""
        self._lag_monitor = Monitor()
        self._cause_watch = CauseWatch(groups_per_poll=10, seconds_per_poll=LOOKUP_S)

    def set_up(self) -> None:
        self.cluster.found()
        self.wait_until_healthy()
        # A procedure gives `orders` its third replica.
        self.cluster.run(f"odradek topic create orders -p {FIRST_PARTITIONS} -r 2 -c min.insync.replicas=1")
        self.cluster.run(f"odradek topic create payments -p {FIRST_PARTITIONS}")
        for ledger in self.ledgers:
            ledger.login = ledger.create_user(f"{ledger.topic}-1")

    @contextmanager
    def running(self) -> Iterator[None]:
        """Run the applications and the health check during this block, and then audit the ledgers."""
        stopping = threading.Event()
        tasks = [(ledger.do_round, ROUND_PAUSE_S) for ledger in self.ledgers]
        tasks += [(self._replace_temporary_topic, CHURN_PAUSE_S), (self._check_health, HEALTH_PAUSE_S)]
        tasks.append((self._check_applications, APPLICATIONS_PAUSE_S))
        threads = [self.in_thread(_repeat, task, pause_s, stopping) for task, pause_s in tasks]
        try:
            self.wait_for_ledgers()
            yield
        finally:
            stopping.set()
            self.join(threads)
        for ledger in self.ledgers:
            with ledger.stopped():
                ledger.audit_group()
                ledger.audit_topic(ledger.topic, ledger.acknowledged, ledger.partitions)

    def in_thread(self, function: Callable[..., None], *arguments: object) -> threading.Thread:
        """Start a thread, whose exception becomes a failure in the journal."""

        def run() -> None:
            with self.noting_failure():
                function(*arguments)

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        return thread

    def join(self, threads: list[threading.Thread]) -> None:
        for thread in threads:
            thread.join(COMMAND_TIMEOUT_S)
            assert not thread.is_alive(), "a thread does not end"

    @contextmanager
    def noting_failure(self) -> Iterator[None]:
        try:
            yield
        except EarlierFailure:
            pass
        except Exception:
            self.journal.failures.append(traceback.format_exc())
            self.journal.log(traceback.format_exc())

    def wait_for_ledgers(self) -> None:
        """Wait until each application has done a whole round that began after this call."""
        targets = [(ledger, ledger.rounds + 2) for ledger in self.ledgers]
        wait_until(
            lambda: self.journal.failures or all(ledger.rounds >= rounds for ledger, rounds in targets),
            "each ledger to advance",
        )
        if self.journal.failures:
            raise EarlierFailure

    def wait_until_healthy(self) -> None:
        self.cluster.follow("upgrades.md", "odradek cluster health --wait")

    def follow_when_brokers_run(self, page: str, beginning: str) -> None:
        """Run a command that the manual lets fail while a broker is down.  Such a failure is a symptom, which needs its
        cause.  The command is repeated when the cluster is healthy, at most once for each node that may be stopped."""
        for _ in self.cluster.nodes:
            began = time.time()
            try:
                self.cluster.follow(page, beginning)
                return
            except CommandFailed as failure:
                self.journal.symptoms.append(Symptom(began, time.time(), f"command: {failure.errors.strip()}"))
            self.wait_until_healthy()
        self.cluster.follow(page, beginning)

    @contextmanager
    def node_stopped(self, node: Node) -> Iterator[None]:
        """Stop a node, see the applications work without it, and start it again after this block."""
        with self.resigning(node):
            self.cluster.stop(node)
        self.wait_for_ledgers()
        yield
        self.cluster.start(node)

    def resigning(self, node: Node) -> AbstractContextManager[None]:
        """Declare an election for a step that takes this node out of the quorum, but only if the node leads it."""
        with self._client() as client:
            is_leader = client.describe_cluster().quorum.leader == node.id
        return self.journal.causing(causes.ELECTION) if is_leader else nullcontext()

    def delete_topic(self, topic: str) -> None:
        with self.journal.causing(causes.DELETED_TOPIC, topic):
            self.cluster.follow("trash.md", "odradek topic delete", {"events": topic})

    def _client(self) -> Client:
        """Make the client that the commands use.  A new process for each frequent task would double the load."""
        return Client(self.cluster.addresses("CLIENTS"), security=self.cluster.security(self.cluster.admin))

    def _replace_temporary_topic(self) -> None:
        """Create a topic with the default number of replicas, and delete the previous one."""
        previous = f"temporary-{self._temporary_topics}"
        self._temporary_topics += 1
        with self._client() as client:
            client.create_topics([f"temporary-{self._temporary_topics}"], partitions=2, configs={}).checked()
            if self._temporary_topics > 1:
                with self.journal.causing(causes.DELETED_TOPIC, previous):
                    client.delete_topics([previous]).checked()

    def _check_health(self) -> None:
        began = time.time()
        with self._client() as client:
            health = HealthWatch(client).examined()
        texts = [f"{finding.kind.name} of {list(finding.nodes)}: {finding.text}" for finding in health.findings]
        texts += [f"not checked: {gap.what}: {gap.why}" for gap in health.gaps]
        self.journal.log(f"health is {health.status}: {texts}")
        self.journal.symptoms += [Symptom(began, time.time(), f"health: {text}") for text in texts]

    def _check_applications(self) -> None:
        """The applications are healthy, so each sentence about a group, a topic or a client is a symptom."""
        began = time.time()
        names = [ledger.topic for ledger in self.ledgers]
        with self._client() as client:
            report = self._cause_watch.poll(client, self._lag_monitor.poll(client))
            of_topics = observe_topics(client, client.topics(names))
            of_cluster = observe_cluster(client, LOOKUP_S)
        found = [
            *(
                (f"group {name}", observation)
                for name, group in report.groups.items()
                for observation in group.observations
            ),
            *(
                (f"topic {name}", observation)
                for name, topic in of_topics.items()
                for observation in topic.observations
            ),
            *((f"topic {name}" if name else "cluster", observation) for name, observation in of_cluster),
        ]
        texts = [f"observed: {subject}: {observation.cause}: {observation.fact}" for subject, observation in found]
        self.journal.log(f"the applications have {len(texts)} observations: {texts}")
        self.journal.symptoms += [Symptom(began, time.time(), text) for text in texts]


def _repeat(task: Callable[[], None], pause_s: float, stopping: threading.Event) -> None:
    while not stopping.wait(pause_s):
        task()
