"""A cluster in which each node has something that no other has, and the means to run commands and pages at once."""

import html
import io
import re
import shlex
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from contextvars import ContextVar
from functools import partial
from pathlib import Path
from typing import NamedTuple
from uuid import uuid4

import pytest
from confluent_kafka import Producer

from odradek.core.security.acl import CLUSTER_NAME, Acl, Operation, PatternType, Permission, ResourceType
from odradek.io.client import Client, TopicPartition
from odradek.io.main import main
from odradek.io.shims import tools as shims
from odradek.io.testing import Cluster
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.console.pool import CLIENTS_MAX
from odradek.io.web.site import Site, bound
from tests.io.web.console.console_scene import ask, record, topic
from tests.support.waiting import BOUND_S, wait_until

ADMIN = "admin"
DENIALS = {
    "no_topic": (ResourceType.TOPIC, "secret-topic"),
    "no_group": (ResourceType.GROUP, "secret-group"),
    "no_id": (ResourceType.TRANSACTIONAL_ID, "secret-id"),
    "no_cluster": (ResourceType.CLUSTER, CLUSTER_NAME),
}
"""Each of these users has all permissions, except on one resource."""

SETTINGS = {
    "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
    "listener.security.protocol.map": "SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    "inter.broker.listener.name": "SASL_PLAINTEXT",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.jaas.config": f'PlainLoginModule required username="{ADMIN}" password="p" '
    + " ".join(f'user_{name}="p"' for name in (ADMIN, *DENIALS))
    + ";",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": f"User:{ADMIN};User:ANONYMOUS",
    "min.insync.replicas": "1",
    # Each node coordinates one of the groups and one of the transactions, and no other can take them over.
    "offsets.topic.num.partitions": "3",
    "offsets.topic.replication.factor": "1",
    "transaction.state.log.num.partitions": "3",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    # A hung node stays unfenced, and a busy machine causes no election.
    "broker.session.timeout.ms": "900000",
    "controller.quorum.fetch.timeout.ms": "60000",
}
ONE_REPLICA_EACH = [[1], [2], [3]]


class Outcome(NamedTuple):
    """`code` is an exit code or an HTTP status. For a page, `out` has a line for each row or paragraph of its content,
    and `err` has its warnings and errors."""

    code: int
    out: str
    err: str


_STREAMS: ContextVar[dict[str, io.TextIOWrapper]] = ContextVar("standard streams")


