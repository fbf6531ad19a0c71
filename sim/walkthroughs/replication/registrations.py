"""These walkthroughs check how a real controller registers, fences and shuts down brokers, and raises features."""

from typing import Any, Final

from odradek.core.controller.brokers.features import FEATURES
from odradek.core.errors import ErrorCode
from odradek.core.types import NodeId
from odradek.core.wire.brokers import UnregisterBrokerRequest, UnregisterControllerRequest
from odradek.core.wire.features import FeatureUpdateKey, UpdateFeaturesRequest
from odradek.core.wire.producers import AllocateProducerIdsRequest
from odradek.core.wire.quorum import DescribeQuorumRequest
from odradek.core.wire.versions import ApiVersionsRequest
from odradek.sim.plans.plan import QUORUM_PORT
from odradek.sim.walkthroughs.kafka_numbers import NO_EPOCH, NO_LEADER
from odradek.sim.walkthroughs.replication.peers import (
    NODE,
    ONLY_CONTROLLER,
    SOON_MS,
    Caller,
    RealNode,
    expect_delay,
    first_error,
    in_turn,
)
from odradek.sim.walkthroughs.replication.scripted_brokers import (
    FeatureRanges,
    ScriptedBroker,
    assigned_topic,
    controller_registration,
)
from odradek.sim.walkthroughs.replication.scripted_quorum import message, metadata_fetch, result_of
from odradek.sim.walkthroughs.sandbox import Sandbox

SESSION_MS: Final = 4000
HEARTBEAT_MS: Final = 1000
SESSIONS: Final = {"broker.session.timeout.ms": SESSION_MS, "broker.heartbeat.interval.ms": HEARTBEAT_MS}
PROBE_PAUSE_MS: Final = 100
"""The pause between the two refused connections from which a controller concludes that a broker's process has ended."""
BLOCK_SIZE: Final = 1000
"""The number of producer ids in a block."""
RESERVED_DIRECTORIES: Final = 100
"""Directory ids below this number are reserved (KIP-858)."""
BROKERS_MAX: Final = 2
"""The limit on the registered brokers, and on the registered controllers."""
BALANCE_MS: Final = 2000
"""The interval at which the controller returns partitions to their preferred leaders."""
ELECTIONS_PER_BATCH: Final = 2
BATCH_PAUSE_MS: Final = 100
"""The pause between two batches of such elections."""
CREATE_TIMEOUT_MS: Final = 300
FIRST_BROKER, SECOND_BROKER, THIRD_BROKER = 0, 2, 3
"""The ids of the scripted brokers, in the order in which they register."""
OLD_CONTROLLER: Final = 7
EXCESS_CONTROLLER: Final = 8
OWN_FEATURE: Final = "odradek.version"
PREVIOUS_LEVEL, NEWEST_LEVEL = FEATURES[OWN_FEATURE]
PREVIOUS_RELEASE: Final = {**FEATURES, OWN_FEATURE: (1, PREVIOUS_LEVEL), "share.version": (0, 1)}
"""The features of an older node. It also lacks a level of one of Kafka's features, which waits in the same way."""
UPGRADE: Final = 1
SAFE_DOWNGRADE: Final = 2


def _fetch_metadata(broker: ScriptedBroker, lag: int = 0) -> int:
    """Report that the broker knows all committed metadata but the last `lag` records. Returns the high watermark."""
    state = result_of(broker.caller.expect(message(DescribeQuorumRequest)))
    end: int = state.high_watermark
    epoch = state.leader_epoch
    broker.caller.expect(metadata_fetch(broker.node, epoch, end, epoch, high_watermark=end - lag))
    return end


def _is_fenced(broker: ScriptedBroker) -> bool:
    return broker.controller.image.brokers[NodeId(broker.node)].fenced


