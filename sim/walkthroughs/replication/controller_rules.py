"""These walkthroughs check what a real controller refuses, and what its snapshots keep about partitions."""

from typing import Any, Final

from odradek.core.controller.brokers.brokers import EMPTY_DIRECTORY
from odradek.core.controller.state.image import BROKER_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.security.acl import Operation, PatternType, Permission, ResourceType
from odradek.core.wire import acls, placement, scram
from odradek.sim.clients.contents import filled
from odradek.sim.clients.operators import alteration
from odradek.sim.clients.scripted.requests import topic_creation
from odradek.sim.walkthroughs.cluster import Settings
from odradek.sim.walkthroughs.kafka_numbers import NO_LEADER, UNCLEAN_ELECTION
from odradek.sim.walkthroughs.replication.peers import ONLY_CONTROLLER, SOON_MS, Caller, RealNode, in_turn
from odradek.sim.walkthroughs.replication.scripted_brokers import ScriptedBroker, assigned_topic
from odradek.sim.walkthroughs.sandbox import Sandbox

TOPIC: Final = "orders"
REFUSED: Final = ErrorCode.POLICY_VIOLATION
MIN_ISR: Final = "min.insync.replicas"
CHANGES_MAX: Final = 10_000
"""The most ACLs that one request changes."""
COMPARISONS_MAX: Final = 1_000_000
"""The most pairs of a filter and an ACL that one request compares."""
CREDENTIALS_MAX: Final = 1000
"""The most credentials that one request changes."""
PER_REQUEST: Final = 2
"""The limit on the settings of a topic, and on the partitions of one request."""
PREFERRED, SECOND, THIRD, BYSTANDER = BROKERS = (2, 3, 4, 5)
"""The ids of the scripted brokers. The first three are named after their position among the replicas of `TOPIC`."""


class ControlledCluster:
    """A real controller with the scripted `BROKERS`."""

    def __init__(self, sandbox: Sandbox, settings: Settings, limits: dict[str, int] | None = None) -> None:
        self.node = RealNode(sandbox, {**ONLY_CONTROLLER, **settings}, limits)
        self.brokers = {node: ScriptedBroker(self.node, node).join() for node in BROKERS}
        self.admin = Caller(self.node)

    def leaders(self) -> list[int]:
        return [partition.leader for partition in self.node.image.topics[TOPIC].partitions]

    def set_isr(self, index: int, *isr: int) -> None:
        leader = self.brokers[self.leaders()[index]]
        leader.caller.expect(
            leader.isr_change(TOPIC, index, {node: self.brokers[node].epoch for node in isr}, version=3)
        )


def _reassignment(replicas: tuple[int, ...] | None) -> Any:
    return filled(placement.AlterPartitionReassignmentsRequest, 0, name=TOPIC, replicas=replicas, timeout_ms=0)


def _rules_cannot_be_bypassed(sandbox: Sandbox) -> None:
    """Neither a lower default nor a reassignment takes a topic further from a rule for topics."""
    cluster = ControlledCluster(sandbox, {})
    expect = cluster.admin.expect
    expect(assigned_topic(TOPIC, [(PREFERRED, SECOND)]))
    rules = {"topic.policy.min.insync.replicas": "3", "topic.policy.name.pattern": "shop.+"}
    expect(alteration(BROKER_RESOURCE, "", rules))
    # The default may rise towards the rule, and may fall as long as it keeps the rule, but not below it.
    for value in ("1", "2", "4", "3"):
        expect(alteration(BROKER_RESOURCE, "", {MIN_ISR: value}))
    expect(alteration(BROKER_RESOURCE, "", {MIN_ISR: "2"}), REFUSED)
    # A topic that has too few replicas for the rule may move, but may not lose another.
    expect(_reassignment((PREFERRED,)), REFUSED)
    expect(_reassignment((PREFERRED, THIRD)))
    # The rule for names also holds for a name with an underscore, but not for the schema registry's topic.
    expect(assigned_topic("_other", [(PREFERRED, SECOND, THIRD)]), REFUSED)
    expect(assigned_topic("_schemas", [(PREFERRED, SECOND, THIRD)]))


def _topic_requests_are_bounded(sandbox: Sandbox) -> None:
    """A request with too many settings, partitions or elections changes nothing."""
    cluster = ControlledCluster(
        sandbox, {}, {"configs_per_resource": PER_REQUEST, "partitions_per_request": PER_REQUEST}
    )
    expect = cluster.admin.expect
    settings = {"retention.ms": 1000, "retention.bytes": 1000}
    # A topic with one setting or one partition too many is refused, and one at both limits is created.
    expect(assigned_topic(TOPIC, [(PREFERRED, SECOND)], {**settings, MIN_ISR: 1}), ErrorCode.INVALID_CONFIG)
    expect(topic_creation(TOPIC, PER_REQUEST + 1, {}), REFUSED)
    expect(assigned_topic(TOPIC, [(PREFERRED, SECOND)] * PER_REQUEST, settings))
    expect(assigned_topic("other", [(PREFERRED, SECOND)]))
    # All partitions lose their leader. To elect in all is one election too many, but those of one topic fit.
    for node in (SECOND, PREFERRED):
        cluster.brokers[node].heartbeat(want_fence=True)
    cluster.brokers[SECOND].heartbeat()
    expect(placement.ElectLeadersRequest(election_type=UNCLEAN_ELECTION, topic_partitions=None, timeout_ms=0), REFUSED)
    sandbox.expect("the leaders after too many elections", cluster.leaders(), [NO_LEADER, NO_LEADER])
    expect(
        filled(
            placement.ElectLeadersRequest,
            2,
            election_type=UNCLEAN_ELECTION,
            topic=TOPIC,
            partitions=(0, 1),
            timeout_ms=0,
        )
    )
    sandbox.expect("the leaders after two elections", cluster.leaders(), [SECOND, SECOND])


