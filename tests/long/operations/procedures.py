"""This module has the procedures of the manual, and draws their order.

Each procedure runs the commands of its page, declares what they may cause (`causes.py`), and checks that they have had
their effect.
"""

import json
import shutil
import time
from collections.abc import Callable, Mapping
from contextlib import closing
from random import Random
from typing import NamedTuple

from tests.long.operations import causes, manual
from tests.long.operations.clients import LibrdkafkaClients
from tests.long.operations.cluster import BOTH_ISSUERS, NEW_ISSUER, Cluster, Node
from tests.long.operations.deployment import Deployment
from tests.long.operations.judge import Entry
from tests.support.waiting import wait_until

RELOAD_S = 3
"""A node checks its trust store every second, and nothing shows that it has read a new one."""


def restart_all_nodes(deployment: Deployment, random: Random) -> None:
    nodes = deployment.cluster.nodes
    for node in random.sample(nodes, len(nodes)):
        with deployment.journal.causing(causes.STOPPED_NODE, node.id):
            with deployment.node_stopped(node):
                pass
            deployment.wait_until_healthy()


def replace_disk(deployment: Deployment, random: Random) -> None:
    cluster, journal = deployment.cluster, deployment.journal
    node = random.choice(cluster.nodes)
    page = "replace-disk.md"
    own_file = {"node3.properties": node.settings_file.name}
    with journal.causing(causes.STOPPED_NODE, node.id), journal.causing(causes.NEW_DISK, node.id):
        with deployment.node_stopped(node):
            cluster.run("odradek cluster health", exit_codes=(3,))  # With the status critical, the disk must stay.
            shutil.rmtree(node.folder / "data")
            cluster.run_on(node, _on_node(page, "CLUSTER_ID="), _on_node(page, "odradek format", own_file))
        with journal.causing(causes.OBSERVER, node.id):
            cluster.run_on(node, _on_node(page, "odradek cluster remove-controller", {"3": node.id}))
            cluster.run_on(node, _on_node(page, "odradek cluster add-controller", own_file))
        cluster.follow(page, "odradek cluster health --wait")
    _check_voters(cluster)


def _on_node(page: str, beginning: str, replacements: Mapping[str, object] | None = None) -> str:
    """Return a command of the manual for a node's folder, where it logs in with the node's certificate."""
    return manual.command(page, beginning, replacements, connection="--command-config client.properties")


def add_node(deployment: Deployment, _: Random) -> None:
    commission(deployment, node_id=4)


def commission(deployment: Deployment, node_id: int) -> None:
    cluster, page = deployment.cluster, "add-remove-nodes.md"
    node = cluster.add_voter(node_id)
    own_file = {"node4.properties": node.settings_file.name}
    with deployment.journal.causing(causes.OBSERVER, node.id):
        with deployment.journal.causing(causes.STOPPED_NODE, node.id):
            cluster.start(node)
        with deployment.journal.causing(causes.MOVED_LEADERS):
            cluster.follow(page, "odradek cluster rebalance --add-broker", {"4": node.id})
        cluster.run_on(node, _on_node(page, "odradek cluster add-controller", own_file))
        cluster.follow(page, "odradek cluster health --wait")
    cluster.update_bootstrap_servers()
    _check_voters(cluster)
    assert any(node.id in replicas for replicas in _replicas(cluster)), "the new broker has no replica"


def remove_node(deployment: Deployment, random: Random) -> None:
    decommission(deployment, random.choice(deployment.cluster.nodes))


def decommission(deployment: Deployment, node: Node) -> None:
    cluster, page = deployment.cluster, "add-remove-nodes.md"
    own_id = {"3": node.id}
    with deployment.journal.causing(causes.OBSERVER, node.id):
        with deployment.resigning(node):
            cluster.follow(page, "odradek cluster remove-controller", own_id)
        with deployment.journal.causing(causes.MOVED_LEADERS):
            cluster.follow(page, "odradek cluster rebalance --remove-broker", own_id)
        with deployment.journal.causing(causes.STOPPED_NODE, node.id):
            cluster.stop(node)
            cluster.nodes = [other for other in cluster.nodes if other is not node]
            cluster.follow(page, "odradek cluster unregister", own_id)
            if any(node.id in replicas for replicas in _replicas(cluster)):  # A topic was created meanwhile.
                cluster.follow(page, "odradek cluster rebalance --remove-broker", own_id)
            cluster.follow(page, "odradek cluster health --wait")
    cluster.forget(node)
    cluster.update_bootstrap_servers()
    _check_voters(cluster)


