"""A cluster with a number of topics, groups and other items, and the means to run commands and pages against it."""

import json
import shlex
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path

from odradek.core.features.mirroring.client.comparison import DifferenceKind, Verification
from odradek.core.features.mirroring.client.machine import Mirror
from odradek.core.features.mirroring.client.state import MirrorPlan, NameFilter
from odradek.core.wire.producers import InitProducerIdRequest
from odradek.core.wire.transactions import AddPartitionsToTxnRequest, AddPartitionsToTxnTopic
from odradek.io.base.runtime import monotonic, time
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import LATEST
from odradek.io.client.errors import check
from odradek.io.client.producer import Producer
from odradek.io.client.tasks import sleep, together
from odradek.io.main import main
from odradek.io.shims import tools as shims
from odradek.io.tools.lag.monitor import Monitor
from odradek.io.tools.mirror.driver import drive
from tests.io.web.console.console_scene import record
from tests.support.lab_console import LabConsole
from tests.support.waiting import BOUND_S

PREFIXES = {"TOPICS": "t", "GROUPS": "g", "SHARES": "s", "USERS": "u", "TRANSACTIONS": "x", "NEW": "n"}
"""In a command line, each of these words stands for all names with its prefix. `--group=GROUPS` repeats the option."""

OTHER_ITEMS_MAX = 100
"""Items other than `TOPICS` and `GROUPS` are limited to this number, which keeps the test quick."""


def wait_until(look: Callable[[], object], what: str) -> None:
    """Poll on the clock of the client, which is simulated unless the cluster is Apache Kafka."""
    by = monotonic() + BOUND_S
    while not look():
        assert monotonic() < by, f"waited in vain for {what}"
        sleep(0.2)


class _CaughtUp(Exception):
    """Ends the mirror."""


