"""These walkthroughs let scripted brokers report the ends of their logs to a real controller, after a crash."""

from typing import Final, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.wire.brokers import BrokerHeartbeatRequest, ReportedLogEnd
from odradek.core.wire.placement import ElectLeadersRequest
from odradek.sim.walkthroughs.kafka_numbers import NO_LEADER, UNCLEAN_ELECTION, UNCLEAN_SHUTDOWN
from odradek.sim.walkthroughs.replication.peers import ONLY_CONTROLLER, RealNode
from odradek.sim.walkthroughs.replication.scripted_brokers import CAUGHT_UP, COMMIT_MS, ScriptedBroker, assigned_topic
from odradek.sim.walkthroughs.sandbox import Sandbox

TOPIC: Final = "orders"
LAST_LEADER: Final = 2
FOLLOWER: Final = 3
OTHER_FOLLOWER: Final = 4
RESTARTED: Final = 5
"""This broker has the longest logs in the reports of one process. Its next process reports nothing."""
REPLICAS: Final = (LAST_LEADER, FOLLOWER, OTHER_FOLLOWER, RESTARTED)
SESSION_MS: Final = 4000
HEARTBEAT_MS: Final = SESSION_MS // 4
TIMEOUTS: Final = {"broker.session.timeout.ms": SESSION_MS, "broker.heartbeat.interval.ms": HEARTBEAT_MS}
LONGEST_ON_FOLLOWER: Final = {LAST_LEADER: (0, 10), FOLLOWER: (0, 20), OTHER_FOLLOWER: (0, 5)}


class Case(NamedTuple):
    """The reports about one partition, and the replica that must be elected."""

    ends: dict[int, tuple[int, int]]
    """The last leader epoch and the end offset of each log that is reported."""
    elected: int
    is_outdated: bool = False
    """Whether the reports are from before the partition's current leader epoch."""


CASES: Final = (
    # The longest log that extends the last leader's wins.
    Case({LAST_LEADER: (0, 10), FOLLOWER: (0, 11), OTHER_FOLLOWER: (0, 9)}, FOLLOWER),
    Case({LAST_LEADER: (0, 10), FOLLOWER: (0, 11), OTHER_FOLLOWER: (0, 12)}, OTHER_FOLLOWER),
    # A log that is no longer, or that ends in an earlier epoch, does not extend it.
    Case({LAST_LEADER: (0, 10), FOLLOWER: (0, 10), OTHER_FOLLOWER: (1, 10)}, LAST_LEADER),
    Case({LAST_LEADER: (1, 10), FOLLOWER: (0, 20), OTHER_FOLLOWER: (0, 30)}, LAST_LEADER),
    # A longer log of a later epoch does, and every log extends an empty one.
    Case({LAST_LEADER: (0, 10), FOLLOWER: (0, 20), OTHER_FOLLOWER: (1, 11)}, OTHER_FOLLOWER),
    Case({LAST_LEADER: (-1, 0), OTHER_FOLLOWER: (0, 1)}, OTHER_FOLLOWER),
    # Without current reports of both replicas, the last leader stays. Without its own, nobody is elected.
    Case({LAST_LEADER: (0, 10)}, LAST_LEADER),
    Case({FOLLOWER: (0, 20), OTHER_FOLLOWER: (0, 30)}, NO_LEADER),
    Case({LAST_LEADER: (0, 10), FOLLOWER: (0, 20)}, NO_LEADER, is_outdated=True),
    Case({LAST_LEADER: (0, 10), RESTARTED: (0, 99)}, LAST_LEADER),
)


