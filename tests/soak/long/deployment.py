"""This module starts the servers of a long run, and creates its users, topics and settings.

The servers are three nodes, a schema registry, and a mirror that copies a topic from a fourth node.  Everything that
can expire does so within about two minutes.  So after a warm-up, all that the workloads create is also removed at the
same rate, and whatever still grows is a leak.
"""

import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

from odradek.core.config.access import STANDARD_AUTHORIZER
from odradek.io.client import Client
from odradek.io.client.admin.configs import CLIENT_METRICS, GROUP
from odradek.io.testing import Broker, BrokerFailed, held_port
from tests.soak.faults import started
from tests.soak.network import WiredCluster
from tests.support.pki import Authority
from tests.support.secured import acl

SEGMENT_BYTES = "32768"
EXPIRY_MS = "120000"
CHECK_INTERVAL_MS = "5000"
SETUP_TIMEOUT_S = 120.0
MECHANISM = "SCRAM-SHA-512"
PASSWORD = "long-run"

RETENTION_SETTINGS = {
    "log.retention.ms": EXPIRY_MS,
    "log.retention.check.interval.ms": CHECK_INTERVAL_MS,
    "log.roll.ms": "60000",
    "log.segment.bytes": SEGMENT_BYTES,
    "log.segment.delete.delay.ms": "1000",
    "producer.id.expiration.ms": EXPIRY_MS,
    "producer.id.expiration.check.interval.ms": CHECK_INTERVAL_MS,
}
NODE_SETTINGS = RETENTION_SETTINGS | {
    "auto.create.topics.enable": "false",
    "authorizer.class.name": STANDARD_AUTHORIZER,
    "super.users": "User:ANONYMOUS",  # The nodes and the administrator use listeners without a login.
    "connections.max.reauth.ms": "300000",
    "delegation.token.secret.key": PASSWORD,
    "leader.imbalance.check.interval.seconds": "20",
    "log.cleaner.backoff.ms": CHECK_INTERVAL_MS,
    "log.cleaner.delete.retention.ms": "60000",
    "log.scrub.interval.ms": "300000",
    "log.trash.ms": "60000",
    "offsets.retention.minutes": "2",
    "offsets.retention.check.interval.ms": CHECK_INTERVAL_MS,
    "offsets.topic.num.partitions": "3",
    "offsets.topic.segment.bytes": SEGMENT_BYTES,
    "transaction.state.log.num.partitions": "3",
    "transaction.state.log.segment.bytes": SEGMENT_BYTES,
    "transactional.id.expiration.ms": EXPIRY_MS,
    "share.coordinator.state.topic.num.partitions": "3",
    "share.coordinator.state.topic.segment.bytes": SEGMENT_BYTES,
    "remote.log.manager.task.interval.ms": "2000",
    # Longer waits than the defaults save processor time, and avoid elections on an overloaded machine.
    "replica.fetch.wait.max.ms": "2000",
    "controller.quorum.fetch.timeout.ms": "4000",
    "controller.quorum.election.timeout.ms": "1000",
}
PARTITIONS = 3
TOPICS = {
    "events": {"durability": "sync"},
    "copies": {},
    "table": {"cleanup.policy": "compact", "segment.ms": "5000"},
    "archive": {"remote.storage.enable": "true", "local.retention.ms": "1000", "segment.bytes": "8192"},
    "jobs": {},
    "dlq.jobs": {"errors.deadletterqueue.group.enable": "true"},
}
SHARE_GROUP = "workers"
SHARE_GROUP_SETTINGS = {
    "share.auto.offset.reset": "earliest",
    "errors.deadletterqueue.topic.name": "dlq.jobs",
    "errors.deadletterqueue.copy.record.enable": "true",
}

_COMMAND_THAT_ENDS_WITH_ITS_PARENT = """
from odradek.io.base.parent import end_with_parent
from odradek.io.main import main
end_with_parent()
raise SystemExit(main())
"""