class _StreamOfCommand:
    """Stands for `sys.stdout` or `sys.stderr`, and gives each of the commands that run at once a stream of its own."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._usual = getattr(sys, name)

    def __getattr__(self, attribute: str) -> object:
        return getattr(_STREAMS.get({}).get(self._name, self._usual), attribute)


def login(user: str) -> dict[str, str]:
    return {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.username": user,
        "sasl.password": "p",
    }


class Scene:
    """Three nodes with topics, groups, open transactions and trash. `victim` is the node that the tests take away."""

    def __init__(self, home: Path, stack: ExitStack) -> None:
        self._home = home
        self._stack = stack
        cluster = stack.enter_context(Cluster(config=SETTINGS, durability="interval"))
        self.client = stack.enter_context(Client(cluster.bootstrap_servers, security=login(ADMIN), patience_s=BOUND_S))
        self.victim_id = self.client.describe_cluster().quorum.leader % 3 + 1
        self.victim = cluster.nodes[self.victim_id - 1]
        self._brokers = ",".join(node.bootstrap_servers for node in cluster.nodes if node is not self.victim)
        self._fill()

    def _fill(self) -> None:
        client = self.client
        for name in ("solo", "gone", "secret-topic"):
            topic(client, name, [record(b"order")] * 6, partitions=3, assignment=ONE_REPLICA_EACH)
        topic(client, "safe", [record(b"order")] * 6, partitions=3)
        topic(client, "ledger")
        client.delete_topics(["gone"]).checked()
        offsets = {TopicPartition("solo", number): 1 for number in range(3)}
        for name in ("g0", "g1", "g2", "secret-group"):
            client.commit(name, offsets | ({TopicPartition("secret-topic", 0): 1} if name == "g0" else {}))
        self._producers = [self._open_transaction(name) for name in ("x0", "x1", "x2", "secret-id")]
        self._stack.callback(self._producers.clear)
        client.set_password("carol", "secret")
        client.alter_quotas((("user", "carol"),), {"producer_byte_rate": 10**9})
        client.create_acls([acl for user in DENIALS for acl in _acls_of(user)])

    def is_victim_fenced(self) -> bool:
        """Whether both other nodes have learnt that."""
        others = {1, 2, 3} - {self.victim_id}
        views = self.client.each_broker(lambda _, link: self.client.cluster((), through=link), others).checked()
        return all(view.nodes.keys() == others for view in views.values())

    def _open_transaction(self, name: str) -> Producer:
        settings = {"transactional.id": name, "transaction.timeout.ms": 900_000, "client.id": "bookkeeper"}
        producer = Producer({"bootstrap.servers": self._brokers, "log_level": 0, **login(ADMIN), **settings})
        producer.init_transactions(BOUND_S)
        producer.begin_transaction()
        producer.produce("ledger", b"entry")
        assert producer.flush(BOUND_S) == 0
        return producer

    @contextmanager
    def console(self, user: str) -> Iterator[str]:
        """Run a console that logs in as this user, and yield its URL."""
        connect = partial(Client, self._brokers, security=login(user), patience_s=2)
        with console(connect, Site(bound("127.0.0.1:0")), Options(writable=True, interval_s=2)) as server:
            wait_until(lambda: "solo" in ask(f"{server.url}/topics").text, "the topics in the console")
            yield server.url

    def run(self, lines: Sequence[str], user: str, url: str, timeout_s: float) -> dict[str, Outcome]:
        """Run commands, shims and pages at the same time, because most of them only wait if a node hangs."""
        with (
            pytest.MonkeyPatch.context() as patch,
            ThreadPoolExecutor(len(lines)) as commands,
            ThreadPoolExecutor(CLIENTS_MAX) as pages,
        ):
            for name in ("stdout", "stderr"):
                patch.setattr(sys, name, _StreamOfCommand(name))
            futures = {
                line: pages.submit(_page, url + line)
                if line.startswith("/")
                else commands.submit(self._command, line, user, timeout_s)
                for line in lines
            }
            return {line: future.result() for line, future in futures.items()}

    def _command(self, line: str, user: str, timeout_s: float) -> Outcome:
        properties = self._home / uuid4().hex
        settings = login(user) | {"default.api.timeout.ms": int(timeout_s * 1000)}
        properties.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        words = shlex.split(line.replace("NEW_PATH", f"{properties}.new"))
        words += ["--bootstrap-server", self._brokers, "--command-config", str(properties)]
        streams = {name: io.TextIOWrapper(io.BytesIO(), write_through=True) for name in ("stdout", "stderr")}
        _STREAMS.set(streams)
        code = shims.main(words) if line.startswith("kafka-") else main([*words, "--timeout", str(timeout_s)])
        return Outcome(code, *(stream.buffer.getvalue().decode() for stream in streams.values()))


def _acls_of(user: str) -> list[Acl]:
    def acl(resource: ResourceType, name: str, permission: Permission) -> Acl:
        return Acl(resource, name, PatternType.LITERAL, f"User:{user}", "*", Operation.ALL, permission)

    allowed = [(resource, name if name == CLUSTER_NAME else "*") for resource, name in DENIALS.values()]
    return [*(acl(*resource, Permission.ALLOW) for resource in allowed), acl(*DENIALS[user], Permission.DENY)]


NOTICE = re.compile(r'<div class="notice [a-z]+" id="(?:problems|missing|error|leaderless)".*?</div>', re.DOTALL)


def _page(url: str) -> Outcome:
    response = ask(url)
    content = response.body.decode().partition('tabindex="-1">')[2].partition('<footer id="age"')[0]
    blocks = re.split(r"(?=<(?:tr|p|dt|h2)\b)", NOTICE.sub("", content))
    return Outcome(response.status, "\n".join(map(_text, blocks)), "\n".join(map(_text, NOTICE.findall(content))))


def _text(markup: str) -> str:
    return " ".join(html.unescape(re.sub(r"<[^>]*>", " ", markup)).split())
