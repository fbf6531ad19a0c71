"""A trial gives one of three real nodes one fault under load, and observes whether the cluster keeps its promise."""

import json
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from confluent_kafka.admin import AdminClient, NewTopic

from odradek.io.client import Client
from odradek.io.client.admin.cluster import describe_cluster
from tests.soak.network import WiredCluster
from tests.soak.promise.faults import FAULTS
from tests.soak.promise.load import TIMEOUT_S, TOPIC, Load
from tests.support.waiting import WaitFailed, wait_until

ROLES = ("leader", "follower", "controller")
"""The victim leads the partition, or follows it, or leads both it and the quorum."""

CONFIG = {
    "controller.quorum.election.timeout.ms": "1000",  # This is the default, which `Cluster` shortens.
    "offsets.topic.num.partitions": "3",
    "log.retention.check.interval.ms": "1000",
    "offsets.retention.check.interval.ms": "1000",
}
"""All timeouts have their defaults. Frequent checks of retention give a wrong clock its chance to delete."""

FAULT_S_MIN = 4
GENERAL_FINDINGS = ("partitions-under-replicated", "quorum-at-risk")
"""These findings of health do not say what is wrong with a node."""


class Result(NamedTuple):
    problems: list[str]
    records: int
    longest_wait_s: float
    findings: list[str]
    """The kinds of the findings in which health named the victim."""


class Trial:
    """A started cluster with its load. `victim` is the node that gets the fault."""

    def __init__(self, cluster, role):
        self.cluster = cluster
        with Client(cluster.bootstrap_servers) as client:
            controller = describe_cluster(client).quorum.leader
        others = [node_id for node_id in (1, 2, 3) if node_id != controller]
        replicas = [controller, *others] if role == "controller" else [*others, controller]
        self.victim_id = replicas[1] if role == "follower" else replicas[0]
        self.victim = cluster.nodes[self.victim_id - 1]
        self.admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0})
        self.admin.create_topics([NewTopic(TOPIC, 1, replica_assignment=[replicas])])[TOPIC].result(TIMEOUT_S)
        self.load = Load(cluster.bootstrap_servers)

    def within_timeout(self, look, pause_s=0.2):
        """Return the first true result of `look`, or None after `TIMEOUT_S`: a trial lists all its problems."""
        with suppress(WaitFailed):
            return wait_until(look, "the cluster", pause_s, bound_s=TIMEOUT_S)
        return None

    def serves_after(self, seconds):
        """Return whether the clients get acknowledgements once this time has passed."""
        moment = time.monotonic() + seconds
        return self.within_timeout(lambda: self.load.works_since(moment))

    def is_in_sync(self):
        topics = self.admin.list_topics(timeout=TIMEOUT_S).topics.values()
        return all(len(partition.isrs) == 3 for topic in topics for partition in topic.partitions.values())

    def findings(self):
        """Return the kinds of the findings in which `odradek cluster health` says what is wrong with the victim."""
        command = [sys.executable, "-P", "-m", "odradek.io.main", "cluster", "health", "-o", "json"]
        command += ["-b", self.cluster.bootstrap_servers]
        output = subprocess.run(command, capture_output=True, check=False, timeout=2 * TIMEOUT_S).stdout
        kinds = {finding["finding"] for finding in json.loads(output)["findings"] if self.victim_id in finding["nodes"]}
        return sorted(kinds.difference(GENERAL_FINDINGS))

    def play(self, fault):
        assert self.serves_after(2) and self.within_timeout(self.is_in_sync), (
            "the cluster does not work before the fault"
        )
        self.load.commit_once("before-the-fault")
        problems = []
        with FAULTS[fault](self):
            if not self.serves_after(FAULT_S_MIN):
                problems.append("no leader works")
            if not (findings := self.within_timeout(self.findings, pause_s=4) or []):
                problems.append("health does not name the node")
        self.cluster.start()
        if not (self.serves_after(1) and self.within_timeout(self.is_in_sync)):
            problems.append("the cluster is not in sync after the fault")
        longest_wait_s = self.load.longest_wait_s()
        self.load.stop()
        return Result(problems + self.load.losses(), len(self.load.acknowledged), longest_wait_s, findings)


def run_trial(fault, role, home=None):
    """Start a cluster, and play one trial. The data and the logs of the nodes stay in `home`, if that is given."""
    cluster = WiredCluster(config=CONFIG, durability="sync", home=home)
    for node in cluster.nodes:
        node.command = (sys.executable, "-P", str(Path(__file__).with_name("node.py")), node.home, "serve")
    with cluster:
        trial = Trial(cluster, role)
        try:
            return trial.play(fault)
        finally:
            trial.load.stop()
