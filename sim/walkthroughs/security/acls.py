"""This walkthrough changes ACLs at random, and compares a node with a model of `docs/operating/acls.md`."""

from random import Random
from typing import Any, Final

from odradek.core.security.acl import Operation, PatternType, Permission, ResourceType
from odradek.core.wire.acls import DescribeAclsRequest
from odradek.core.wire.commits import OffsetFetchRequest
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.producers import InitProducerIdRequest
from odradek.core.wire.topics import DeleteTopicsRequest, DeleteTopicState
from odradek.sim.clients.contents import filled
from odradek.sim.clients.scripted.requests import offset_commit, topic_creation
from odradek.sim.walkthroughs.client import OFFSETS_BY_NAME, SandboxClient
from odradek.sim.walkthroughs.cluster import SandboxCluster, Settings
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, errors_in
from odradek.sim.walkthroughs.peer import Peer, error_of, nearby_node
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.security.admin_requests import (
    ANY_ACL,
    AUTHORIZED,
    SASL_PORT,
    SECURED,
    Acl,
    acl_creation,
    acl_deletion,
    logged_in,
    plain_login,
)

ACLS_MAX: Final = 14
TOPICS: Final = ("ab", "abc", "b")
CLIENTS: Final = {"10.0.0.0": "alice", "10.0.0.255": "bob", "10.0.1.0": "alice", "2001:db8::1": "bob"}
"""The user at each address."""
HOSTS: Final = {
    "*": tuple(CLIENTS),
    "10.0.0.7/24": ("10.0.0.0", "10.0.0.255"),
    "::ffff:10.0.1.0": ("10.0.1.0",),
    "10.0.0.255": ("10.0.0.255",),
    "::/0": ("2001:db8::1",),
}
"""The hosts of ACLs, each with the clients that it matches."""
IMPLIED_BY: Final = {
    Operation.DESCRIBE: (Operation.READ, Operation.WRITE, Operation.DELETE, Operation.ALTER),
    Operation.DESCRIBE_CONFIGS: (Operation.ALTER_CONFIGS,),
}
TOPIC_OPERATIONS: Final = (Operation.CREATE, Operation.ALTER_CONFIGS, *IMPLIED_BY, *IMPLIED_BY[Operation.DESCRIBE])
INVALID: Final = (
    Acl(name=""),
    Acl(name="x" * 4097),
    Acl(ResourceType.CLUSTER),
    Acl(ResourceType.ANY),
    Acl(pattern_type=PatternType.MATCH),
    Acl(operation=16),
    Acl(principal="alice"),
    Acl(principal=":alice"),
    Acl(host="gateway"),
    Acl(host="10.0.0.0/255.0.0.0"),
)


def _drawn_acl(rng: Random) -> Acl:
    return Acl(
        rng.choice((ResourceType.TOPIC,) * 4 + (ResourceType.GROUP,)),
        rng.choice((*TOPICS, "a", "*")),
        rng.choice((PatternType.LITERAL, PatternType.PREFIXED)),
        rng.choice(("User:alice", "User:bob", "User:*")),
        rng.choice(("*", *HOSTS)),
        rng.choice((*TOPIC_OPERATIONS, Operation.ALL, Operation.ALL, Operation.WRITE)),
        rng.choice((Permission.ALLOW, Permission.ALLOW, Permission.DENY)),
    )


def _covers(acl: Acl, name: str) -> bool:
    return name.startswith(str(acl.name)) if acl.pattern_type == PatternType.PREFIXED else acl.name in ("*", name)


def _matches(wanted: Acl, acl: Acl) -> bool:
    if wanted.pattern_type == PatternType.MATCH:
        others = wanted._replace(name=None, pattern_type=PatternType.ANY)
        return _matches(others, acl) and (wanted.name is None or _covers(acl, wanted.name))
    return all(field in (own, wildcard) for field, own, wildcard in zip(wanted, acl, ANY_ACL, strict=True))


def _acl_in(resource: Any, entry: Any) -> Acl:
    pattern = (resource.resource_type, resource.resource_name, resource.pattern_type)
    return Acl(*pattern, entry.principal, entry.host, entry.operation, entry.permission_type)


