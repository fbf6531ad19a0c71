"""What the nodes of a cluster must do so that every partition has a leader and all its replicas. `table.py` has the
rule and the deadline of each."""

from collections.abc import Iterator
from functools import partial
from typing import Final

from odradek.core.controller.state.image import TOPIC_RESOURCE, Image
from odradek.core.kernel.lifecycle import Stage
from odradek.core.replica.follower import Follower
from odradek.core.replica.hand_over import Cause, HandOverPhase
from odradek.core.replica.hand_overs import IMPAIRED_MS
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, Instant, NodeId
from odradek.sim.checkers.obligations.bucket_waits import after_reading_back
from odradek.sim.checkers.obligations.deadlines import Pending
from odradek.sim.checkers.obligations.subject import PassedOver, Subject
from odradek.sim.world.host import Host

LASTING_CONNECTION_MS: Final = 35_000
"""A connection of this age has outlasted the timeout of a fetch."""

# Nodes ---------------------------------------------------------------------------------------------------------------


def why_not_serving(host: Host) -> str:
    """Return why a running node does not do its part; empty if it does."""
    assert host.node is not None
    broker = host.node.broker
    if host.node.stage is not Stage.SERVING:
        return f"is in the stage {host.node.stage.value}"
    if not broker.metadata.has_quorum_leader:
        return "knows no active controller"
    registration = broker.metadata.image.brokers.get(NodeId(broker.config.node_id))
    is_live = registration is not None and not registration.fenced and not broker.watchdog.is_superseded
    return "is no live broker" if host.plan.is_broker and not (host.ready and is_live) else ""


def idle_nodes(subject: Subject) -> Iterator[Pending]:
    """A node that has started finds the active controller, registers, and serves."""
    if why := why_not_serving(subject.host):
        yield Pending(None, why)


def unfenced_brokers(subject: Subject) -> Iterator[Pending]:
    """The active controller fences a broker that has no process, at the end of its session."""
    broker = subject.node.broker
    controller = broker.metadata.controller
    if controller is None:
        return
    for node_id in controller.image.live_brokers():
        host = subject.hosts.get(node_id)
        if host is not None and host.node is None:
            due_ms = broker.config.broker_session_timeout_ms
            # A heartbeat that the network has delayed renews the session.
            excused_until = partial(host.world.disturbances.link_disturbed_until, host.name, subject.host.name)
            yield Pending(
                (controller, node_id, host.lives), f"has not fenced the dead {host.name}", due_ms, excused_until
            )


# Partitions ----------------------------------------------------------------------------------------------------------


def leaderless_partitions(subject: Subject) -> Iterator[Pending]:
    """Every partition whose replicas all run has a leader, and every node learns of it."""
    for topic, index, state in subject.node.broker.metadata.image.partitions():
        if state.leader < 0 and all(runs(subject, node_id) for node_id in state.replicas):
            yield Pending((topic.topic_id, index), f"knows no leader of {topic.name}-{index}")


def elected_followers(subject: Subject) -> Iterator[Pending]:
    """A replica that its node's metadata names as the leader leads. A tiered one may have to read its bucket first."""
    broker = subject.node.broker
    for replica in broker.replicas.by_log.values():
        state = broker.metadata.image.partition(replica.partition)
        if type(replica) is Follower and state is not None and state.leader == broker.config.node_id:
            log = replica.log
            pending = Pending((log, state.leader_epoch), f"is elected, and does not lead {log.name}")
            yield after_reading_back(pending, subject, log, log.end)


def runs(subject: Subject, node_id: int) -> bool:
    """Return whether the node with this id has a process."""
    return node_id in subject.hosts and subject.hosts[node_id].node is not None


def is_throttled(image: Image, topic: str) -> bool:
    """Return whether an operator has throttled the replication of a topic."""
    return any(name.endswith(".throttled.replicas") for name in image.settings(TOPIC_RESOURCE, topic))


def followers_with_leaders(subject: Subject) -> Iterator[tuple[Follower, Leader]]:
    """Yield each follower of the node with its running leader, unless an operator has throttled its topic."""
    broker = subject.node.broker
    image = broker.metadata.image
    for follower in broker.replicas.by_log.values():
        state = image.partition(follower.partition)
        host = None if state is None else subject.hosts.get(state.leader)
        if type(follower) is not Follower or host is None or host.node is None or not host.ready:
            continue
        leader = host.node.broker.replicas.by_log.get(follower.log.name)
        if type(leader) is Leader and not is_throttled(image, follower.name):
            yield follower, leader


