"""The controller decides every change of the cluster metadata.

It is a set of rules over the metadata image, and neither writes the log nor sees when a record is committed.  The
caller (`metadata_log`) provides a draft: the image with everything that was appended, committed or not.  The caller
appends `Decision.records` as one batch, applies them to the draft before the next decision, and sends the reply when
they are committed.

Invariant: a decision changes only what is drawn at random, so a decision that is never committed has no effect.
"""

from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from copy import copy
from random import Random

from odradek.core.config.values import BrokerConfig, TopicConfig, topic_config, with_dynamic
from odradek.core.controller.brokers import brokers, damage, features, in_sync
from odradek.core.controller.brokers.producer_blocks import ProducerBlocks, ProducerIdBlock
from odradek.core.controller.partitions import leaders
from odradek.core.controller.state import records as r
from odradek.core.controller.state.image import BROKER_RESOURCE, TOPIC_RESOURCE, Image, feature_ranges
from odradek.core.controller.state.log_ends import LogEnds
from odradek.core.controller.state.view import Decision, DecisionAction, View
from odradek.core.controller.topics import reassign, settings, topics
from odradek.core.controller.topics.replication import default_factor
from odradek.core.controller.topics.settings import AlterConfigsResult, ReplacedResource, ResourceChange
from odradek.core.errors import ErrorCode, Refused
from odradek.core.limits import Limits
from odradek.core.types import NodeId, TopicPartition, WallMs
from odradek.core.wire.brokers import (
    BrokerHeartbeatRequest,
    BrokerHeartbeatResponse,
    BrokerRegistrationRequest,
    BrokerRegistrationResponse,
    ControllerRegistrationRequest,
    ControllerRegistrationResponse,
)
from odradek.core.wire.configs import DescribeConfigsResource, DescribeConfigsResult
from odradek.core.wire.features import UpdateFeaturesRequest, UpdateFeaturesResponse
from odradek.core.wire.log_dirs import AssignReplicasToDirsRequest, AssignReplicasToDirsResponse
from odradek.core.wire.placement import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
    AlterPartitionRequest,
    AlterPartitionResponse,
    ElectLeadersRequest,
    ElectLeadersResponse,
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
)
from odradek.core.wire.topics import (
    CreatableTopic,
    CreatableTopicResult,
    CreatePartitionsTopic,
    CreatePartitionsTopicResult,
    DeletableTopicResult,
    DeleteTopicState,
)