def move_voter(deployment: Deployment, random: Random) -> None:
    cluster, journal = deployment.cluster, deployment.journal
    node = random.choice(cluster.nodes)
    with journal.causing(causes.STOPPED_NODE, node.id):
        with deployment.node_stopped(node):
            cluster.change_host(node, f"127.0.0.1{node.id}")
            cluster.renew_certificates()
        cluster.update_bootstrap_servers()
        wait_until(
            lambda: node.address("QUORUM") in cluster.follow("add-remove-nodes.md", "odradek cluster describe"),
            "the voter's new address in the quorum",
            pause_s=1,
        )
        deployment.wait_until_healthy()


def renew_certificates(deployment: Deployment, _: Random) -> None:
    cluster = deployment.cluster

    def is_renewed(node: Node) -> bool:
        return node not in cluster.nodes or cluster.presents_its_certificate(node)

    cluster.renew_certificates()
    for node in cluster.nodes:
        wait_until(lambda node=node: is_renewed(node), f"the new certificate of node {node.id}", pause_s=0.5)


def change_issuer(deployment: Deployment, random: Random) -> None:
    _trust(deployment, BOTH_ISSUERS)
    deployment.cluster.run(f"cp {NEW_ISSUER}.key prod/ca.key; cp {NEW_ISSUER}.pem prod/ca.pem")
    renew_certificates(deployment, random)
    _trust(deployment, f"{NEW_ISSUER}.pem")


def _trust(deployment: Deployment, file: str) -> None:
    deployment.cluster.trust(file)
    time.sleep(RELOAD_S)
    for ledger in deployment.ledgers:
        with ledger.stopped():  # A client reads its trust store only when it is created.
            pass
    deployment.wait_for_ledgers()


def change_passwords(deployment: Deployment, _: Random) -> None:
    """Move each application to a second user, as `secure-clients.md` advises, and delete the first."""
    for ledger in deployment.ledgers:
        old_user = ledger.login.user
        login = ledger.create_user(f"{ledger.topic}-2")
        with ledger.stopped():
            ledger.login = login
        deployment.cluster.run(f"odradek user delete {old_user}")
        removal = {"User:shop --dry-run": f"User:{old_user}"}
        deployment.cluster.follow("acls.md", "odradek acl remove", removal)
        assert old_user not in deployment.cluster.run("odradek user list; odradek acl list")


def rebalance(deployment: Deployment, _: Random) -> None:
    with deployment.journal.causing(causes.MOVED_LEADERS):
        deployment.follow_when_brokers_run("add-remove-nodes.md", "odradek cluster rebalance --execute --throttle")
        deployment.follow_when_brokers_run("add-remove-nodes.md", "odradek partition elect --all")


def add_partitions(deployment: Deployment, random: Random) -> None:
    ledger = random.choice(deployment.ledgers)
    deployment.cluster.follow("topics.md", "odradek topic alter orders -p 6", {"orders": ledger.topic})
    with ledger.stopped():  # A running client would notice the partitions only after five minutes.
        ledger.partitions = 6


def add_replicas(deployment: Deployment, _: Random) -> None:
    deployment.follow_when_brokers_run("topics.md", "odradek topic alter orders --replicas 3")
    deployment.cluster.run("odradek topic alter orders --delete-config min.insync.replicas")
    assert {len(replicas) for replicas in _replicas(deployment.cluster, "orders")} == {3}


def restore_from_trash(deployment: Deployment, _: Random) -> None:
    cluster = deployment.cluster
    cluster.run("odradek topic create events")
    values = [(0, f"event-{number}") for number in range(100)]
    with closing(LibrdkafkaClients(cluster, "events", cluster.admin)) as clients:
        offsets = clients.send(values)
    deployment.delete_topic("events")
    # Another procedure may have stopped a broker, and the list then says that it lacks that broker's entries.
    assert "events" in cluster.run(manual.command("trash.md", "odradek trash list"), exit_codes=(0, 1))
    cluster.follow("trash.md", "odradek trash restore")
    acknowledged = [Entry(0, offset, value) for offset, (_, value) in zip(offsets, values, strict=True)]
    deployment.orders.audit_topic("events", acknowledged, partitions=1)


