"""A broker or a cluster that `odradek harness` runs for a test, with its topics, its schema registry and its faults.

Invariant: a start that fails leaves no process and no file.
"""

import threading
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing
from functools import partial
from typing import NamedTuple

from odradek.core.config.schemas import REGISTRY_URL
from odradek.io.base.errors import Failed, Usage
from odradek.io.broker.startup.client_listener import address_of, entries_of
from odradek.io.cli.start.fault import parse_fault
from odradek.io.cli.start.harness_nodes import HarnessNode
from odradek.io.cli.start.local_brokers import nodes_of
from odradek.io.client import Client
from odradek.io.client.admin.topics import create_topics
from odradek.io.faults.control import Faults, Injected
from odradek.io.testing import Cluster, held_port
from odradek.io.testing.topics import wait_until_served
from odradek.io.tools.apply.declarations import DeclaredTopic
from odradek.io.tools.apply.declared import parse_topic_entry
from odradek.io.web.extras import require
from odradek.io.web.site import Site, bound

FAULTS_MAX = 10_000
CLIENT_ID = "odradek-harness"
TOPICS_WAIT_S = 60.0
FAULTS_PATIENCE_S = 3.0
"""For how long the client that adds a fault retries its request."""
LOG_CHARS_SHOWN = 8000
"""How much of the end of each node's log a failed test shows."""


class Specification(NamedTuple):
    """What a test wants to have started."""

    node_count: int
    settings: Mapping[str, str]
    topics: Sequence[str]
    """Each has the form NAME[:PARTITIONS[:REPLICAS[:CLEANUP_POLICY]]]."""
    registry: bool
    ports: Sequence[int]
    """The port for clients of each node, or 0 for any. It is empty if any ports will do."""


class HarnessCluster:
    """The running nodes of a test. Their ids begin with 1; a single broker may have its own `node.id` or `broker.id`.

    The constructor and the methods raise `Usage`, `Failed`, `BrokerFailed` and `ClientError`.
    """

    def __init__(self, specification: Specification, node_class: type[HarnessNode]) -> None:
        self._topics = dict(parse_topic_entry(text, "a topic") for text in specification.topics)
        _check(specification)
        self.lock = threading.Lock()
        """The caller of a method holds it, so the requests for one cluster are carried out one at a time."""
        self.is_closed = False
        self.registry_url = ""
        self._faults: dict[str, Injected] = {}
        self._unready: list[HarnessNode] = []
        """The nodes that were restarted while no majority was running, and that nothing has waited for yet."""
        with ExitStack() as parts:
            settings = dict(specification.settings)
            site = Site(parts.enter_context(bound("127.0.0.1:0"))) if specification.registry else None
            if site is not None:
                settings.setdefault(REGISTRY_URL, site.url)
            self.brokers = _start_nodes(specification._replace(settings=settings), node_class, parts)
            self._nodes = _nodes_of(self.brokers)
            self.bootstrap_servers = ",".join(node.bootstrap_servers for node in self._nodes)
            self._create(self._topics)
            if site is not None:
                self.registry_url = self.brokers.start_registry(site.sock).url
            self._parts = parts.pop_all()

    def close(self) -> None:
        """End the registry and the nodes, and remove their files. Raises `Failed` if a node had ended by itself."""
        ended = [node for node in self._nodes if node.exit_code is not None]
        failures = [f"node {_id_of(node)} ended by itself: {node.last_words()}" for node in ended]
        self.is_closed = True
        self._parts.close()
        if failures:
            raise Failed("; ".join(failures))

    def warnings(self) -> str:
        """Return the end of each node's log, which by default has only warnings and errors, below a heading. The text
        is empty if no node has logged anything."""
        sections = []
        for node in self._nodes:
            log = node.log()
            if len(log) > LOG_CHARS_SHOWN:
                log = "(earlier lines are left out)\n" + log[-LOG_CHARS_SHOWN:].partition("\n")[2]
            if lines := [*node.setting_warnings, *log.splitlines()]:
                sections += [f"Odradek's node {_id_of(node)} on {node.bootstrap_servers} has logged:", *lines]
        return "\n".join(sections)

    def reset(self) -> None:
        """Return to the state after the start: all nodes run, with empty topics and no faults."""
        self.brokers.reset((lambda: self._create(self._topics)) if self._topics else None)
        self._unready = []

    def node(self, node_id: int) -> HarnessNode:
        by_id = {_id_of(node): node for node in self._nodes}
        if node_id not in by_id:
            raise Usage(f"there is no node {node_id}: the ids are {', '.join(map(str, by_id))}")
        return by_id[node_id]

    def restart_node(self, node_id: int) -> None:
        """Start a node with its port and its data, after stopping it if it runs. No node becomes ready without a
        majority, so the restart that completes the majority waits for the earlier ones too."""
        restarted = self.node(node_id)
        restarted.stop()
        restarted.launch()
        self._unready = [node for node in self._unready if node is not restarted and _is_running(node)]
        self._unready.append(restarted)
        if 2 * sum(map(_is_running, self._nodes)) > len(self._nodes):
            while self._unready:
                self._unready.pop().wait_until_ready()

    def add_fault(self, description: str) -> str:
        """Add the fault that these arguments of `odradek fault add` describe, and return its id."""
        fault, node_ids = parse_fault(description)
        for node_id in node_ids:
            if not _is_running(self.node(node_id)):
                raise Failed(f"node {node_id} does not run: restart it first")
        if len(self._faults) >= FAULTS_MAX:
            raise Failed(f"this cluster has had {FAULTS_MAX} faults: start a new one")
        connect = partial(Client, self.bootstrap_servers, patience_s=FAULTS_PATIENCE_S)
        injected = Faults(connect, node_ids).add(fault)
        self._faults[injected.id] = injected
        return injected.id

    def fault(self, fault_id: str) -> Injected:
        if fault_id not in self._faults:
            raise Usage(f"this cluster has no fault {ascii(fault_id)[:80]}")
        return self._faults[fault_id]

    def _create(self, topics: Mapping[str, DeclaredTopic]) -> None:
        """Create topics, and wait until each node lists them and each partition's leader serves it. Some clients do not
        retry their first request."""
        if not topics:
            return
        with Client(self.bootstrap_servers, client_id=CLIENT_ID) as client:
            for name, topic in topics.items():
                errors = create_topics(
                    client, [name], partitions=topic.partitions, replicas=topic.replicas, configs=topic.configs
                )
                if error := errors[name]:
                    raise Failed(f"the topic {name} was not created: {error}")
            with client.deadline.within(TOPICS_WAIT_S):
                wait_until_served(client, self.bootstrap_servers.split(","), list(topics))