def _expect_heartbeat(broker: ScriptedBroker, flags: str, **changes: Any) -> None:
    """Send a heartbeat. `flags` names the fields of the response that must be true."""
    response = broker.heartbeat(**changes)
    shown = [flag for flag in ("is_caught_up", "is_fenced", "should_shut_down") if getattr(response, flag)]
    sandbox = broker.controller.sandbox
    sandbox.expect(f"the response to a heartbeat with {changes}", " ".join(shown), flags)
    sandbox.expect("whether the metadata has the broker as fenced", _is_fenced(broker), response.is_fenced)


def _expect_fencing(broker: ScriptedBroker, why: str, since_ms: int, delay_ms: int) -> None:
    sandbox = broker.controller.sandbox
    sandbox.run_until(lambda: _is_fenced(broker))
    expect_delay(sandbox, f"the fencing of a broker {why}", since_ms, delay_ms)


def _leaders(node: RealNode) -> list[int]:
    return [partition.leader for partition in node.image.topics["orders"].partitions]


def _registrations_are_checked(sandbox: Sandbox) -> None:
    """A controller refuses a broker that does not fit the cluster. A new process replaces a live one only if it has
    the same directory, and its connection is not older than that of the live one. Only the registered process gets
    producer ids, each block once."""
    node = RealNode(sandbox, {**ONLY_CONTROLLER, **SESSIONS}, {"brokers_max": BROKERS_MAX})
    first = ScriptedBroker(node, FIRST_BROKER).join()
    broker = ScriptedBroker(node, SECOND_BROKER)
    admin = Caller(node)
    # A broker needs the cluster's id, its features, a listener, and one directory id of its own.
    admin.expect(broker.registration(cluster_id="other"), ErrorCode.INCONSISTENT_CLUSTER_ID)
    admin.expect(broker.registration(features=()), ErrorCode.UNSUPPORTED_VERSION)
    admin.expect(broker.registration(listeners=()), ErrorCode.INVALID_REGISTRATION)
    for directories in (
        (),
        ((RESERVED_DIRECTORIES - 1).to_bytes(16, "big"),),
        (broker.directory,) * 2,
        (first.directory,),
    ):
        admin.expect(broker.registration(log_dirs=directories), ErrorCode.INVALID_REGISTRATION)
    # After these refusals, the broker is still unknown.
    broker.heartbeat(ErrorCode.STALE_BROKER_EPOCH)
    admin.expect(UnregisterBrokerRequest(broker_id=broker.node), ErrorCode.BROKER_ID_NOT_REGISTERED)
    admin.expect(AllocateProducerIdsRequest(broker_id=broker.node), ErrorCode.BROKER_ID_NOT_REGISTERED)

    broker.directory = RESERVED_DIRECTORIES.to_bytes(16, "big")
    incarnation = sandbox.rng.randbytes(16)
    broker.register(incarnation_id=incarnation)
    # There is no space for a broker beyond `BROKERS_MAX`.
    admin.expect(ScriptedBroker(node, THIRD_BROKER).registration(), ErrorCode.INVALID_REGISTRATION)
    # A broker is unfenced only when it knows its own registration, and wants to serve.
    _expect_heartbeat(broker, "is_fenced", current_metadata_offset=broker.epoch - 1)
    _expect_heartbeat(broker, "is_caught_up is_fenced", want_fence=True)
    _expect_heartbeat(broker, "is_caught_up is_fenced should_shut_down", want_shut_down=True)
    _expect_heartbeat(broker, "is_caught_up", current_metadata_offset=broker.epoch)
    # A process that repeats its registration keeps its epoch, and stays unfenced.
    repeated = admin.expect(broker.registration(incarnation_id=incarnation))
    sandbox.expect("a repeated registration", (repeated.broker_epoch, _is_fenced(broker)), (broker.epoch, False))

    # A live broker is replaced neither from another disk, nor over an older connection.
    duplicate = ErrorCode.DUPLICATE_BROKER_REGISTRATION
    new_disk = (sandbox.rng.randbytes(16),)
    broker.caller.expect(broker.registration(log_dirs=new_disk), duplicate)
    broker.caller.close()
    sandbox.sleep(SOON_MS)
    admin.expect(broker.registration(), duplicate)  # The admin's connection is older than the broker's.
    # A new process on the same disk replaces it, and the old epoch no longer counts.
    broker.join()
    broker.heartbeat(ErrorCode.STALE_BROKER_EPOCH, broker_epoch=repeated.broker_epoch)
    admin.expect(assigned_topic("orders", [(broker.node, first.node)], {"min.insync.replicas": 2}))
    # When the session has ended, a new disk may take the broker's id, but does not lead with the old disk's logs.
    sandbox.sleep(SESSION_MS + SOON_MS)
    admin.expect(broker.registration(), duplicate)
    broker.epoch = admin.expect(broker.registration(log_dirs=new_disk)).broker_epoch
    broker.heartbeat()
    sandbox.expect("the leader while only a replica with a new disk runs", _leaders(node), [NO_LEADER])

    admin.expect(
        AllocateProducerIdsRequest(broker_id=broker.node, broker_epoch=broker.epoch - 1), ErrorCode.STALE_BROKER_EPOCH
    )
    _check_producer_ids(broker, admin)