class AclModel:
    """The ACLs that a node must have, with an administrator and the clients whose rights are compared."""

    def __init__(self, cluster: SandboxCluster, is_open: bool) -> None:
        self.cluster = cluster
        self.sandbox = cluster.sandbox
        self.is_open = is_open
        """The value of `allow.everyone.if.no.acl.found`."""
        self.acls: list[Acl] = []
        self.connect()

    def connect(self) -> None:
        self.admin = Peer(self.cluster)
        self.clients = [logged_in(self.cluster, user, address) for address, user in CLIENTS.items()]

    def drawn_filter(self) -> Acl:
        sandbox = self.sandbox
        example = sandbox.rng.choice([*self.acls, Acl()])
        wanted = Acl._make(sandbox.rng.choice(pair) for pair in zip(example, ANY_ACL, strict=True))
        return wanted._replace(pattern_type=PatternType.MATCH) if sandbox.happens(0.3) else wanted

    def create(self, *entries: Acl) -> None:
        results = self.admin.request_in_any_version(acl_creation(*entries)).results
        for acl, result in zip(entries, results, strict=True):
            if acl not in (*INVALID, *self.acls) and len(self.acls) < ACLS_MAX:
                self.acls.append(acl)
            error = "INVALID_REQUEST" if acl in INVALID else "" if acl in self.acls else "POLICY_VIOLATION"
            self.sandbox.expect(f"the error for {acl}", error_of(result), error)

    def delete(self, *filters: Acl) -> None:
        results = self.admin.request_in_any_version(acl_deletion(*filters)).filter_results
        for wanted, result in zip(filters, results, strict=True):
            self._expect_matches(wanted, [_acl_in(entry, entry) for entry in result.matching_acls])
        self.acls = [acl for acl in self.acls if not any(_matches(wanted, acl) for wanted in filters)]

    def describe(self, wanted: Acl) -> None:
        resources = self.admin.request_in_any_version(DescribeAclsRequest(**wanted.as_filter())).resources
        self.sandbox.require(all(resource.acls for resource in resources), "a resource is listed without an ACL")
        self._expect_matches(wanted, [_acl_in(resource, entry) for resource in resources for entry in resource.acls])

    def _expect_matches(self, wanted: Acl, listed: list[Acl]) -> None:
        promised = [acl for acl in self.acls if _matches(wanted, acl)]
        self.sandbox.expect(f"the ACLs that match {wanted}", sorted(listed), sorted(promised))

    def rights(self, address: str, topic: str) -> list[Operation]:
        covering = [acl for acl in self.acls if acl.resource_type == ResourceType.TOPIC and _covers(acl, topic)]
        if not covering and self.is_open:
            return list(TOPIC_OPERATIONS)
        principals = ("User:*", f"User:{CLIENTS[address]}")
        own = [acl for acl in covering if acl.principal in principals and address in HOSTS[str(acl.host)]]
        denied = {acl.operation for acl in own if acl.permission == Permission.DENY}
        allowed = {acl.operation for acl in own if acl.permission == Permission.ALLOW}
        return [
            operation
            for operation in TOPIC_OPERATIONS
            if not denied & {operation, Operation.ALL}
            and allowed & {operation, Operation.ALL, *IMPLIED_BY.get(operation, ())}
        ]

    def check_rights(self, client: Peer) -> None:
        """Compare the topics that a client sees, its operations on them, and whether it may write to any topic."""
        topics = client.request(MetadataRequest(topics=None, include_topic_authorized_operations=True)).topics
        promised = {
            topic: sum(1 << operation for operation in rights)
            for topic in TOPICS
            if Operation.DESCRIBE in (rights := self.rights(client.name, topic))
        }
        actual = {topic.name: topic.topic_authorized_operations for topic in topics}
        self.sandbox.expect(f"the rights of {client.name}", actual, promised)
        names = [name + suffix for name in ("", "*", "a", *TOPICS) for suffix in ("", "z")]
        may_write = any(Operation.WRITE in self.rights(client.name, name) for name in names)
        error = error_of(client.request(InitProducerIdRequest(transactional_id=None), 4))
        self.sandbox.expect(f"whether {client.name} gets a producer id ({error})", not error, may_write)


class SecuredCluster(SandboxCluster):
    """A cluster in which every node has the listeners and the users of `SECURED`."""

    def _membership(self, number: int) -> Settings:
        listeners = str(SECURED["listeners"]).replace("//w1:", f"//{self.name}{number}:")
        return {**super()._membership(number), **SECURED, "listeners": listeners}


