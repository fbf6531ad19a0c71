"""This walkthrough uses groups in a cluster that is too small for their topic
(`docs/operating/troubleshooting-brokers.md`)."""

from typing import Final

from odradek.core.requests.metadata import TRANSACTION_KEY
from odradek.core.wire.membership import FindCoordinatorRequest
from odradek.core.wire.registry import NAMES
from odradek.sim.clients.scripted.requests import topic_creation, topic_growth
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.connections import errors_in
from odradek.sim.walkthroughs.peer import Peer
from odradek.sim.walkthroughs.sandbox import MARGIN_MS, Sandbox

RETRIES_MS: Final = 3000
"""The time for which clients get a retriable error, because further brokers may be about to start."""
REQUEST: Final = FindCoordinatorRequest(coordinator_keys=("readers",))


def groups_begin_with_enough_brokers(sandbox: Sandbox) -> None:
    """While a cluster has fewer brokers than the offsets topic needs, consumers get an error that names the setting.
    When a further broker joins, groups work without a restart, and the node logs that once. A broker that
    is only stopped still counts, so the first transaction and other new topics need not wait for it."""
    cluster = SandboxCluster(sandbox, nodes=3)
    cluster.stop("w3")
    cluster.settle()
    SandboxClient(cluster).change(NAMES["UnregisterBroker"].request(broker_id=3))
    consumer = Peer(cluster)
    for pause_ms, error in (
        (0, "COORDINATOR_NOT_AVAILABLE"),
        (RETRIES_MS - MARGIN_MS, "COORDINATOR_NOT_AVAILABLE"),
        (MARGIN_MS, "INVALID_REQUEST"),
    ):
        sandbox.sleep(pause_ms)
        message = consumer.expect(REQUEST, error).coordinators[0].error_message
        sandbox.require("offsets.topic.replication.factor" in message, f"{message!r} does not name the setting")
    cluster.start()
    sandbox.eventually("the error of FindCoordinator", lambda: errors_in(consumer.request(REQUEST)), "")
    consumer.expect(REQUEST)
    reports = sum(count for text, count in sandbox.notes.items() if text.endswith("can be used now"))
    sandbox.expect("the reports that groups can be used", reports, 1)

    SandboxClient(cluster).create_topic("led-by-all", partitions=3)  # Only a leader needs a controlled shutdown.
    cluster.stop("w3")
    cluster.settle()
    consumer.expect(topic_creation("orders", 1, {}, replicas=3))
    consumer.expect(topic_growth("orders", 2))
    consumer.expect(FindCoordinatorRequest(key_type=TRANSACTION_KEY, coordinator_keys=("billing",)))
    cluster.start()