def _cancellation_may_be_unclean(sandbox: Sandbox) -> None:
    """If only a new replica is in sync, a reassignment can be cancelled only where unclean elections are allowed."""
    cluster = ControlledCluster(sandbox, {})
    cluster.admin.expect(assigned_topic(TOPIC, [(PREFERRED,)], {"unclean.leader.election.enable": "true"}))
    cluster.admin.expect(_reassignment((SECOND, THIRD)))
    # One of the two new replicas catches up, and the old one leaves the ISR.
    cluster.set_isr(0, PREFERRED, SECOND)
    cluster.brokers[PREFERRED].heartbeat(want_fence=True)
    cluster.brokers[PREFERRED].heartbeat()
    sandbox.expect("the leader before the cancellation", cluster.leaders(), [SECOND])
    cluster.admin.expect(_reassignment(None))
    sandbox.expect("the leader after the cancellation", cluster.leaders(), [PREFERRED])


def _snapshot_keeps_who_may_lead(sandbox: Sandbox) -> None:
    """A controller that starts from a snapshot still knows which replicas are eligible, and which have lost their
    logs. So it waits for the same replica as before."""
    cluster = ControlledCluster(sandbox, {}, {"metadata_snapshot_bytes": 1})
    node = cluster.node
    cluster.admin.expect(assigned_topic(TOPIC, [(PREFERRED, SECOND, THIRD)], {MIN_ISR: 2}))
    # All replicas are fenced, the leader last. The one that left first returns without its log.
    for broker in (THIRD, SECOND, PREFERRED):
        cluster.brokers[broker].heartbeat(want_fence=True)
    cluster.brokers[THIRD].register(previous_broker_epoch=EMPTY_DIRECTORY)
    cluster.brokers[THIRD].heartbeat()
    before = list(node.image.topics[TOPIC].partitions)
    snapshots = len(node.logged("metadata snapshot"))

    def grow_log() -> bool:
        cluster.brokers[BYSTANDER].join()
        return len(node.logged("metadata snapshot")) > snapshots

    sandbox.require(any(grow_log() for _ in range(30)), "the controller takes no snapshot")
    sandbox.sleep(SOON_MS)
    node.crash()
    sandbox.eventually("whether the controller has loaded its metadata", lambda: TOPIC in node.image.topics)
    sandbox.expect("the partitions after a crash", list(node.image.topics[TOPIC].partitions), before)
    cluster.brokers[SECOND].report_empty_logs(was_in_sync=True)
    sandbox.expect("the leader when an eligible replica returns", cluster.leaders(), [SECOND])


def controller_guards_partitions(sandbox: Sandbox) -> None:
    """The controller keeps the rules for topics and elections in rare requests, and across snapshots."""
    in_turn(
        sandbox,
        _rules_cannot_be_bypassed,
        _topic_requests_are_bounded,
        _cancellation_may_be_unclean,
        _snapshot_keeps_who_may_lead,
    )


def _acl(user: int) -> acls.AclCreation:
    """Build the ACL that allows a user to read `TOPIC`."""
    return acls.AclCreation(
        resource_type=ResourceType.TOPIC,
        resource_name=TOPIC,
        principal=f"User:{user}",
        host="*",
        operation=Operation.READ,
        permission_type=Permission.ALLOW,
    )


def large_access_changes_are_refused(sandbox: Sandbox) -> None:
    """A request that would change too many ACLs changes none. One that would change too many credentials changes the
    first ones, and says which."""
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
    }
    cluster = ControlledCluster(sandbox, settings)
    expect = cluster.admin.expect
    matching_filters = 20
    acls_per_filter = CHANGES_MAX // matching_filters
    expect(acls.CreateAclsRequest(creations=tuple(map(_acl, range(acls_per_filter + 1)))))
    # Filters that match every ACL would delete too many. Those that match none would need too many comparisons.
    for principal, filters in ((None, matching_filters), ("User:nobody", COMPARISONS_MAX // acls_per_filter)):
        acl_filter = acls.DeleteAclsFilter(
            resource_type_filter=ResourceType.ANY,
            resource_name_filter=None,
            pattern_type_filter=PatternType.ANY,
            principal_filter=principal,
            host_filter=None,
            operation=Operation.ANY,
            permission_type=Permission.ANY,
        )
        expect(acls.DeleteAclsRequest(filters=(acl_filter,) * filters), REFUSED)
    sandbox.expect("the ACLs after refused deletions", len(cluster.node.image.access.acls), acls_per_filter + 1)
    # Of one credential too many, only the last is refused.
    users = tuple(
        scram.ScramCredentialUpsertion(
            name=str(user), mechanism=1, iterations=4096, salt=b"salt", salted_password=bytes(32)
        )
        for user in range(CREDENTIALS_MAX + 1)
    )
    results = cluster.admin.call(scram.AlterUserScramCredentialsRequest(upsertions=users)).results
    sandbox.expect("the errors by user", [result.error_code for result in results], [0] * CREDENTIALS_MAX + [REFUSED])
    sandbox.expect("the stored credentials", len(cluster.node.image.credentials.users), CREDENTIALS_MAX)