def _check_hidden_offsets(sandbox: Sandbox) -> None:
    """OffsetFetch shows no offset of a topic that the client may not describe, whether the request names the topic,
    gives its id, or is for all topics. This also holds if the topic is deleted while the response is held back."""
    cluster = SecuredCluster(sandbox, AUTHORIZED, name="hiding", nodes=3)
    admin = SandboxClient(cluster)
    for topic, offset in (("shown", 5), ("hidden", 7)):
        admin.create_topic(topic)
        admin.commit("readers", (topic, 0), offset)
    admin.change(acl_creation(Acl(name="shown"), Acl(ResourceType.GROUP, "readers")))
    coordinator = cluster.leader(GROUP_COORDINATOR)
    client = Peer(cluster, port=SASL_PORT, node=coordinator)
    plain_login(client, "alice")

    def send(version: int, topic: str | None) -> None:
        topics = {"name": topic, "topic_id": cluster.image.topics[topic].topic_id} if topic else {"topics": None}
        client.send(filled(OffsetFetchRequest, version, group_id="readers", **topics), version)

    def expect(what: str, errors: str, offset: int) -> None:
        response = client.receive()
        topics = (response.groups or (response,))[0].topics
        offsets = [partition.committed_offset for topic in topics for partition in topic.partitions]
        sandbox.expect(f"the errors and offsets of {what}", (errors_in(response), offsets), (errors, [offset]))

    for version in range(2, OFFSETS_BY_NAME + 2):
        for named, errors, offset in (("shown", "", 5), ("hidden", "TOPIC_AUTHORIZATION_FAILED", -1), (None, "", 5)):
            send(version, named)
            expect(f"OffsetFetch v{version} for {named or 'all topics'}", errors, offset)

    # A response waits until the earlier commits of its group are replicated, which a paused follower delays.
    followers = [name for name in cluster.running if name != coordinator]
    paused = next(name for name in followers if cluster.running[name].broker.metadata.controller is None)
    cluster.hosts[paused].pause(500)
    admin.send(offset_commit("readers", ("shown", 0), 6), GROUP_COORDINATOR, OFFSETS_BY_NAME)
    sandbox.sleep(10)
    send(OFFSETS_BY_NAME + 1, "hidden")
    request = DeleteTopicsRequest(topics=(DeleteTopicState(name="hidden"),), timeout_ms=5000)
    Peer(cluster, node=coordinator).send(request)
    metadata = cluster.running[coordinator].broker.metadata
    sandbox.eventually("the coordinator knows of the deletion", lambda: "hidden" not in metadata.image.topics)
    sandbox.expect("the responses to an OffsetFetch behind a pending commit", client.responses, [])
    expect("an OffsetFetch whose topic is deleted meanwhile", "UNKNOWN_TOPIC_ID", -1)


def acls_decide_each_right(sandbox: Sandbox) -> None:
    """A node stores the valid ACLs up to its limit, lists and deletes exactly those that a filter matches, and keeps
    them through a crash. Each change is in force at once, for patterns, networks and implied operations.
    Committed offsets are shown only for topics that the client may describe."""
    cluster = nearby_node(sandbox, SECURED | AUTHORIZED | {"limits.acls": ACLS_MAX}, metadata_snapshot_bytes=1000)
    model = AclModel(cluster, is_open=False)
    for topic in TOPICS:
        model.admin.expect(topic_creation(topic, 1, {}))
    unknown = ANY_ACL._replace(permission=0)
    model.admin.expect(acl_deletion(unknown), "INVALID_REQUEST")
    model.admin.expect(DescribeAclsRequest(**unknown.as_filter()), "INVALID_REQUEST")
    longest = Acl(name="x" * 4096)
    model.admin.expect(acl_creation(*[longest] * 256), "POLICY_VIOLATION")
    model.create(*INVALID, longest)
    model.delete(longest)
    # An ACL on the cluster keeps the right IDEMPOTENT_WRITE from being granted to everyone.
    on_cluster = Acl(ResourceType.CLUSTER, "kafka-cluster", principal="User:carol")
    for step in range(30):
        model.delete(model.drawn_filter(), model.drawn_filter())
        drawn = [_drawn_acl(sandbox.rng) for _ in range(sandbox.rng.randint(1, 8))]
        model.create(on_cluster, drawn[0], *drawn)
        if step == 18:
            model.is_open = True
            cluster.reconfigure({"allow.everyone.if.no.acl.found": "true"}, limits={"access_decisions": 2})
            cluster.crash()
            model.connect()
        for client in model.clients:
            model.describe(model.drawn_filter())
            model.check_rights(client)
    sandbox.expect("the metric of ACLs", cluster.metric("odradek_acls"), len(model.acls))
    _check_hidden_offsets(sandbox)