class Scene:
    """The state in which the rows of the table run, one after another. It has `size` topics and groups, and
    `target` is an empty cluster for the mirror. The methods without arguments are steps of the table."""

    def __init__(self, brokers: str, target: str, size: int, home: Path, stack: ExitStack) -> None:
        self.brokers = brokers
        self.names = {word: [f"{prefix}{number}" for number in range(size)] for word, prefix in PREFIXES.items()}
        for word in PREFIXES.keys() - {"TOPICS", "GROUPS"}:
            del self.names[word][OTHER_ITEMS_MAX:]
        self._home = home
        self._client = stack.enter_context(Client(brokers))
        self._partitions = [TopicPartition(name, 0) for name in self.names["TOPICS"]]
        self._target = target
        self._console = stack.enter_context(closing(LabConsole(partial(Client, brokers))))
        self._write_files()

    # -- running

    def run(self, line: str) -> int:
        """Run a command of `odradek`, a shim, or with `/PATH` a page. Returns the exit code, or the HTTP status."""
        if line.startswith("/"):
            return self._console.open(line).status
        words = [word for template in shlex.split(line) for word in self._expanded(template)]
        if line.startswith("kafka-"):
            return shims.main([*words, "--bootstrap-server", self.brokers])
        return main([*words, "--timeout", "120", "-b", self._target if line.startswith("mirror") else self.brokers])

    def _expanded(self, word: str) -> list[str]:
        for placeholder, names in self.names.items():
            if placeholder in word:
                return [word.replace(placeholder, name) for name in names]
        return [word.replace("HOME", str(self._home)).replace("SOURCE", self.brokers)]

    def _write_files(self) -> None:
        topics, users = self.names["TOPICS"], self.names["USERS"]
        (self._home / "password").write_text("secret")
        login = {"password": {"file": str(self._home / "password")}, "mechanisms": ["SCRAM-SHA-256"]}
        changed = {"partitions": 2, "config": {"retention.ms": "1h"}}
        documents = {
            "topics": {"topics": [{"name": name, "partitions": 1, "replicas": 1} for name in topics]},
            "changed": {"topics": [{"name": name, **changed} for name in self.names["NEW"]]},
            "replicated": {"topics": [{"name": name, "replicas": 2} for name in topics]},
            "pruned": {"scope": {"topics": ["n"], "groups": ["s"], "clients": ["c"]}, "topics": [{"name": "n0"}]},
            "others": {
                "users": [{"name": name, **login} for name in users],
                "quotas": [{"client": f"c{name}", "quota": {"producer_byte_rate": 10**9}} for name in users],
                "groups": [
                    {"name": name, "config": {"share.delivery.count.limit": 3}} for name in self.names["SHARES"]
                ],
            },
            "offsets": {"partitions": [{"topic": name, "partition": 0, "offset": 1} for name in topics]},
        }
        for name, document in documents.items():
            (self._home / f"{name}.{'json' if name == 'offsets' else 'yaml'}").write_text(json.dumps(document))

    # -- steps

    def await_metadata(self) -> None:
        """Wait until all brokers know the same topics, and these have leaders, so that no command must retry."""

        def is_settled():
            views = []
            for address in self._client.nodes().values():
                with self._client.twin(60, 0, address) as direct:
                    views.append(direct.metadata().topics)
            states = [state for topic in views[0].values() for state in topic.partitions]
            return all(view == views[0] for view in views) and all(state.leader >= 0 for state in states)

        wait_until(is_settled, "the metadata to settle")

    def await_new_topics(self) -> None:
        wait_until(lambda: not self._client.find_topics(self.names["NEW"]).errors, "the new topics")
        self.await_metadata()

    def fill_topics_and_groups(self) -> None:
        """Each group has read one of the two records of its topic."""
        self.await_metadata()
        self._client.list_offsets(dict.fromkeys(self._partitions, LATEST)).checked()
        producer = Producer(self._client, told=lambda delivery: None)
        order = record(b"order", ms=int(time() * 1000))
        for partition in self._partitions * 2:
            producer.put(*partition, order)
        producer.flush()
        positions = dict(zip(self.names["GROUPS"], self._partitions, strict=True))
        together(positions, lambda group: self._client.commit(group, {positions[group]: 1})).checked()
        self.await_metadata()

    def create_share_groups(self) -> None:
        positions = dict(zip(self.names["SHARES"], self._partitions, strict=False))
        together(positions, lambda group: self._client.set_share_offsets(group, {positions[group]: 1})).checked()
        self.await_metadata()

    def begin_transactions(self) -> None:
        def begin(name):
            link = self._client.coordinator(name, transactional=True)
            producer = link.ask(InitProducerIdRequest(transactional_id=name, transaction_timeout_ms=600_000))
            check(producer.error_code, name)
            request = AddPartitionsToTxnRequest(
                v3_and_below_transactional_id=name,
                v3_and_below_producer_id=producer.producer_id,
                v3_and_below_producer_epoch=producer.producer_epoch,
                v3_and_below_topics=(AddPartitionsToTxnTopic(name="t0", partitions=(0,)),),
            )
            link.ask(request, highest=3)

        together(self.names["TRANSACTIONS"], lambda name: self._client.retry(partial(begin, name))).checked()
        self.await_metadata()

    def write_reassignment(self) -> None:
        """The plan reverses the replicas of each partition, so nothing is copied."""
        self.await_metadata()
        rows = [
            {"topic": name, "partition": 0, "replicas": topic.partitions[0].replicas[::-1]}
            for name, topic in self._client.topics(self.names["TOPICS"]).items()
        ]
        (self._home / "plan.json").write_text(json.dumps({"version": 1, "partitions": rows}))

    def copy_to_target(self) -> None:
        mirror = Mirror(MirrorPlan(b"1" * 16, interval_ms=1000))

        def stop_when_copied() -> None:
            if self._count_copied_groups() == len(self.names["GROUPS"]) and self._is_all_copied():
                raise _CaughtUp

        with Client(self.brokers) as source, Client(self._target) as target, suppress(_CaughtUp):
            drive(mirror, source, target, stop_when_copied)
        assert not mirror.failure

    def _count_copied_groups(self) -> int:
        with Client(self._target) as target:
            return sum(map(len, target.groups_by_broker().succeeded.values()))

    def _is_all_copied(self) -> bool:
        """Whether a further round of the mirror would change nothing. A group can appear at the target with only some
        of its offsets. `mirror verify` would then repeat its comparison for seconds, and each repetition would count.
        """
        verification = Verification(NameFilter(), NameFilter(), 120_000)
        with Client(self.brokers) as source, Client(self._target) as target:
            drive(verification, source, target)
        pending = {DifferenceKind.STALE, DifferenceKind.BEHIND} & {found.kind for found in verification.differences}
        return not verification.failure and not pending

    def read_as_console(self) -> None:
        snapshot = self._console.refresh()
        assert not snapshot.failure and snapshot.groups.keys() >= set(self.names["GROUPS"])

    def read_as_lag_monitor(self) -> None:
        with Client(self.brokers) as client:
            report = Monitor().poll(client)
        assert not report.reading.problems and report.groups["g0"].lag == 1