def missing_records(subject: Subject) -> Iterator[Pending]:
    """A follower that lacks records of its leader copies some. A third node matters only while one of the two lacks
    metadata. Long responses count while their bytes arrive, until each partition could have had two turns in them."""
    pairs = list(followers_with_leaders(subject))
    earlier = dict(subject.passed_over)
    subject.passed_over.clear()
    for follower, leader in pairs:
        log = follower.log
        if log.end >= leader.log.written:
            continue
        ends = [other.log.end for other, its_leader in pairs if its_leader.context is leader.context]
        last = earlier.get(log.name)
        looks = last.looks + (last.all_ends != sum(ends)) if last is not None and last.end == log.end else 0
        subject.passed_over[log.name] = PassedOver(log.end, sum(ends), looks)

        source = subject.hosts[leader.context.id]
        are_informed = follower.epoch == leader.epoch and not (why_not_serving(subject.host) or why_not_serving(source))
        needed = [source] if are_informed else list(subject.hosts.values())
        excused_until = partial(_copying_excused_until, subject, source, needed, looks <= 2 * len(ends))
        what = f"has not copied offset {log.end} of {log.name}"
        yield Pending((log, log.generation, log.end, source, are_informed), what, excused_until=excused_until)


def _copying_excused_until(subject: Subject, leader: Host, needed: list[Host], awaits_its_turn: bool) -> Instant:
    return max(subject.steady_since(needed), _last_slice_at(subject.host, leader) if awaits_its_turn else 0)


def _last_slice_at(follower: Host, leader: Host) -> Instant:
    """Return when the links last carried a part of a long response to a follower. Only lasting connections to a
    broker's port count: a follower that gives up each response and requests it again makes no progress."""
    opened_before = follower.world.now - LASTING_CONNECTION_MS * MS
    lasting = [
        conn for conn in follower.net.conns.values() if conn.opened_at <= opened_before and leader.ports.get(conn.port)
    ]
    responses = [conn.pipes[False] for conn in lasting if (conn.client, conn.server) == (follower.name, leader.name)]
    return max([pipe.sliced_at for pipe in responses], default=0)


def absent_from_isr(subject: Subject) -> Iterator[Pending]:
    """A follower that has every committed record returns to the ISR. The leader learns that from its next fetch, so
    the time does not count while the one long response for which the follower waits is still arriving."""
    for follower, leader in followers_with_leaders(subject):
        if subject.host.plan.node_id not in leader.isr and follower.log.end >= leader.high_watermark:
            waiting = subject.passed_over.get(follower.log.name)
            is_first_response = waiting is not None and waiting.looks == 0
            arriving_until = partial(_last_slice_at, subject.host, subject.hosts[leader.context.id])
            what = f"has caught up, and is not in the ISR of {follower.log.name}"
            yield Pending(follower.log, what, excused_until=arriving_until if is_first_response else None)


def _leaders(subject: Subject) -> Iterator[Leader]:
    for replica in subject.node.broker.replicas.by_log.values():
        if type(replica) is Leader and replica.followers is not None and replica.failure is None:
            yield replica


def lagging_members(subject: Subject) -> Iterator[Pending]:
    """A leader requests an ISR without a follower that lags, within half of `replica.lag.time.max.ms`."""
    lag_ms = subject.node.broker.config.replica_lag_time_max_ms
    lags_since = subject.host.mono - lag_ms * MS
    for leader in _leaders(subject):
        followers = leader.followers
        if followers is None or followers.proposed_isr:
            continue
        requested_at = subject.isr_requested_at.get((leader.name, leader.partition.partition))
        for progress in followers.by_node.values():
            if progress.node in leader.isr and progress.end < followers.end and progress.caught_up_at < lags_since:
                what = f"keeps the lagging node {progress.node} in the ISR of {leader.log.name}"
                yield Pending((progress, progress.caught_up_at, requested_at), what, lag_ms // 2)


def isr_requests(subject: Subject) -> Iterator[Pending]:
    """A request for another ISR is decided. An impaired leader makes one, unless its hand-over succeeds in time."""
    for leader in _leaders(subject):
        hand_over = leader.context.hand_overs.by_leader.get(leader)
        requested_at = subject.isr_requested_at.get((leader.name, leader.partition.partition))
        if leader.followers is not None and leader.followers.proposed_isr:
            what = f"waits for the ISR {leader.followers.proposed_isr} of {leader.log.name}"
            yield Pending((leader, leader.partition_epoch, requested_at), what)
        elif hand_over is not None and Cause.IMPAIRMENT in hand_over.goals:
            yield Pending((hand_over, requested_at), f"has not handed over {leader.log.name}", IMPAIRED_MS)


def impaired_hand_overs(subject: Subject) -> Iterator[Pending]:
    """An impaired leader ends its hand-over in time, by force if necessary, also while its fault lasts."""
    for hand_over in subject.node.broker.replicas.context.hand_overs.by_leader.values():
        if hand_over.cause is Cause.IMPAIRMENT and hand_over.phase is not HandOverPhase.RELEASED:
            what = f"is impaired, and still hands over {hand_over.leader.log.name}"
            yield Pending((hand_over, hand_over.goals[Cause.IMPAIRMENT].due), what, IMPAIRED_MS)