def back_up_and_restore(deployment: Deployment, random: Random) -> None:
    cluster = deployment.cluster
    ledger = random.choice(deployment.ledgers)
    cluster.follow("backup.md", "odradek backup monday")
    acknowledged = list(ledger.acknowledged)
    deployment.wait_for_ledgers()  # A consumer can now read these records, so the next backup must have them.
    cluster.follow("backup.md", "odradek backup tuesday")
    cluster.follow("backup.md", "odradek restore tuesday --verify")
    copy = f"restored-{ledger.topic}"
    cluster.run(f"odradek restore tuesday --topic {ledger.topic} --prefix restored- -r 3")
    ledger.audit_topic(copy, acknowledged, partitions=1 + max(entry.partition for entry in acknowledged))
    deployment.delete_topic(copy)


def reset_offsets(deployment: Deployment, random: Random) -> None:
    """The group must then read its whole topic once more."""
    ledger = random.choice(deployment.ledgers)
    causing = deployment.journal.causing
    with ledger.stopped(), causing(causes.RESET_OFFSETS, ledger.topic), causing(causes.RECALLED_RESET, ledger.topic):
        names = {"reports": ledger.topic, "clicks": ledger.topic}
        deployment.cluster.follow("consumer-groups.md", "odradek group reset-offsets reports", names)
        ledger.audit_group()
        ledger.read.clear()


def _check_voters(cluster: Cluster) -> None:
    voters = json.loads(cluster.run("odradek cluster describe -o json"))["quorum"]["voters"]
    assert sorted(voter["node"] for voter in voters) == [node.id for node in cluster.nodes]


def _replicas(cluster: Cluster, topic: str = "") -> list[list[int]]:
    """Return the brokers of each partition of this topic, or of all topics."""
    partitions = map(json.loads, cluster.run("odradek partition list -o json").splitlines())
    return [partition["replicas"] for partition in partitions if topic in ("", partition["topic"])]


class Procedure(NamedTuple):
    steps: Callable[[Deployment, Random], None]
    changes: frozenset[str] = frozenset()
    """Two procedures that change the same thing do not run at once.  The manual says to change one node at a time, and
    two plans for the same replicas, or two renewals of the same files, would undo each other."""
    after: tuple[Callable[[Deployment, Random], None], ...] = ()
    """The procedures that must have ended before this one begins."""

    @property
    def name(self) -> str:
        return self.steps.__name__


NODES = frozenset({"nodes"})
REPLICAS = frozenset({"replicas"})
CERTIFICATES = frozenset({"certificates"})
PROCEDURES = (
    Procedure(restart_all_nodes, NODES),
    Procedure(replace_disk, NODES),
    Procedure(add_node, NODES | REPLICAS | CERTIFICATES),
    Procedure(remove_node, NODES | REPLICAS, after=(add_node,)),
    Procedure(move_voter, NODES | CERTIFICATES),
    Procedure(renew_certificates, CERTIFICATES),
    Procedure(change_issuer, CERTIFICATES),
    Procedure(change_passwords),
    Procedure(rebalance, REPLICAS),
    Procedure(add_partitions),
    Procedure(add_replicas, REPLICAS),
    Procedure(restore_from_trash),
    Procedure(back_up_and_restore),
    Procedure(reset_offsets),
)


def draw_stages(random: Random) -> list[list[Procedure]]:
    """Return every procedure once, in stages of one or two that run at the same time."""
    waiting = list(PROCEDURES)
    random.shuffle(waiting)
    stages = []
    while waiting:
        ready = [procedure for procedure in waiting if not any(other.steps in procedure.after for other in waiting)]
        partners = [procedure for procedure in ready[1:] if not procedure.changes & ready[0].changes]
        # Most surprises need a node that is down, so a partner that changes nodes comes first.
        partners.sort(key=lambda procedure: not procedure.changes & NODES)
        stages.append([ready[0], *partners[:1]])
        waiting = [procedure for procedure in waiting if procedure not in stages[-1]]
    return stages
