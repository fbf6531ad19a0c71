"""These walkthroughs check rights in a cluster of three nodes, some of which are away for a while."""

import json
from typing import Any, Final

from odradek.core.log.files.losses import Loss
from odradek.core.security.acl import CLUSTER_NAME, Operation, PatternType, ResourceType
from odradek.core.wire.acls import DescribeAclsRequest
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.node_state import DescribeNodeStateRequest
from odradek.core.wire.placement import ElectLeadersRequest
from odradek.core.wire.quotas import DescribeClientQuotasRequest
from odradek.core.wire.topics import CreatableReplicaAssignment, DeleteTopicsRequest
from odradek.sim.clients.contents import filled
from odradek.sim.clients.operators import quota_change
from odradek.sim.clients.scripted.requests import topic_creation
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.peer import Peer
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.security.admin_requests import (
    ANY_ACL,
    AUTHORIZED,
    SASL_PORT,
    SECURED,
    Acl,
    acl_creation,
    acl_deletion,
    plain_login,
    scram_login,
    upsertion,
    user_changes,
)

SECRET: Final = ("secret", 0)
UNCLEAN_ELECTION: Final = 1
PAUSE_MS: Final = 7000
REPORT_RIGHTS: Final = (
    Acl(ResourceType.CLUSTER, CLUSTER_NAME, principal="User:*", operation=Operation.DESCRIBE_CONFIGS),
    Acl(name="*", principal="User:bob", operation=Operation.DESCRIBE),
)
"""All users may read the report of a node, and only bob may describe topics."""


def _secured_cluster(sandbox: Sandbox, **limits: int) -> SandboxCluster:
    cluster = SandboxCluster(sandbox, AUTHORIZED | {"min.insync.replicas": 1}, nodes=3, limits=limits)
    cluster.stop()
    for node in cluster.hosts:
        cluster.reconfigure(SECURED | {"listeners": str(SECURED["listeners"]).replace("w1", node)}, node)
    cluster.start()
    return cluster


def _logged_in(cluster: SandboxCluster, node: str, user: str) -> Peer:
    peer = Peer(cluster, port=SASL_PORT, node=node)
    plain_login(peer, user)
    return peer


def late_nodes_forget_deleted_rights(sandbox: Sandbox) -> None:
    """A running node misses so many changes that it gets a snapshot of the metadata. It then has no ACL, quota,
    password or topic that was removed meanwhile, not even for a connection that has stayed open."""
    cluster = _secured_cluster(sandbox, metadata_snapshot_bytes=500)
    late, other = [name for name, node in cluster.running.items() if node.broker.metadata.controller is None]
    admin = Peer(cluster, node=other)
    revoked = (Acl(name="orders"), Acl(name="ord", pattern_type=PatternType.PREFIXED))
    for name in ("orders", "invoices", "obsolete"):
        admin.expect(topic_creation(name, 1, {}))
    admin.expect(acl_creation(*revoked, Acl(name="obsolete")))
    admin.expect(quota_change({"user": "alice"}, producer_byte_rate=1))
    admin.expect(user_changes(upsertion("dave")))
    cluster.settle()
    alice = _logged_in(cluster, late, "alice")
    sandbox.expect("the topics that the user sees", _visible_topics(alice), ["obsolete", "orders"])

    cluster.hosts[late].pause(PAUSE_MS)
    end_ms = sandbox.now_ms + PAUSE_MS
    sandbox.sleep(4000)  # The node is fenced, so no change waits for it.
    admin.expect(acl_deletion(*revoked))
    admin.expect(acl_creation(Acl(name="invoices")))
    admin.expect(quota_change({"user": "alice"}, producer_byte_rate=None))
    admin.expect(user_changes(upsertion("dave", password="changed")))
    admin.expect(DeleteTopicsRequest(topic_names=("obsolete",), timeout_ms=5000), "", 5)
    for rate in (1, None) * 5:
        admin.expect(quota_change({"user": "x" * 4000}, producer_byte_rate=rate))
        sandbox.sleep(100)
    sandbox.sleep(end_ms - sandbox.now_ms)
    cluster.settle()

    sandbox.expect("the topics that the user sees after the changes", _visible_topics(alice), ["invoices"])
    admin = Peer(cluster, node=late)
    resources = admin.expect(DescribeAclsRequest(**ANY_ACL.as_filter())).resources
    sandbox.expect("the topics with ACLs", sorted(entry.resource_name for entry in resources), ["invoices", "obsolete"])
    sandbox.expect("the quotas", admin.expect(DescribeClientQuotasRequest()).entries, ())
    for password in ("secret", "changed"):
        is_accepted = scram_login(Peer(cluster, port=SASL_PORT, node=late), "dave", password)
        sandbox.expect(f"whether the password {password!r} is accepted", is_accepted, password == "changed")


def _visible_topics(peer: Peer) -> list[str]:
    return sorted(topic.name for topic in peer.request(MetadataRequest(topics=None)).topics)


def node_reports_hide_topic_names(sandbox: Sandbox) -> None:
    """For `odradek cluster health`, a node reports the partitions that wait for an eligible replica, and the records
    that an unclean election has lost. A user who may not describe the topic sees these problems without its name."""
    cluster = _secured_cluster(sandbox)
    admin = SandboxClient(cluster)
    admin.change(acl_creation(*REPORT_RIGHTS))
    for name, replicas in (("secret", (2, 1)), ("offline", (2,))):
        request = topic_creation(name, -1, {})
        request.topics[0].assignments = (CreatableReplicaAssignment(partition_index=0, broker_ids=replicas),)
        admin.change(request)
    names = {"alice": "(hidden)" + cluster.image.topics["secret"].topic_id.hex()[-8:], "bob": "secret"}
    admin.produce(SECRET, 2)
    cluster.stop("w1")
    cluster.settle()
    admin.produce(SECRET, 3)
    cluster.stop("w2")
    cluster.hosts["w1"].start()
    sandbox.eventually("whether the outdated replica serves", lambda: cluster.hosts["w1"].ready)
    sandbox.eventually("the waiting partitions", lambda: _report(cluster, "w1", "bob")["waiting"], [["secret", 0, [2]]])
    sandbox.expect("the waiting partitions", _report(cluster, "w1", "alice")["waiting"], [[names["alice"], 0, [2]]])

    cluster.watch.allow_unclean_elections()
    admin.succeed(filled(ElectLeadersRequest, 2, election_type=UNCLEAN_ELECTION, topic="secret"))
    cluster.start()
    for user, name in names.items():
        sandbox.expect("the losses at the elected replica", _losses(cluster, "w1", user), [(name, 2, False)])
        sandbox.expect("the losses at the former leader", _losses(cluster, "w2", user), [(name, 2, True)])
    admin.delete_topic("secret")
    for node in cluster.running:
        sandbox.expect("the waiting partitions at the end", _report(cluster, node, "alice")["waiting"], [])


def _report(cluster: SandboxCluster, node: str, user: str) -> Any:
    text = bytes(_logged_in(cluster, node, user).expect(DescribeNodeStateRequest()).state).decode()
    cluster.sandbox.require(user == "bob" or "secret" not in text, f"{user} sees the name of a topic in {text}")
    return json.loads(text)


def _losses(cluster: SandboxCluster, node: str, user: str) -> list[tuple[str, int, bool]]:
    """Return the topic and the first offset of each reported loss, and whether a file has its records."""
    losses = [Loss(*fields) for fields in _report(cluster, node, user)["losses"]]
    return [(loss.topic, loss.first, bool(loss.file)) for loss in losses]
