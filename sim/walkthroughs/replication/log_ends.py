"""This walkthrough lets scripted brokers report the ends of their logs to a real controller, after all have crashed."""

from typing import Final, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.wire.brokers import BrokerHeartbeatRequest, ReportedLogEnd
from odradek.sim.walkthroughs.replication.peers import ONLY_CONTROLLER, RealNode
from odradek.sim.walkthroughs.replication.scripted_brokers import CAUGHT_UP, ScriptedBroker, assigned_topic
from odradek.sim.walkthroughs.sandbox import Sandbox

TOPIC: Final = "orders"
LAST_LEADER: Final = 2
RESTARTED: Final = 5
"""This broker has the longest logs in the reports of one process. Its next process reports nothing."""
REPLICAS: Final = (LAST_LEADER, 3, 4, RESTARTED)


class Case(NamedTuple):
    """The reports about one partition, and the replica that must be elected."""

    ends: dict[int, tuple[int, int]]
    """The last leader epoch and the end offset of each log that is reported."""
    elected: int
    is_outdated: bool = False
    """Whether the reports are from before the partition's current leader epoch."""


CASES: Final = (
    Case({2: (0, 10), 3: (0, 11), 4: (0, 9)}, 3),
    Case({2: (0, 10), 3: (0, 11), 4: (0, 12)}, 4),
    Case({2: (0, 10), 3: (0, 10), 4: (1, 10)}, 2),
    Case({2: (1, 10), 3: (0, 20), 4: (0, 30)}, 2),
    Case({2: (0, 10), 3: (0, 20), 4: (1, 11)}, 4),
    Case({2: (-1, 0), 4: (0, 1)}, 4),
    Case({2: (0, 10)}, 2),
    Case({3: (0, 20), 4: (0, 30)}, 2),
    Case({2: (0, 10), 3: (0, 20)}, 2, is_outdated=True),
    Case({2: (0, 10), RESTARTED: (0, 99)}, 2),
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


def only_current_log_ends_count(sandbox: Sandbox) -> None:
    """A partition without a complete replica waits for its last leader. Another replica is elected in its place only if
    current reports of both show that its log extends the last leader's."""
    controller = RealNode(sandbox, {**ONLY_CONTROLLER, "durability": "interval"})
    brokers = {node: ScriptedBroker(controller, node).join() for node in REPLICAS}
    cases = sandbox.rng.sample(CASES, len(CASES))
    brokers[LAST_LEADER].caller.expect(assigned_topic(TOPIC, [REPLICAS] * len(cases)))

    def leaders() -> list[int]:
        return [partition.leader for partition in controller.image.topics[TOPIC].partitions]

    for node in reversed(REPLICAS):
        brokers[node].register(previous_broker_epoch=-1)
    for node in REPLICAS[1:]:
        broker = brokers[node]
        _report(broker, cases)
        broker.heartbeat(ErrorCode.STALE_BROKER_EPOCH, broker_epoch=broker.epoch - 1)
    brokers[RESTARTED].join()
    sandbox.expect("the leaders while the last one is away", leaders(), [-1] * len(cases))
    _report(brokers[LAST_LEADER], cases)
    sandbox.expect("the elected replicas", leaders(), [case.elected for case in cases])