class Controller:
    """The controller turns a request into a `Decision`: the metadata records to append, and the reply.

    `config` has the settings that this node was started with.  `voters` returns the node ids of the quorum's current
    voters.
    """

    __slots__ = (
        "_config",
        "_layers",
        "_limits",
        "_producer_blocks",
        "_rng",
        "_static",
        "_voters",
        "image",
        "impaired_brokers",
        "labels",
        "log_ends",
        "stalled_leaders",
        "stopping_brokers",
        "withdrawn_brokers",
    )

    def __init__(
        self,
        image: Image,
        config: BrokerConfig,
        limits: Limits,
        rng: Random,
        labels: list[DecisionAction] | None = None,
        voters: Callable[[], Sequence[NodeId]] = tuple,
    ) -> None:
        self._voters = voters
        self.image = image
        """The metadata with all appended records applied, committed or not (the draft). The controller reads it, and
        never writes it."""
        self.labels = labels
        """If this is a list, it receives the actions of the formal specification that the last decision stands for, so
        that a checker can compare the two."""
        self.impaired_brokers: frozenset[NodeId] = frozenset()
        """The brokers that should lead only if no other can. The watchdog keeps this current."""
        self.stalled_leaders: frozenset[NodeId] = frozenset()
        """The brokers from which at least two others cannot replicate. Each heartbeat brings this up to date."""
        self.stopping_brokers: frozenset[NodeId] = frozenset()
        self.withdrawn_brokers: frozenset[NodeId] = frozenset()
        """The controller's tasks keep these two sets current (see `View`)."""
        self.log_ends: LogEnds | None = None
        """What the brokers have reported about their logs. The caller updates this; decisions only read it."""
        self._static = config
        self._config = config
        self._layers: tuple[dict[str, str], dict[str, str]] = ({}, {})
        self._limits = limits
        self._rng = rng
        # With a copy of the generator, other draws do not depend on when the first producer starts.
        self._producer_blocks = ProducerBlocks(copy(rng), limits.producer_id_skip_max)

    def config(self) -> BrokerConfig:
        """Return this node's effective settings. The dynamic settings of this broker and of the cluster take precedence
        over the static ones.

        The same object is returned until the dynamic settings change.
        """
        layers = (
            dict(self.image.settings(BROKER_RESOURCE, "")),
            dict(self.image.settings(BROKER_RESOURCE, str(self._static.node_id))),
        )
        if layers != self._layers:
            self._config = with_dynamic(self._static, *layers)
            self._layers = layers
        return self._config

    def topic_config(self, name: str) -> TopicConfig:
        """The settings of a topic in force."""
        return topic_config(self.image.settings(TOPIC_RESOURCE, name), self.config())

    def default_factor(self) -> int:
        """The replication factor of a topic that is created without one."""
        return default_factor(self._view())

    def create_topics(
        self, wanted: Sequence[CreatableTopic], validate_only: bool = False, forwarding_id: bytes = b"", at: WallMs = 0
    ) -> Decision[tuple[CreatableTopicResult, ...]]:
        """Decide CreateTopics v2-7. With `validate_only` the decision is the same, but has no records, and its topic
        ids are zero. `at` is the present time."""
        return topics.create(self._view(), wanted, validate_only, forwarding_id, at=at)

    def delete_topics(
        self, wanted: Iterable[DeleteTopicState], at: WallMs = -1
    ) -> Decision[tuple[DeletableTopicResult, ...]]:
        """Decide DeleteTopics v1-6. For versions before 6, pass one `DeleteTopicState` for each topic name.
        `at` is the present time, without which the topics do not go to the trash."""
        return topics.delete(self._view(), wanted, at)

    def create_partitions(
        self, wanted: Sequence[CreatePartitionsTopic], validate_only: bool = False
    ) -> Decision[tuple[CreatePartitionsTopicResult, ...]]:
        """Decide CreatePartitions v0-3."""
        return topics.add_partitions(self._view(), wanted, validate_only)

    def alter_configs(
        self, resources: Sequence[ReplacedResource], validate_only: bool = False
    ) -> Decision[tuple[AlterConfigsResult, ...]]:
        """Decide AlterConfigs v0-2."""
        return settings.replace(self._view(), resources, validate_only)

    def incremental_alter_configs(
        self, resources: Sequence[ResourceChange], validate_only: bool = False
    ) -> Decision[tuple[AlterConfigsResult, ...]]:
        """Decide IncrementalAlterConfigs v0-1."""
        return settings.change(self._view(), resources, validate_only)

    def describe_configs(
        self,
        resources: Sequence[DescribeConfigsResource],
        synonyms: bool = False,
        documentation: bool = False,
        is_own_client: bool = False,
    ) -> tuple[DescribeConfigsResult, ...]:
        """Return the results of DescribeConfigs v1-4 for these resources."""
        return settings.describe(self._view(), resources, synonyms, documentation, is_own_client)

    def decide[Request, Reply](
        self, rule: Callable[[View, Request], Decision[Reply]], request: Request
    ) -> Decision[Reply]:
        """Decide a request with `rule`, a function such as those in `acls` and `quotas`."""
        return rule(self._view(), request)

    def allocate_producer_ids(self, node_id: NodeId, broker_epoch: int) -> Decision[ProducerIdBlock]:
        """The next block of producer ids, for one registered broker.

        Raises BROKER_ID_NOT_REGISTERED, STALE_BROKER_EPOCH, or UNKNOWN_SERVER_ERROR when all 2^63 ids are used.
        """
        image = self._view().image
        broker = image.brokers.get(node_id)
        if broker is None:
            raise Refused(ErrorCode.BROKER_ID_NOT_REGISTERED, f"No broker with id {node_id} found.")
        if broker.epoch != broker_epoch:
            raise Refused(
                ErrorCode.STALE_BROKER_EPOCH, f"Broker {node_id} has epoch {broker.epoch}, not {broker_epoch}."
            )
        block = self._producer_blocks.next_block(image)
        record = r.ProducerIdsRecord(
            broker_id=node_id, broker_epoch=broker_epoch, next_producer_id=block.first + block.size
        )
        return Decision((record,), block)

    def bootstrap(self, newcomer: BrokerRegistrationRequest | None = None) -> Decision[None]:
        """Decide the first records of a new cluster: its feature levels, which `newcomer`, its first broker, supports.
        There are no records if the cluster has levels."""
        ranges = None if newcomer is None else feature_ranges(newcomer.features)
        return Decision(features.bootstrap(self.image, self._limits, ranges), None)

    def rewrite_levels(self) -> Decision[None]:
        """Return the current feature levels as records, which a new controller writes at the beginning of its term."""
        return Decision(features.level_records(self._view().image), None)

    def register(
        self, request: BrokerRegistrationRequest, broker_epoch: int, alive: bool = False, caught_up: bool = False
    ) -> Decision[BrokerRegistrationResponse]:
        """Decide BrokerRegistration v0-4, with which a broker process registers; the reply has its epoch.

        `broker_epoch` is the offset of the first record of this decision.  It is larger than any before, so it
        distinguishes a new process from an old one.  `alive` means that the registered broker with this id has a
        session (`ControllerTasks.alive`).  A new process replaces it nevertheless if it has the same directories: their
        lock proves that the old process has ended.

        The broker is fenced until a heartbeat says that it has caught up with the metadata.  `caught_up` says so at
        once, for the broker in the process of the active controller: it then leads, in the same decision, the
        partitions that no other broker can.

        Raises INCONSISTENT_CLUSTER_ID, DUPLICATE_BROKER_REGISTRATION, INVALID_REGISTRATION, UNSUPPORTED_VERSION, and
        INVALID_CONFIG for a broker with invalid defaults in a new cluster (see `defaults`).
        """
        return brokers.register(self._view(), request, broker_epoch, alive, caught_up)

    def register_controller(self, request: ControllerRegistrationRequest) -> Decision[ControllerRegistrationResponse]:
        """ControllerRegistration v0: a controller that is not a broker registers the feature levels that it supports
        (KIP-919).

        Raises INVALID_REGISTRATION, UNSUPPORTED_VERSION.
        """
        return features.register_controller(self._view(), request)

    def heartbeat(self, request: BrokerHeartbeatRequest, new_leaders_known: bool) -> Decision[BrokerHeartbeatResponse]:
        """Decide BrokerHeartbeat v0-2: the broker is fenced, unfenced, or shuts down.

        If it shuts down, other brokers become the leaders of its partitions first.  When all live brokers know them
        (`new_leaders_known`, from `ControllerTasks`), it may stop.  The request's `current_metadata_offset` is the last
        record that the broker has applied.  Raises STALE_BROKER_EPOCH.
        """
        return brokers.heartbeat(self._view(), request, new_leaders_known)

    def fence(self, node_id: NodeId, broker_epoch: int) -> Decision[bool]:
        """Fence a broker whose session has expired. The reply says whether that changes anything."""
        broker = self.image.brokers.get(node_id)
        if broker is None or broker.epoch != broker_epoch or broker.fenced:
            return Decision((), reply=False)
        return Decision(brokers.fence(self._view(), broker), reply=True)

    def alter_partitions(self, request: AlterPartitionRequest) -> Decision[AlterPartitionResponse]:
        """AlterPartition v2-3: a leader requests another ISR for partitions that it leads.

        Both epochs must show that it knows the current state of the partition, and the brokers of the ISR must be live
        and have the broker epochs that it names.  The response has the state that will be committed.  An ISR without
        the leader itself means that its log is damaged: another replica then leads, if there is one.  Raises
        STALE_BROKER_EPOCH.

        Errors of a partition, as in Kafka: UNKNOWN_TOPIC_ID, UNKNOWN_TOPIC_OR_PARTITION, NOT_CONTROLLER (the leader has
        newer metadata than this controller), FENCED_LEADER_EPOCH, INVALID_UPDATE_VERSION, INVALID_REQUEST,
        INELIGIBLE_REPLICA, and NEW_LEADER_ELECTED, the only one that comes with a change.
        """
        return in_sync.alter(self._view(), request)

    def assign_directories(self, request: AssignReplicasToDirsRequest) -> Decision[AssignReplicasToDirsResponse]:
        """AssignReplicasToDirs v0: a broker reports which of its replicas have lost their logs.  They are no longer
        eligible, unless no other replica is.  Raises STALE_BROKER_EPOCH.

        Error of a partition: UNKNOWN_TOPIC_OR_PARTITION.
        """
        return damage.assign(self._view(), request)

    def elect_leaders(
        self, request: ElectLeadersRequest, moved: Container[TopicPartition] = ()
    ) -> Decision[ElectLeadersResponse]:
        """ElectLeaders v0-2: elect the preferred replica or, with type 1, any live replica of a partition without a
        leader (KIP-460). The partitions in `moved` were handed over for this request, and so count as elected.

        Raises INVALID_REQUEST for another type, POLICY_VIOLATION if that would be too many elections at once.
        """
        return leaders.elect(self._view(), request, moved)

    def balance_leaders(
        self, preferred: bool = True, first: leaders.PartitionName | None = None
    ) -> Decision[leaders.PartitionName | None]:
        """Elect leaders for partitions that have none and could have one, which matters after unclean elections were
        allowed.  With `preferred` (`auto.leader.rebalance.enable`), also request a hand-over to the first replica
        where another one leads.

        To be called periodically; the reply is the `first` partition of the next call, or None after the last one.
        """
        return leaders.balance(self._view(), preferred, first)

    def alter_reassignments(
        self, request: AlterPartitionReassignmentsRequest
    ) -> Decision[AlterPartitionReassignmentsResponse]:
        """AlterPartitionReassignments v0-1: give partitions other replicas; None cancels a reassignment (KIP-455).  It
        is complete when the ISR that the leader requests has all new replicas.

        Raises POLICY_VIOLATION if there are too many partitions.
        """
        return reassign.alter(self._view(), request)

    def list_reassignments(self, request: ListPartitionReassignmentsRequest) -> ListPartitionReassignmentsResponse:
        """Return the response to ListPartitionReassignments v0, which lists the ongoing reassignments."""
        return reassign.list_ongoing(self._view(), request)

    def update_features(
        self, request: UpdateFeaturesRequest, fixed: Mapping[str, int]
    ) -> Decision[UpdateFeaturesResponse]:
        """Decide UpdateFeatures v0-2. `fixed` holds the levels of the features that the quorum itself manages. Raises
        `Refused` with INVALID_UPDATE_VERSION or INVALID_REQUEST, in which case nothing is updated."""
        other_voters = [voter for voter in self._voters() if voter != self._static.node_id]
        return features.update(self._view(), request, fixed, other_voters)

    def unregister_broker(self, node_id: NodeId) -> Decision[None]:
        """UnregisterBroker v0: remove the registration of a broker.  Raises BROKER_ID_NOT_REGISTERED,
        INVALID_REQUEST."""
        return brokers.unregister(self._view(), node_id)

    def unregister_controller(self, node_id: NodeId, is_voter: bool) -> Decision[None]:
        """Decide UnregisterController v0, which removes the registration of a controller. Raises `Refused` with
        CONTROLLER_ID_NOT_REGISTERED or INVALID_REQUEST."""
        return features.unregister(self._view(), node_id, is_voter)

    def _view(self) -> View:
        if self.labels:
            self.labels.clear()  # The last decision was written to the log, or never will be.
        stalled = self.stalled_leaders  # The watchdog adds them to the impaired brokers only at its next check.
        impaired = self.impaired_brokers | stalled
        return View(
            self.image,
            self.config(),
            self._limits,
            self._rng,
            self.labels,
            self.log_ends,
            impaired,
            stalled,
            self.stopping_brokers,
            self.withdrawn_brokers,
            len(self._voters()),
        )