def _check(specification: Specification) -> None:
    count = specification.node_count
    if len(specification.ports) not in (0, count):
        raise Usage(f"there are {len(specification.ports)} ports for {count} nodes: give one for each node")
    for entry in entries_of(specification.settings, "listeners"):
        if count > 1 and (address := address_of(entry)) and address.port:
            raise Usage(f"the {count} nodes of a cluster cannot share the port of the listener {entry}: use the port 0")
    for name in ("node.id", "broker.id"):
        if count > 1 and name in specification.settings:
            raise Usage(f"the {count} nodes of a cluster cannot share the setting {name}: leave it out")
    if specification.registry:
        require("registry", "registry")


def _start_nodes(
    specification: Specification, node_class: type[HarnessNode], parts: ExitStack
) -> HarnessNode | Cluster:
    """Start the nodes, which end with `parts`. A single node is a standalone broker, which needs no election."""
    settings = specification.settings
    brokers: HarnessNode | Cluster
    if specification.node_count == 1:
        brokers = node_class(config={"node.id": settings.get("broker.id", "1"), **settings}, faults=True)
    else:
        brokers = Cluster(specification.node_count, config=settings, kind=node_class, faults=True)
    nodes = _nodes_of(brokers)
    parts.enter_context(closing(brokers))
    for node, port in zip(nodes, specification.ports, strict=False):
        node.port = port or node.port
    if not nodes[0].port and "listeners" not in settings:
        # No other server gets the port while the broker is stopped. A `Cluster` reserves its ports itself.
        nodes[0].use_default_port(parts.enter_context(held_port()).getsockname()[1])
    brokers.start()
    return brokers


def _nodes_of(brokers: HarnessNode | Cluster) -> list[HarnessNode]:
    return [node for node in nodes_of(brokers) if isinstance(node, HarnessNode)]


def _id_of(node: HarnessNode) -> int:
    return int(node.config["node.id"])


def _is_running(node: HarnessNode) -> bool:
    return node.pid is not None and node.exit_code is None
