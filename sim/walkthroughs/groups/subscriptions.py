"""These walkthroughs check which topics the members of a group get: by regular expressions, and under ACLs."""

import re
from functools import partial
from typing import Final

from odradek.core.security.acl import Operation, Permission, ResourceType
from odradek.core.wire.acls import AclCreation, CreateAclsRequest
from odradek.core.wire.commits import OffsetDeleteRequest
from odradek.core.wire.consumer_groups import ConsumerGroupDescribeRequest
from odradek.core.wire.quotas import AlterClientQuotasRequest
from odradek.core.wire.streams import StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequestTopicInfo
from odradek.sim.checkers import consumer_protocol
from odradek.sim.clients.contents import filled
from odradek.sim.clients.malformed import topology
from odradek.sim.clients.scripted.members import PAUSES
from odradek.sim.walkthroughs.cluster import Settings
from odradek.sim.walkthroughs.groups.client import (
    GROUP,
    PARTITIONS,
    TOPIC,
    GroupClient,
    classic_join,
    consumer_heartbeat,
    streams_heartbeat,
)
from odradek.sim.walkthroughs.members import ConsumerMember, reconcile
from odradek.sim.walkthroughs.sandbox import Sandbox

TOPICS: Final = ("log-a", "log-b", "log-ab", "audit-a")
EXPRESSIONS: Final = ("", "log-.", "log-.*", ".*-a", "nothing")
"""Regular expressions that mean the same in RE2 and in Python. The empty one ends a subscription."""
AUTHORIZER: Final = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}
RESOLUTION_MS: Final = 100
"""The time within which the expressions of a group are matched, one topic at a time."""


def _grant(client: GroupClient, resource_type: ResourceType, name: str, operation: Operation, host: str = "*") -> None:
    """Allow an operation. From then on, the resource allows only what it has an ACL for."""
    acl = AclCreation(
        resource_type=resource_type,
        resource_name=name,
        principal="User:*",
        host=host,
        operation=operation,
        permission_type=Permission.ALLOW,
    )
    client.change(CreateAclsRequest(creations=(acl,)))


def expressions_follow_topics_and_rights(sandbox: Sandbox) -> None:
    """While expressions, topics and ACLs change and the coordinator restarts, the members share exactly the matching
    topics that they may describe. The offsets of these topics cannot be deleted. Without a change, no epoch begins."""
    client = GroupClient(sandbox, nodes=1, limits={"shard_work_per_step": 5})
    rng, cluster = sandbox.rng, client.cluster
    members = [ConsumerMember(cluster, GROUP, name, [], subscribed_topic_regex="log-.") for name in "abc"]
    for member in members:
        member.fields["subscribed_topic_names"] = None
    for topic in TOPICS:
        client.create_topic(topic)
    sandbox.expect("the interval while an expression is matched", members[0].heartbeat().heartbeat_interval_ms, 500)
    hidden: list[str] = []
    changes = ["expression"] * 6 + ["topic"] * 2 + ["restart"]
    for change in [*rng.sample(changes, 9), "authorizer", *rng.sample([*changes, "ACL", "ACL"], 11)]:
        topic = rng.choice([name for name in TOPICS if name not in hidden])
        if change == "expression":
            member = rng.choice(members)
            for expression in rng.sample(EXPRESSIONS, rng.randint(1, 2)):
                member.fields["subscribed_topic_regex"] = expression
                member.heartbeat()
        elif change == "ACL":
            hidden.append(topic)
            _grant(client, ResourceType.TOPIC, topic, Operation.DESCRIBE, "192.0.2.1")
        elif change == "topic":
            (client.delete_topic if topic in client.topics() else client.create_topic)(topic)
        else:
            _restart(client, members, AUTHORIZER if change == "authorizer" else {})
        _check_owners(client, members, [name for name in TOPICS if name in client.topics() and name not in hidden])

    client.create_topic("unmatched")
    epoch = members[0].epoch
    _settle(members)
    sandbox.expect("the epoch after a topic was created that nothing matches", members[0].epoch, epoch)
    for member in members:
        member.leave()
    client.delete_all_groups()


def _settle(members: list[ConsumerMember]) -> None:
    for _ in range(2):  # A change that arrives during a pass over the topics needs another.
        for member in members:
            member.heartbeat()
        members[0].sandbox.sleep(RESOLUTION_MS)
    reconcile(*members)