def _check_producer_ids(broker: ScriptedBroker, admin: Caller) -> None:
    """No two blocks of producer ids overlap, although the controller crashes, and twice returns to one snapshot."""
    node = broker.controller
    snapshot = node.host.disk.snapshot()
    starts: list[int] = []
    for _ in range(3):
        for _ in range(2):
            block = admin.expect(AllocateProducerIdsRequest(broker_id=broker.node, broker_epoch=broker.epoch))
            start = block.producer_id_start
            node.sandbox.expect("the size of a block of producer ids", block.producer_id_len, BLOCK_SIZE)
            node.sandbox.expect(
                "the blocks that it overlaps", [old for old in starts if abs(old - start) < BLOCK_SIZE], []
            )
            starts.append(start)
            node.maybe_crash()
        node.host.kill()
        node.host.disk.restore(snapshot)
        node.start()


def _silent_brokers_are_fenced(sandbox: Sandbox) -> None:
    """A broker is fenced when its session ends. Closed connections end it early only if its address refuses new
    ones. A new controller gives each broker a whole session."""
    node = RealNode(sandbox, SESSIONS)
    broker = ScriptedBroker(node, FIRST_BROKER).join()
    other = ScriptedBroker(node, SECOND_BROKER).join()
    joined_ms = sandbox.now_ms
    # Each session ends exactly `SESSION_MS` after its last heartbeat.
    sandbox.sleep(sandbox.rng.randint(SESSION_MS // 20, SESSION_MS // 2))
    broker.heartbeat()
    renewed_ms = sandbox.now_ms
    _expect_fencing(other, "without heartbeats", joined_ms, SESSION_MS)
    _expect_fencing(broker, "after its last heartbeat", renewed_ms, SESSION_MS)
    # A heartbeat unfences the broker, but it counts as caught up only when it knows the record that had fenced it.
    fencing_offset = _fetch_metadata(broker) - 1
    _expect_heartbeat(broker, "", current_metadata_offset=fencing_offset - 1)
    _expect_heartbeat(broker, "is_caught_up", current_metadata_offset=fencing_offset)

    # A broker that moves to a new connection stays, whether it closes the old one before or after that.
    for closes_first in (False, True):
        old_connection, broker.caller = broker.caller, Caller(node)
        if closes_first:
            old_connection.close()
            sandbox.sleep(HEARTBEAT_MS // 4)
        _fetch_metadata(broker)
        old_connection.close()
        sandbox.sleep(HEARTBEAT_MS)
        sandbox.require(not _is_fenced(broker), "a broker is fenced that fetches on a new connection")
    # Without any connection, it keeps its whole session as long as its address accepts new ones.
    broker.heartbeat()
    broker.caller.close()
    _expect_fencing(broker, "whose connection has closed", sandbox.now_ms, SESSION_MS)
    # If its address refuses them, it is fenced after the second refusal.
    other.heartbeat()
    _fetch_metadata(other)
    other.listener.is_up = False
    other.listener.disconnect()
    other.caller.close()
    _expect_fencing(other, "whose process has ended", sandbox.now_ms, PROBE_PAUSE_MS)

    # A new controller counts each session from its own election. A fetch does not renew one.
    other.listener.is_up = True
    for each in (broker, other):
        each.heartbeat()
    node.host.kill()
    node.host.start()
    sandbox.run_until(lambda: node.host.accepts(QUORUM_PORT) and node.image.brokers)
    elected_ms = sandbox.now_ms
    sandbox.sleep(SOON_MS)
    _fetch_metadata(broker)
    _expect_fencing(other, "that does not fetch from a new controller", elected_ms, SESSION_MS)
    _expect_fencing(broker, "that sends a new controller no heartbeat", elected_ms, SESSION_MS)


def only_live_brokers_belong(sandbox: Sandbox) -> None:
    """A broker is a member of the cluster from a valid registration until it falls silent."""
    in_turn(sandbox, _registrations_are_checked, _silent_brokers_are_fenced)


def leadership_is_handed_over(sandbox: Sandbox) -> None:
    """A change of a topic is answered when every live broker knows it, or at its timeout. A broker may shut down when
    the others know its successors. When it is back in sync, the next periodic check returns its partitions to it, in
    batches, unless `auto.leader.rebalance.enable` is false."""
    settings = {"leader.imbalance.check.interval.seconds": BALANCE_MS // 1000, "auto.leader.rebalance.enable": "false"}
    node = RealNode(sandbox, {**ONLY_CONTROLLER, **settings}, {"elections_per_balance": ELECTIONS_PER_BATCH})
    leaving, successor, idle = brokers = [
        ScriptedBroker(node, number).join() for number in (FIRST_BROKER, SECOND_BROKER, THIRD_BROKER)
    ]
    admin = Caller(node)
    # A creation that no broker learns of is answered at its timeout, and a refusal at once.
    sent_ms = sandbox.now_ms
    admin.expect(assigned_topic("unnoticed", [(successor.node,)], timeout_ms=CREATE_TIMEOUT_MS))
    expect_delay(sandbox, "the response about a topic that no broker knows", sent_ms, CREATE_TIMEOUT_MS)
    admin.send(assigned_topic("unnoticed", [(successor.node,)], timeout_ms=CREATE_TIMEOUT_MS))
    admin.receive(SOON_MS)
    # A creation is answered as soon as the last live broker knows all of its records.
    admin.send(assigned_topic("orders", [(leaving.node, successor.node)] * 4, timeout_ms=5000))
    sandbox.sleep(SOON_MS)
    for broker in sandbox.rng.sample(brokers, len(brokers)):
        _fetch_metadata(broker, lag=1)
        admin.expect_waiting("a CreateTopics that a live broker does not know")
        _fetch_metadata(broker)
    admin.receive(SOON_MS)

    # A broker that leads nothing may shut down at once.
    _expect_heartbeat(idle, "is_caught_up")
    _expect_heartbeat(idle, "is_caught_up is_fenced should_shut_down", want_shut_down=True)
    # Another one hands over at once, but may go only when its successor knows that. It cannot rejoin an ISR.
    proposed_isr = {leaving.node: NO_EPOCH, successor.node: NO_EPOCH}
    for lag in (2, 1, 0):
        _expect_heartbeat(leaving, "is_caught_up", want_shut_down=True)
        sandbox.expect("the leaders during a controlled shutdown", _leaders(node), [successor.node] * 4)
        successor.caller.expect(
            successor.isr_change("orders", 0, proposed_isr, version=3), ErrorCode.INELIGIBLE_REPLICA
        )
        _fetch_metadata(successor, lag)
    _expect_heartbeat(leaving, "is_caught_up is_fenced should_shut_down", want_shut_down=True)
    _expect_heartbeat(leaving, "is_caught_up is_fenced")
    admin.expect(UnregisterBrokerRequest(broker_id=leaving.node))
    successor.caller.expect(successor.isr_change("orders", 0, proposed_isr, version=3), ErrorCode.INELIGIBLE_REPLICA)

    _check_balancing(node, leaving, successor)


def _check_balancing(node: RealNode, preferred: ScriptedBroker, successor: ScriptedBroker) -> None:
    """The successor leads four partitions. Each returns at the first periodic check that finds its preferred leader
    in sync."""
    sandbox = node.sandbox
    proposed_isr = {preferred.node: NO_EPOCH, successor.node: NO_EPOCH}
    away, back = successor.node, preferred.node
    preferred.join()
    for index in (1, 2, 3):
        successor.caller.expect(successor.isr_change("orders", index, proposed_isr, version=3))
    # Nothing returns in a whole interval while balancing is off, nor before the first check when it is on.
    sandbox.sleep(BALANCE_MS + BATCH_PAUSE_MS)
    node.restart(settings={"auto.leader.rebalance.enable": "true"})
    sandbox.sleep(BALANCE_MS - 2 * BATCH_PAUSE_MS)
    sandbox.expect("the leaders before the first check", _leaders(node), [away] * 4)
    # That check requests the hand-overs of the three partitions that are in sync, in two batches.
    epochs = [state.partition_epoch for state in node.image.topics["orders"].partitions]

    def requested() -> list[int]:
        states = node.image.topics["orders"].partitions
        return [index for index, state in enumerate(states) if state.partition_epoch > epochs[index]]

    for indexes in ([1, 2], [1, 2, 3]):
        sandbox.eventually("the hand-overs that are requested", requested, indexes, BATCH_PAUSE_MS * 5 // 2)
    for index in requested():
        successor.hand_over("orders", index, back)
    sandbox.expect("the leaders after the hand-overs", _leaders(node), [away, back, back, back])
    # A partition that comes into sync just after a check waits for the next one, and a later check elects nothing.
    sandbox.sleep(SOON_MS)
    successor.caller.expect(successor.isr_change("orders", 0, proposed_isr, version=3))
    epochs = [state.partition_epoch for state in node.image.topics["orders"].partitions]
    sandbox.sleep(BALANCE_MS - 4 * BATCH_PAUSE_MS)
    sandbox.expect("the requested hand-overs between two checks", requested(), [])
    sandbox.eventually("the hand-overs that the next check requests", requested, [0], 5 * BATCH_PAUSE_MS)
    successor.hand_over("orders", 0, back)
    sandbox.sleep(BALANCE_MS + BATCH_PAUSE_MS)
    batches = [line["partitions"] for line in node.logged("leaders elected")]
    sandbox.expect("the logged elections", batches, [ELECTIONS_PER_BATCH, 1, 1])


class ModelledFeatures:
    """A real controller, and the feature levels that its cluster must have."""

    def __init__(self, sandbox: Sandbox) -> None:
        self.sandbox = sandbox
        self.node = RealNode(sandbox, ONLY_CONTROLLER, {"brokers_max": BROKERS_MAX})
        self.admin = Caller(self.node)
        self.levels = {name: highest for name, (_, highest) in PREVIOUS_RELEASE.items()} | {"kraft.version": 1}
        self.releases: dict[int, FeatureRanges] = {NODE: FEATURES}
        """The features of each registered node."""
        self.raised = 0
        """How often a level was raised."""

    def _is_invalid(self, update: FeatureUpdateKey) -> bool:
        wanted = update.max_version_level
        current = self.levels.get(update.feature, 0)
        highest = min(release.get(update.feature, (0, 0))[1] for release in self.releases.values())
        may_rise = update.upgrade_type == UPGRADE
        return wanted != current and not (current < wanted <= highest and may_rise)

    def update(self, wanted: dict[str, int], validate_only: bool, upgrade_type: int = UPGRADE) -> None:
        updates = tuple(
            FeatureUpdateKey(feature=name, max_version_level=level, upgrade_type=upgrade_type)
            for name, level in wanted.items()
        )
        is_invalid = any(map(self._is_invalid, updates))
        request = UpdateFeaturesRequest(feature_updates=updates, validate_only=validate_only)
        error = first_error((is_invalid, ErrorCode.INVALID_UPDATE_VERSION))
        version = self.sandbox.rng.randint(1, 2)
        self.admin.expect(request, error, version)
        if not is_invalid and not validate_only:
            self.raised += sum(level > self.levels.get(name, 0) for name, level in wanted.items())
            self.levels |= {name: level for name, level in wanted.items() if level}

    def try_updates(self) -> None:
        """Validate the levels beside the current ones, and then compare the cluster with the model."""
        for name in (*FEATURES, "kraft.version", "unknown.version"):
            for step in (-1, 0, 1):
                self.update({name: self.levels.get(name, 0) + step}, validate_only=step > 0)
        for step in (0, 1):
            self.update(
                {OWN_FEATURE: self.levels[OWN_FEATURE] + step}, validate_only=False, upgrade_type=SAFE_DOWNGRADE
            )
        response = self.admin.call(ApiVersionsRequest(client_software_name="a", client_software_version="1"))
        shown = {feature.name: feature.max_version_level for feature in response.finalized_features}
        self.sandbox.expect(
            "the finalized features", {name: level for name, level in shown.items() if level}, self.levels
        )
        self.sandbox.expect("the logged upgrades", len(self.node.logged("a feature level was raised")), self.raised)


def features_wait_for_every_node(sandbox: Sandbox) -> None:
    """A cluster begins with the levels that its first broker supports. A level rises only if every registered node
    supports it. It never falls, and then keeps older nodes out. An unregistered controller holds back no upgrade."""
    model = ModelledFeatures(sandbox)
    admin = model.admin
    broker = ScriptedBroker(model.node, SECOND_BROKER)
    broker.features = model.releases[broker.node] = dict(PREVIOUS_RELEASE)
    broker.register()
    model.try_updates()
    # A request may not name a feature twice, and the active controller may not be unregistered.
    twice = (FeatureUpdateKey(feature=OWN_FEATURE, max_version_level=PREVIOUS_LEVEL),) * 2
    admin.expect(UpdateFeaturesRequest(feature_updates=twice), ErrorCode.INVALID_REQUEST)
    admin.expect(UnregisterControllerRequest(controller_id=NODE), ErrorCode.INVALID_REQUEST)
    upgrade = {name: highest for name, (_, highest) in FEATURES.items()}
    broker.features = model.releases[broker.node] = dict(FEATURES)
    broker.register()
    # The broker supports the new levels, but a controller of the previous release holds them back.
    model.releases[OLD_CONTROLLER] = PREVIOUS_RELEASE
    admin.expect(controller_registration(OLD_CONTROLLER, PREVIOUS_RELEASE))
    admin.expect(controller_registration(EXCESS_CONTROLLER), ErrorCode.INVALID_REGISTRATION)
    model.update(upgrade, validate_only=False)
    # Without that controller the levels rise, and then keep it out.
    admin.expect(UnregisterControllerRequest(controller_id=OLD_CONTROLLER))
    del model.releases[OLD_CONTROLLER]
    model.try_updates()
    model.update(upgrade, validate_only=False)
    sandbox.expect("the level after the upgrade", model.levels[OWN_FEATURE], NEWEST_LEVEL)
    admin.expect(controller_registration(OLD_CONTROLLER, PREVIOUS_RELEASE), ErrorCode.UNSUPPORTED_VERSION)
    # The levels outlast a crash, and so does the removal of the controller.
    model.node.crash()
    admin.expect(UnregisterControllerRequest(controller_id=OLD_CONTROLLER), ErrorCode.CONTROLLER_ID_NOT_REGISTERED)
    model.try_updates()
