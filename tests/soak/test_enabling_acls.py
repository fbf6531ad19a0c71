"""Turning on ACLs as in docs/operating/acls.md, on three nodes, refuses no request of a producer and a consumer."""

import threading
from contextlib import ExitStack

import pytest
from confluent_kafka import Consumer, Producer

from tests.docs.examples import Page
from tests.support.waiting import wait_until

NODES = (1, 2, 3)
SETTINGS = """\
node.id={node}
log.dirs=data-{node}
listeners=CLIENTS://127.0.0.1:909{node},QUORUM://127.0.0.1:910{node}
listener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,QUORUM:SASL_PLAINTEXT
inter.broker.listener.name=CLIENTS
controller.listener.names=QUORUM
controller.quorum.voters=1@127.0.0.1:9101,2@127.0.0.1:9102,3@127.0.0.1:9103
controller.quorum.election.timeout.ms=300
offsets.topic.num.partitions=1
offsets.topic.replication.factor=3
min.insync.replicas=2
group.initial.rebalance.delay.ms=0
sasl.enabled.mechanisms=PLAIN
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.mechanism.controller.protocol=PLAIN
sasl.jaas.config=PlainLoginModule required username=node password=secret \\
    user_node=secret user_admin=secret user_shop=secret user_billing=secret;
"""
SEND_PAUSE_S = 0.05


class NodesWithLogins:
    """Three nodes in the shell of a page, whose commands then log in as `admin`. All passwords are `secret`."""

    def __init__(self, page):
        self._page = page
        self.bootstrap_servers = page.session.local(",".join(f"127.0.0.1:909{node}" for node in NODES))
        page.shell(f"""
            export ODRADEK_BROKERS={self.bootstrap_servers} ODRADEK_SECURITY_PROTOCOL=SASL_PLAINTEXT
            export ODRADEK_SASL_MECHANISM=PLAIN ODRADEK_SASL_USERNAME=admin ODRADEK_SASL_PASSWORD=secret
        """)
        for node in NODES:
            self._configure(node, "")
            page.shell(f"odradek format --config {node}.properties --cluster-id MkU3OEVBNTcwNTJENDM2Qg")
        for node in NODES:
            self._launch(node)
        self._wait_until_in_sync(NODES)

    def restart_with(self, further_settings):
        """Restart the nodes one by one, with these lines after their first settings."""
        for node in NODES:
            self._configure(node, further_settings)
            self._page.shell(f"kill $pid_{node}; wait $pid_{node}")
            self._launch(node)
            self._wait_until_in_sync([node])

    def _configure(self, node, further_settings):
        session = self._page.session
        text = session.checked(SETTINGS.format(node=node) + further_settings)
        (session.directory / f"{node}.properties").write_text(text)

    def _launch(self, node):
        serve = f'odradek serve --config {node}.properties >{node}.out 2>>"$SERVERS_LOG"'
        self._page.shell(f": >{node}.out; {serve} & pid_{node}=$!")

    def _wait_until_in_sync(self, started):
        outputs = [self._page.session.directory / f"{node}.out" for node in started]
        wait_until(lambda: all("ready" in output.read_text() for output in outputs), "all nodes to be ready")
        self._page.shell("odradek cluster health --wait")


class SteadyApplications:
    """The user `shop` writes to `orders` all the time, and the user `billing` reads it in the group `billing`."""

    def __init__(self, bootstrap_servers):
        shared = {
            "bootstrap.servers": bootstrap_servers,
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "PLAIN",
            "sasl.password": "secret",
            "reconnect.backoff.max.ms": 200,
            "log_level": 0,
        }
        self._producer = Producer(shared | {"sasl.username": "shop", "enable.idempotence": True})
        member = {"sasl.username": "billing", "group.id": "billing", "auto.offset.reset": "earliest"}
        self._consumer = Consumer(shared | member | {"heartbeat.interval.ms": 200})
        self._sent = 0
        self._received = set()
        self._errors = []
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._stopping.set()
        self._thread.join(30)

    def check(self):
        """Check that every record so far and the next one arrive, and that neither application was refused."""
        wanted = set(range(self._sent + 2))
        wait_until(lambda: self._errors or wanted <= self._received, "the records")
        assert self._errors == []

    def _run(self):
        self._consumer.subscribe(["orders"])
        while not self._stopping.wait(SEND_PAUSE_S):
            self._producer.produce("orders", b"%d" % self._sent, on_delivery=self._delivered)
            self._sent += 1
            self._producer.poll(0)
            for message in self._consumer.consume(100, 0):
                if message.error() is None:
                    self._received.add(int(message.value()))
                elif "AUTHORIZATION" in message.error().name():  # Other errors report a node that restarts.
                    self._errors.append(str(message.error()))
        self._producer.purge()
        self._consumer.close()

    def _delivered(self, error, _):
        if error is not None:
            self._errors.append(str(error))


@pytest.fixture
def page():
    with ExitStack() as stack:
        page = Page("docs/operating/acls.md", stack)
        page.left = [block for block in page.left if block.heading == "Turning on ACLs without downtime"]
        yield page


def test_acls_are_turned_on_while_the_applications_keep_working(page):
    nodes = NodesWithLogins(page)
    page.shell("odradek topic create orders -p 3 -r 3")
    page.step()
    authorizer = (page.session.directory / "authorizer.properties").read_text()

    with SteadyApplications(nodes.bootstrap_servers) as applications:
        nodes.restart_with(authorizer)
        for _ in ("health", "the temporary ACLs", "the rights"):
            page.step()
            applications.check()
        nodes.restart_with(authorizer.replace("allow.everyone.if.no.acl.found=true", ""))
        applications.check()
        as_shop = "ODRADEK_SASL_USERNAME=shop odradek consume orders -n 1"
        page.shell(as_shop)
        page.run()
        page.wait_for("AUTHORIZATION_FAILED", as_shop)
        applications.check()