def _restart(client: GroupClient, members: list[ConsumerMember], settings: Settings) -> None:
    """Restart the coordinator. It must move no partition, although it learns the members' principals one by one."""
    _settle(members)
    client.cluster.restart(settings=settings)
    before = [member.assigned for member in members]
    for member in members:
        _settle([member])
    client.sandbox.expect("the assignments after a restart", [member.assigned for member in members], before)


def _check_owners(client: GroupClient, members: list[ConsumerMember], visible: list[str]) -> None:
    sandbox = client.sandbox
    _settle(members)
    for topic in TOPICS:
        subscribers = [
            member
            for member in members
            if topic in visible and re.fullmatch(member.fields["subscribed_topic_regex"], topic)
        ]
        owners = [member in subscribers for member in members if (topic, 0) in member.assigned]
        sandbox.expect(f"whether each owner of {topic} subscribes to it", owners, [True] if subscribers else [])
        if topic in visible:
            client.check(
                filled(OffsetDeleteRequest, 0, group_id=GROUP, name=topic),
                "GROUP_SUBSCRIBED_TO_TOPIC" if subscribers else "",
            )
    if any(re.fullmatch(members[0].fields["subscribed_topic_regex"], topic) for topic in visible):
        sandbox.expect("the interval of a stable member", members[0].heartbeat().heartbeat_interval_ms, 5000)


def groups_hide_forbidden_topics(sandbox: Sandbox) -> None:
    """A client that may not describe a topic cannot subscribe to it, inherit it from a static member, or see it in a
    description or a history. Internal topics are created only for a member that has the right and the quota."""
    client = GroupClient(sandbox, AUTHORIZER, nodes=1)
    by_expression = partial(
        consumer_heartbeat, GROUP, instance_id="i", subscribed_topic_names=None, subscribed_topic_regex=TOPIC
    )
    for _ in range(2):
        client.check(by_expression())
        sandbox.sleep(RESOLUTION_MS)
    client.check(by_expression(member_epoch=PAUSES))
    client.check(streams_heartbeat("streams"))
    client.start_classic(
        classic_join("classic", group_instance_id="i", reason=TOPIC),
        consumer_protocol.assignment([("open", 0), *PARTITIONS]),
        9,
    )
    reads = (ConsumerGroupDescribeRequest(group_ids=(GROUP,)), StreamsGroupDescribeRequest(group_ids=("streams",)))
    for request in reads:
        client.check(request)
    client.check(StreamsGroupDescribeRequest(group_ids=("absent",)), "GROUP_ID_NOT_FOUND")

    _grant(client, ResourceType.TOPIC, TOPIC, Operation.DESCRIBE, "192.0.2.1")
    for request in (*reads, consumer_heartbeat("new"), streams_heartbeat("new")):
        client.check(request, "TOPIC_AUTHORIZATION_FAILED")
    history = client.history("classic")
    sandbox.expect(
        "the shown and the hidden partitions",
        (len(history["partitions"]), history["hidden_partitions"]),
        (1, len(PARTITIONS)),
    )
    sandbox.require(TOPIC not in str(history), "a history names a topic that the client may not describe")
    client.cluster.crash()  # The coordinator forgets what this principal could see, as if the successor had another.
    client.groups()
    sandbox.expect(
        "the partitions of a successor without the right",
        client.check(by_expression(member_id="next")).assignment.topic_partitions,
        (),
    )
    _check_creation(client)


def _check_creation(client: GroupClient) -> None:
    sandbox = client.sandbox
    client.create_topic("source", 4)

    def join(changelog: str, obstacle: str) -> None:
        internal = (StreamsGroupHeartbeatRequestTopicInfo(name=changelog),)
        response = client.check(
            streams_heartbeat(changelog, topology=topology("source", state_changelog_topics=internal))
        )
        sandbox.sleep(50)
        sandbox.require(
            obstacle in response.status[0].status_detail, f"the status lacks {obstacle!r}: {response.status}"
        )
        sandbox.expect(f"whether {changelog} is created", changelog in client.topics(), not obstacle)

    quota = filled(
        AlterClientQuotasRequest,
        0,
        entity_type="client-id",
        entity_name=client.client_id,
        key="controller_mutation_rate",
        value=0.01,
    )
    client.change(quota)
    for operation in (Operation.ALTER, Operation.CLUSTER_ACTION):
        _grant(client, ResourceType.CLUSTER, "kafka-cluster", operation)
    _grant(client, ResourceType.TOPIC, "guarded", Operation.DESCRIBE)
    for _ in range(2):
        join("guarded", "Unauthorized to CREATE")
    sandbox.expect("the warnings", len(client.cluster.logged("internal topics of a streams group not created")), 1)
    join("first", "")
    join("second", "controller_mutation_rate")