class Deployment:
    """A `Deployment` is all servers of a long run, with their files in `home`.  They end when `stack` closes."""

    def __init__(self, home: Path, stack: ExitStack) -> None:
        self.home = home
        self.bucket = home / "bucket"
        self._stack = stack
        self._authority = Authority(home)
        settings = NODE_SETTINGS | self._authority.settings("node") | {"remote.storage.url": self.bucket.as_uri()}
        self.cluster = WiredCluster(config=settings, home=str(home))
        stack.callback(self.cluster.close)
        self.secure_servers = ",".join(self._add_listeners(node) for node in self.cluster.nodes)
        """The addresses of the listeners with TLS and SASL, which the applications use."""
        self.mirror_source = Broker(config=RETENTION_SETTINGS, home=str(home / "mirror-source"))
        stack.callback(self.mirror_source.close)
        self.registry_port = self._reserve_port()
        self.services: dict[str, subprocess.Popen] = {}
        """The processes of the registry and the mirror, by these names."""

    def start(self) -> None:
        try:
            self.cluster.start()
        except BrokerFailed:  # An overloaded machine may need more attempts.
            started(*self.cluster.nodes)
        started(self.mirror_source)
        self._create_resources()
        self._start_service("registry", f"--listen=127.0.0.1:{self.registry_port}")
        self._start_service("mirror", "run", f"--from={self.mirror_source.bootstrap_servers}", "--replicas=3")

    def process_ids(self) -> dict[str, int]:
        """Return the process id of each node of the cluster, of the registry and of the mirror."""
        nodes = {f"node {number}": node.pid for number, node in enumerate(self.cluster.nodes, 1)}
        return nodes | {name: process.pid for name, process in self.services.items()}

    def ended_servers(self) -> list[str]:
        """Return a sentence for each server that has ended by itself."""
        ended = [f"a node has ended: {node.last_words()}" for node in self.cluster.nodes if node.exit_code is not None]
        for name, process in self.services.items():
            if process.poll() is not None:
                ended.append(f"the {name} has ended: {(self.home / f'{name}.log').read_text()[-2000:]}")
        return ended

    def admin(self) -> Client:
        """Return a new client of the super user."""
        return Client(self.cluster.bootstrap_servers)

    def login(self, user: str = "app") -> dict[str, str]:
        """Return the properties with which a client logs in at `secure_servers`."""
        return {
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": self._authority.file,
            "sasl.mechanism": MECHANISM,
            "sasl.username": user,
            "sasl.password": PASSWORD,
        }

    def _reserve_port(self) -> int:
        return self._stack.enter_context(held_port()).getsockname()[1]

    def _add_listeners(self, node: Broker) -> str:
        """Give a node a listener for metrics and one with TLS and SASL, and return the address of the latter."""
        address = f"127.0.0.1:{self._reserve_port()}"
        node.config["listeners"] = f"PLAINTEXT://{node.bootstrap_servers},{node.config['listeners']},APPS://{address}"
        node.config["listener.security.protocol.map"] += ",APPS:SASL_SSL"
        node.config["http.listener"] = str(self._reserve_port())
        return address

    def _create_resources(self) -> None:
        with Client(self.cluster.bootstrap_servers, patience_s=SETUP_TIMEOUT_S) as admin:
            admin.set_password("app", PASSWORD, [MECHANISM])
            admin.create_acls([acl(f"ALL {resource} *") for resource in ("TOPIC", "GROUP", "TRANSACTIONAL_ID")])
            admin.alter_quotas((("client-id", None),), {"consumer_byte_rate": 1e6})
            admin.alter_quotas((("client-id", "throttled"),), {"producer_byte_rate": 500})
            admin.change_configs(CLIENT_METRICS, "all", {"metrics": "*", "interval.ms": "10000"})
            for topic, settings in TOPICS.items():
                admin.create_topics([topic], partitions=PARTITIONS, configs=settings).checked()
            admin.change_configs(GROUP, SHARE_GROUP, SHARE_GROUP_SETTINGS)
        with Client(self.mirror_source.bootstrap_servers, patience_s=SETUP_TIMEOUT_S) as source:
            source.create_topics(["mirrored"], partitions=PARTITIONS, configs={}).checked()

    def _start_service(self, name: str, *arguments: str) -> None:
        command = [sys.executable, "-P", "-c", _COMMAND_THAT_ENDS_WITH_ITS_PARENT, name, *arguments]
        command.append(f"--brokers={self.cluster.bootstrap_servers}")
        with open(self.home / f"{name}.log", "ab") as log:
            self.services[name] = self._stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log))
        self._stack.callback(self.services[name].kill)
