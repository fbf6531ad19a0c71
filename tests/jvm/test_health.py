"""`odradek cluster health` against Apache Kafka."""

from contextlib import ExitStack

from odradek.io.client import Client
from odradek.io.tools.health.examination import examine
from odradek.io.tools.health.findings import DISK_NEARLY_FULL, NO_QUORUM, NODE_DOWN, QUORUM_AT_RISK
from odradek.io.tools.health.judgement import judge
from tests.support.apache_kafka import ApacheKafka
from tests.support.waiting import wait_until


def test_kafka_is_judged_by_what_it_tells_and_the_rest_is_named(kafka):
    evidence = examine(Client(kafka.bootstrap_servers), 60)
    health = judge(evidence)

    assert {finding.kind for finding in health.findings} <= {DISK_NEARLY_FULL}
    assert [gap for gap in health.gaps if gap.essential] == []
    assert "quarantined logs" in health.gaps[0].what
    (node,) = health.nodes
    assert (node.release, node.disks[0].total > 0, evidence.quorum.leader) == ("not Odradek", True, node.id)


def test_a_kafka_broker_without_its_controller():
    with ExitStack() as stack, ExitStack() as of_controller:
        controller = of_controller.enter_context(ApacheKafka())
        voters = controller.config["controller.quorum.voters"]
        broker = ApacheKafka({"node.id": "2", "process.roles": "broker", "controller.quorum.voters": voters})
        broker.config["listeners"] = f"PLAINTEXT://{broker.bootstrap_servers}"
        client = Client(stack.enter_context(broker).bootstrap_servers)
        wait_until(lambda: found(client, 20) == [QUORUM_AT_RISK], "one voter for two brokers")

        of_controller.close()

        wait_until(lambda: found(client, 4) == [NO_QUORUM, NODE_DOWN], "no quorum")


def found(client, seconds):
    return [
        finding.kind for finding in judge(examine(client, seconds)).findings if finding.kind is not DISK_NEARLY_FULL
    ]
