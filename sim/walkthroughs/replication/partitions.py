"""This walkthrough changes the brokers and partitions of a real controller at random, and compares it with a model."""

from typing import Any, Final

from odradek.core.controller.state.image import TOPIC_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.wire import placement
from odradek.core.wire.brokers import UnregisterBrokerRequest
from odradek.core.wire.log_dirs import AssignReplicasToDirsRequest
from odradek.core.wire.metadata import DescribeTopicPartitionsRequest
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients.contents import filled
from odradek.sim.clients.operators import alteration
from odradek.sim.plans.plan import PORT
from odradek.sim.walkthroughs.kafka_numbers import EMPTY_DISK, NO_LEADER, UNCLEAN_SHUTDOWN, UNKNOWN_ELECTION
from odradek.sim.walkthroughs.replication.partition_model import ModelPartition
from odradek.sim.walkthroughs.replication.peers import Caller, RealNode, first_error
from odradek.sim.walkthroughs.replication.scripted_brokers import ScriptedBroker, assigned_topic
from odradek.sim.walkthroughs.sandbox import Sandbox

BROKERS: Final = (0, 2, 3, 4)
UNREGISTERED: Final = 9
ANY_BROKER: Final = BROKERS[1]
REPLICAS: Final = 3
MIN_ISR: Final = 2
SESSION_MS: Final = 60_000
TIMEOUTS: Final = {"broker.session.timeout.ms": SESSION_MS, "broker.heartbeat.interval.ms": SESSION_MS // 4}
SNAPSHOT_BYTES: Final = 3000
TOPICS: Final = ("replicated", "sync", "unclean")
"""Each topic is named after the setting that distinguishes it."""
PARTITIONS: Final = 3
PER_REQUEST: Final = 3
"""The most partitions that one request may change."""
UNKNOWN_PARTITIONS: Final = (("sync", -1), ("sync", PARTITIONS), ("unknown", 0))
LOST_DIRECTORY: Final = (1).to_bytes(16, "big")


class ModelledController:
    """A real controller and its model. Each operation changes both, and checks the controller's response."""

    def __init__(self, sandbox: Sandbox) -> None:
        self.sandbox = sandbox
        self.rng = rng = sandbox.rng
        self.node = RealNode(
            sandbox,
            TIMEOUTS,
            {"partitions_per_request": PER_REQUEST, "metadata_snapshot_bytes": SNAPSHOT_BYTES},
        )
        self.admin = Caller(self.node, PORT)
        self.brokers = {node: ScriptedBroker(self.node, node).join() for node in BROKERS}
        self.live = set(BROKERS)
        self.partitions: dict[NamedPartition, ModelPartition] = {}
        for name in TOPICS:
            assignment = [rng.sample(BROKERS, REPLICAS) for _ in range(PARTITIONS)]
            settings = {
                "min.insync.replicas": MIN_ISR,
                "durability": "sync" if name == "sync" else "replicated",
                "unclean.leader.election.enable": str(name == "unclean").lower(),
            }
            self.admin.expect(assigned_topic(name, assignment, settings))
            for index, replicas in enumerate(assignment):
                self.partitions[name, index] = ModelPartition(replicas, MIN_ISR, allows_unclean=name == "unclean")

    def compare(self, operation: str) -> None:
        for topic in self.admin.call(DescribeTopicPartitionsRequest(cursor=None)).topics:
            for shown in topic.partitions:
                model = self.partitions[topic.name, shown.partition_index]
                state = self.node.image.topics[topic.name].partitions[shown.partition_index]
                last_known = model.awaited if model.leader == NO_LEADER else []
                for what, actual, promised in (
                    ("error", shown.error_code, ErrorCode.NONE),
                    ("replicas", list(shown.replica_nodes), model.replicas),
                    ("leader and epoch", (shown.leader_id, shown.leader_epoch), (model.leader, model.leader_epoch)),
                    ("ISR", sorted(shown.isr_nodes), sorted(model.isr)),
                    ("ELR", sorted(shown.eligible_leader_replicas), sorted(model.complete - model.isr)),
                    ("last known ELR", list(shown.last_known_elr), last_known),
                    ("offline replicas", set(shown.offline_replicas), set(model.replicas) - self.live),
                    ("replicas that catch up", set(state.catching_up), model.catching_up),
                    ("empty replicas", set(state.empty), model.empty),
                    ("recovery", (state.recovering, state.unclean_epoch), (model.is_recovering, model.unclean_epoch)),
                ):
                    if actual != promised:
                        name = f"{topic.name}-{shown.partition_index}"
                        self.sandbox.expect(f"the {what} of {name} after {operation}", actual, promised)

    # Brokers -----------------------------------------------------------------------------------------------------

    def fence(self) -> None:
        node = self.rng.choice(BROKERS)
        self.brokers[node].heartbeat(want_fence=True)
        if node in self.live:
            self._leave(node, TOPICS)

    def unfence(self) -> None:
        node = self.rng.choice(sorted(set(BROKERS) - self.live) or BROKERS)
        self.brokers[node].heartbeat()
        if node not in self.live:
            self.live.add(node)
            self._elect_missing_leaders()

    def restart_broker(self) -> None:
        """After an unclean shutdown, a replica stays complete only in the topic that syncs before it acknowledges."""
        broker = self.brokers[self.rng.choice(BROKERS)]
        is_clean = self.sandbox.happens(0.3)
        broker.register(previous_broker_epoch=broker.epoch if is_clean else UNCLEAN_SHUTDOWN)
        self._leave(broker.node, TOPICS if is_clean else ("sync",))

    def empty_disk(self) -> None:
        """A broker that returns with an empty disk no longer counts as complete. Until it has had a leader to copy
        from, it is the last choice of an election."""
        node = self.rng.choice(BROKERS)
        self.brokers[node].register(previous_broker_epoch=EMPTY_DISK)
        self.live.discard(node)
        for model in self.partitions.values():
            if node in model.replicas:
                model.lose_log(node)
                model.empty.add(node)
                model.elect(self.live)

    def unregister(self) -> None:
        """Only a fenced broker can be unregistered. Its replicas then no longer count as complete."""
        node = self.rng.choice(BROKERS)
        error = first_error((node in self.live, ErrorCode.INVALID_REQUEST))
        self.admin.expect(UnregisterBrokerRequest(broker_id=node), error)
        if not error:
            self._leave(node, ())
            self.compare("unregister")
            self.brokers[node].register()

    def crash_controller(self) -> None:
        """Write enough settings to cause a snapshot, from which the next process must restore the partitions."""
        # Each of these values has more than a third of `SNAPSHOT_BYTES`.
        for _ in range(3):
            replicas = ",".join(f"0:{self.rng.randrange(10**9)}" for _ in range(99))
            self.admin.expect(alteration(TOPIC_RESOURCE, "sync", {"leader.replication.throttled.replicas": replicas}))
        self.node.crash()
        self._elect_missing_leaders()  # A reassignment may have added a replica that an unclean election can choose.

    def _leave(self, node: int, intact_topics: tuple[str, ...]) -> None:
        self.live.discard(node)
        for (name, _), model in self.partitions.items():
            if node in model.complete:
                model.isr.discard(node)
                if name not in intact_topics:
                    model.lose_records(node)
                model.elect(self.live)

    def _elect_missing_leaders(self) -> None:
        for model in self.partitions.values():
            if model.leader == NO_LEADER:
                model.elect(self.live)

    # Requests of replicas ----------------------------------------------------------------------------------------

    def alter_isrs(self) -> None:
        for (name, index), model in self.rng.sample(list(self.partitions.items()), 4):
            if model.leader != NO_LEADER:
                self._alter_isr(name, index, model)

    def _alter_isr(self, name: str, index: int, model: ModelPartition) -> None:
        """An ISR may have only live brokers. A leader that leaves its own ISR is replaced."""
        leader = model.leader
        isr = [node for node in model.replicas if self.sandbox.happens(0.85 if node in self.live else 0.1)] or [leader]
        recovering = self.sandbox.happens(0.15)
        error = first_error(
            (recovering and (len(isr) > 1 or not model.is_recovering), ErrorCode.INVALID_REQUEST),
            (not self.live.issuperset(isr), ErrorCode.INELIGIBLE_REPLICA),
        )
        if not error:
            model.isr = set(isr)
            model.is_recovering = recovering
            if leader not in isr:
                model.lose_records(leader)
            model.elect(self.live)
            error = first_error((model.leader != leader, ErrorCode.NEW_LEADER_ELECTED))
        version = self.rng.randint(2, 3)
        members = {node: self.brokers[node].epoch for node in isr}
        request = self.brokers[leader].isr_change(name, index, members, version, leader_recovery_state=int(recovering))
        result = self.brokers[leader].caller.expect(request, error, version).topics[0].partitions[0]
        if not error:
            epoch = self.node.image.topics[name].partitions[index].partition_epoch
            self.sandbox.expect(
                "the leader epoch, partition epoch, ISR and recovery state in an AlterPartition response",
                (result.leader_epoch, result.partition_epoch, set(result.isr), result.leader_recovery_state),
                (model.leader_epoch, epoch, model.isr, recovering),
            )

    def renew_sessions(self) -> None:
        for node in sorted(self.live):
            self.brokers[node].heartbeat()

    def report_logs(self) -> None:
        """A partition without an ISR gets a leader when its live replicas have reported their logs, and the wait for
        the others is over."""
        leaderless = [model for model in self.partitions.values() if model.leader == NO_LEADER]
        if not leaderless:
            return
        for pause_ms in (0, SESSION_MS // 3):
            self.sandbox.sleep(pause_ms)
            for node in sorted(self.live):
                self.brokers[node].report_empty_logs()
        for model in leaderless:
            model.elect(self.live, compared=True)

    def hand_over(self) -> None:
        """A reassignment that removes a running leader is completed by the leader's hand-over."""
        for (name, index), model in self.partitions.items():
            if model.successors:
                successor = self.rng.choice(model.successors)
                self.brokers[model.leader].hand_over(name, index, successor)
                model.elect(self.live, successor=successor)

    def report_damage(self) -> None:
        """A replica that reports its log as lost must copy it again, unless it is the only complete one."""
        (name, index), model = self.rng.choice(list(self.partitions.items()))
        node = self.rng.choice([*model.replicas, self.rng.choice(BROKERS)])
        is_lost = self.sandbox.happens(0.8)
        has_no_source = model.leader == NO_LEADER and node not in model.complete
        error = first_error((is_lost and has_no_source, ErrorCode.LEADER_NOT_AVAILABLE))
        directory = LOST_DIRECTORY if is_lost else self.brokers[node].directory
        self._assign_directory(node, (name, index), directory, error)
        if is_lost and not error and node in set(model.replicas) - model.catching_up and model.complete != {node}:
            model.lose_log(node)
            model.elect(self.live - {node})

    def _assign_directory(self, node: int, partition: NamedPartition, directory: bytes, error: ErrorCode) -> None:
        name, index = partition
        broker = self.brokers[node]
        topic_id = self.node.image.topics[name].topic_id if name in TOPICS else self.rng.randbytes(16)
        fields = {"broker_id": node, "broker_epoch": broker.epoch, "topic_id": topic_id, "partition_index": index}
        broker.caller.expect(filled(AssignReplicasToDirsRequest, 0, id=directory, **fields), error)

    # Requests of admins ------------------------------------------------------------------------------------------

    def reassign(self) -> None:
        partition, model = self.rng.choice(list(self.partitions.items()))
        target = tuple(self.rng.sample(BROKERS, self.rng.choice((1, 2, 2, 3, 3))))
        may_resize = self.sandbox.happens(0.6)
        error = first_error((not may_resize and len(target) != len(model.target), ErrorCode.INVALID_REPLICATION_FACTOR))
        self.admin.expect(_reassignment(partition, target, allow_replication_factor_change=may_resize), error)
        if not error:
            model.reassign(target)
            model.elect(self.live, unclean=False)

    def cancel_reassignment(self) -> None:
        """A reassignment can be cancelled only if an original replica is in sync, or unclean elections are allowed."""
        partition, model = self.rng.choice(list(self.partitions.items()))
        error = first_error(
            (not model.adding | model.removing, ErrorCode.NO_REASSIGNMENT_IN_PROGRESS),
            (not model.isr & model.original and not model.allows_unclean, ErrorCode.INVALID_REPLICA_ASSIGNMENT),
        )
        self.admin.expect(_reassignment(partition, None), error)
        if not error:
            model.hand_back()
            model.elect(self.live, cancel=True, unclean=None if model.isr & model.original else True)

    def list_reassignments(self) -> None:
        names = self.rng.choice([TOPICS, ("unknown", *TOPICS[1:])])
        indexes = tuple(range(-1, PARTITIONS + 1))
        named = [placement.ListPartitionReassignmentsTopics(name=name, partition_indexes=indexes) for name in names]
        request = placement.ListPartitionReassignmentsRequest(topics=None if names == TOPICS else tuple(named))
        listed = {
            topic.name: [
                (moved.partition_index, list(moved.replicas), set(moved.adding_replicas), set(moved.removing_replicas))
                for moved in topic.partitions
            ]
            for topic in self.admin.expect(request).topics
        }
        promised: dict[str, list[object]] = {}
        for (name, index), model in self.partitions.items():
            if name in names and model.adding | model.removing:
                promised.setdefault(name, []).append((index, model.replicas, model.adding, model.removing))
        self.sandbox.expect("the reassignments", listed, promised)

    def elect_leaders(self) -> None:
        """Each partition gets its own result, unless the request would elect in more than `PER_REQUEST` of them."""
        unclean = self.sandbox.happens(0.4)
        name = self.rng.choice([*TOPICS, None])
        errors = {
            partition: self._election_error(model, unclean)
            for partition, model in self.partitions.items()
            if name in (None, partition[0])
        }
        indexes = tuple(range(PARTITIONS))
        request = filled(placement.ElectLeadersRequest, 2, election_type=int(unclean), topic=name, partitions=indexes)
        if name is None:
            request.topic_partitions = None
            errors = {partition: error for partition, error in errors.items() if error != ErrorCode.ELECTION_NOT_NEEDED}
        elected = [partition for partition, error in errors.items() if not error]
        if len(elected) > PER_REQUEST:
            self.admin.expect(request, ErrorCode.POLICY_VIOLATION)
            return
        results = {
            (topic.topic, result.partition_id): result.error_code
            for topic in self.admin.call(request, self.rng.randint(int(unclean), 2)).replica_election_results
            for result in topic.partition_result
        }
        self.sandbox.expect(f"the results of {request}", results, errors)
        for partition, error in errors.items():
            if error != ErrorCode.ELECTION_NOT_NEEDED:  # Even an election that fails may complete a reassignment.
                model = self.partitions[partition]
                model.elect(self.live, unclean=unclean, successor=NO_LEADER if unclean else model.replicas[0])

    def _election_error(self, model: ModelPartition, unclean: bool) -> ErrorCode:
        if unclean:
            return first_error(
                (model.leader != NO_LEADER, ErrorCode.ELECTION_NOT_NEEDED),
                (self.live.isdisjoint(model.replicas), ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE),
            )
        return first_error(
            (model.leader == model.replicas[0], ErrorCode.ELECTION_NOT_NEEDED),
            (model.replicas[0] not in model.isr, ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE),
        )

    def change_min_isr(self) -> None:
        """A higher minimum begins a partition epoch, so that a leader cannot shrink its ISR without knowing it."""
        name = self.rng.choice(TOPICS)
        min_isr = self.rng.choice([size for size in (1, 2, 3) if size != self.partitions[name, 0].min_isr])
        epochs = [state.partition_epoch for state in self.node.image.topics[name].partitions]
        self.admin.expect(alteration(TOPIC_RESOURCE, name, {"min.insync.replicas": str(min_isr)}))
        for index, state in enumerate(self.node.image.topics[name].partitions):
            model = self.partitions[name, index]
            is_raised = min(min_isr, len(model.replicas)) > model.min_isr
            complete = set(model.complete)
            model.min_isr = min_isr
            if model.isr and is_raised:
                epochs[index] += 1
            elif model.isr and model.complete != model.isr:
                model.elect(self.live)
                epochs[index] += complete != model.complete
            self.sandbox.expect("the partition epoch after a new minimum", state.partition_epoch, epochs[index])
        for (other, _), model in self.partitions.items():
            if other != name and model.isr and model.complete != model.isr:
                model.elect(self.live)  # The controller reviews every ELR, which may also complete a reassignment.

    # Invalid requests --------------------------------------------------------------------------------------------

    def send_invalid_isr_changes(self) -> None:
        """Every partition must still be in its first epochs."""
        model = self.partitions["sync", PARTITIONS - 1]
        leader = self.brokers[model.leader]
        follower = self.brokers[model.replicas[1]]
        (outsider,) = set(BROKERS) - model.isr
        mistakes: list[tuple[dict[str, Any], ErrorCode]] = [
            ({"broker_epoch": leader.epoch + 1}, ErrorCode.STALE_BROKER_EPOCH),
            ({"broker_id": UNREGISTERED}, ErrorCode.STALE_BROKER_EPOCH),
            ({"topic_id": self.rng.randbytes(16)}, ErrorCode.UNKNOWN_TOPIC_ID),
            ({"partition_index": -1}, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
            ({"partition_index": PARTITIONS}, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
            ({"leader_epoch": 1}, ErrorCode.NOT_CONTROLLER),
            ({"partition_epoch": 1}, ErrorCode.NOT_CONTROLLER),
            ({"leader_epoch": -1}, ErrorCode.FENCED_LEADER_EPOCH),
            ({"partition_epoch": -1}, ErrorCode.INVALID_UPDATE_VERSION),
            ({"broker_id": follower.node, "broker_epoch": follower.epoch}, ErrorCode.INVALID_REQUEST),
            ({"new_isr": (leader.node, leader.node)}, ErrorCode.INVALID_REQUEST),
            ({"new_isr": (leader.node, outsider)}, ErrorCode.INVALID_REQUEST),
            ({"leader_recovery_state": 1}, ErrorCode.INVALID_REQUEST),
        ]
        for changes, error in mistakes:
            leader.caller.expect(
                leader.isr_change("sync", PARTITIONS - 1, {leader.node: leader.epoch}, version=2, **changes),
                error,
                version=2,
            )
        # The version with broker epochs also refuses a follower that has restarted since its last fetch.
        restarted = {leader.node: leader.epoch, follower.node: follower.epoch - 1}
        leader.caller.expect(
            leader.isr_change("sync", PARTITIONS - 1, restarted, version=3), ErrorCode.INELIGIBLE_REPLICA
        )

    def send_invalid_admin_requests(self) -> None:
        """Unknown partitions, invalid replicas, too many partitions and an unknown type of election are refused."""
        unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        for name, index in UNKNOWN_PARTITIONS:
            self.admin.expect(_reassignment((name, index), (ANY_BROKER,)), unknown)
            self.admin.expect(filled(placement.ElectLeadersRequest, 2, topic=name, partitions=(index,)), unknown)
            self._assign_directory(ANY_BROKER, (name, index), LOST_DIRECTORY, unknown)
        for replicas in ((), (ANY_BROKER, ANY_BROKER), (ANY_BROKER, UNREGISTERED)):
            self.admin.expect(_reassignment(("sync", 0), replicas), ErrorCode.INVALID_REPLICA_ASSIGNMENT)
        for count, error in ((PER_REQUEST, unknown), (PER_REQUEST + 1, ErrorCode.POLICY_VIOLATION)):
            request = _reassignment(("unknown", 0), (ANY_BROKER,))
            request.topics *= count
            self.admin.expect(request, error)
        for fields in ({"topic": "sync"}, {"topic_partitions": None}):
            request = filled(placement.ElectLeadersRequest, 2, election_type=UNKNOWN_ELECTION, **fields)
            results = self.admin.expect(request, ErrorCode.INVALID_REQUEST).replica_election_results
            self.sandbox.expect("the topics of a refused election", len(results), len(request.topic_partitions or ()))


def _reassignment(partition: NamedPartition, replicas: tuple[int, ...] | None, **fields: Any) -> Any:
    name, index = partition
    kind = placement.AlterPartitionReassignmentsRequest
    return filled(kind, 1, name=name, partition_index=index, replicas=replicas, **fields)


def elections_follow_the_model(sandbox: Sandbox) -> None:
    """Whatever happens to the brokers, each partition has the leader, ISR, eligible replicas and reassignment of
    `ModelPartition`, also after a crash of the controller. An invalid request gets its error, and changes nothing."""
    cluster = ModelledController(sandbox)
    counts = {
        cluster.fence: 18,
        cluster.unfence: 50,
        cluster.restart_broker: 14,
        cluster.empty_disk: 8,
        cluster.unregister: 8,
        cluster.crash_controller: 4,
        cluster.alter_isrs: 40,
        cluster.report_logs: 30,
        cluster.hand_over: 15,
        cluster.report_damage: 25,
        cluster.reassign: 25,
        cluster.cancel_reassignment: 20,
        cluster.list_reassignments: 10,
        cluster.elect_leaders: 25,
        cluster.change_min_isr: 12,
    }
    drawn = sandbox.rng.sample(list(counts), sum(counts.values()), counts=list(counts.values()))
    for operation in (cluster.send_invalid_isr_changes, cluster.send_invalid_admin_requests, *drawn):
        cluster.renew_sessions()
        operation()
        cluster.compare(operation.__name__)