def _report(broker: ScriptedBroker, cases: list[Case]) -> None:
    """Send a heartbeat with the ends of the broker's logs, which also unfences it."""
    topic = broker.controller.image.topics[TOPIC]
    ends = tuple(
        ReportedLogEnd(
            topic_id=topic.topic_id,
            partition_index=index,
            current_leader_epoch=topic.partitions[index].leader_epoch - case.is_outdated,
            last_epoch=case.ends[broker.node][0],
            end_offset=case.ends[broker.node][1],
        )
        for index, case in enumerate(cases)
        if broker.node in case.ends
    )
    broker.caller.expect(
        BrokerHeartbeatRequest(
            broker_id=broker.node, broker_epoch=broker.epoch, current_metadata_offset=CAUGHT_UP, log_ends=ends
        )
    )
    broker.controller.sandbox.sleep(COMMIT_MS)


def only_current_log_ends_count(sandbox: Sandbox) -> None:
    """A partition without a complete replica waits for its last leader. Another replica is elected in its place only if
    current reports of both show that its log extends the last leader's."""
    controller = RealNode(sandbox, {**ONLY_CONTROLLER, **TIMEOUTS, "durability": "interval"})
    brokers = {node: ScriptedBroker(controller, node).join() for node in REPLICAS}
    cases = sandbox.rng.sample(CASES, len(CASES))
    brokers[LAST_LEADER].caller.expect(assigned_topic(TOPIC, [REPLICAS] * len(cases)))

    def leaders() -> list[int]:
        return [partition.leader for partition in controller.image.topics[TOPIC].partitions]

    # All brokers return after a power cut. The followers report first, and a stale heartbeat changes nothing.
    for node in reversed(REPLICAS):
        brokers[node].register(previous_broker_epoch=UNCLEAN_SHUTDOWN)
    for node in REPLICAS[1:]:
        broker = brokers[node]
        _report(broker, cases)
        broker.heartbeat(ErrorCode.STALE_BROKER_EPOCH, broker_epoch=broker.epoch - 1)
    brokers[RESTARTED].join()
    sandbox.expect("the leaders while the last one is away", leaders(), [NO_LEADER] * len(cases))
    _report(brokers[LAST_LEADER], cases)
    sandbox.sleep(SESSION_MS // 3)  # The wait for the replicas that have not reported.
    _report(brokers[LAST_LEADER], cases)
    sandbox.expect("the elected replicas", leaders(), [case.elected for case in cases])


def election_waits_for_starting_brokers(sandbox: Sandbox) -> None:
    """If no replica is complete, the election waits for a broker that has registered and is not ready yet, because it
    may have the longest log. It does not wait longer than a third of `broker.session.timeout.ms`, even if that broker
    keeps registering, and not at all if an operator requests an unclean election."""
    controller = RealNode(sandbox, {**ONLY_CONTROLLER, **TIMEOUTS, "durability": "interval"})
    last_leader, slow, third = brokers = [ScriptedBroker(controller, node).join() for node in LONGEST_ON_FOLLOWER]
    cases = [Case(LONGEST_ON_FOLLOWER, slow.node)]
    last_leader.caller.expect(assigned_topic(TOPIC, [tuple(LONGEST_ON_FOLLOWER)]))

    def leader() -> int:
        return controller.image.topics[TOPIC].partitions[0].leader

    for broker in reversed(brokers):
        broker.register(previous_broker_epoch=UNCLEAN_SHUTDOWN)
    for broker in sandbox.rng.sample([last_leader, third], 2):
        _report(broker, cases)
    sandbox.expect("the leader while a broker is starting", leader(), NO_LEADER)
    ending = sandbox.rng.choice(("ready", "too slow", "operator"))
    if ending == "ready":
        _report(slow, cases)
    elif ending == "operator":
        third.caller.expect(ElectLeadersRequest(election_type=UNCLEAN_ELECTION, topic_partitions=None))
    else:
        # A third of a session lies between one and two of these rounds.
        for _ in range(2):
            sandbox.expect("the leader before the deadline", leader(), NO_LEADER)
            slow.register(previous_broker_epoch=UNCLEAN_SHUTDOWN)
            sandbox.sleep(HEARTBEAT_MS + 50)
            _report(last_leader, cases)
            _report(third, cases)
    sandbox.expect(f"the leader in the case {ending!r}", leader(), slow.node if ending == "ready" else last_leader.node)
