"""The tests of `docs/using/troubleshooting.md`: each provokes one entry's error, and applies its remedy.

A test module imports all of this one, and adds the fixture `library`. That is a client library with this interface:

* `name` is the word before its quotations on the page, and `printed` is all that it has logged and raised.
* `open(kind, settings)` makes a "producer", a "consumer" or an "admin" client. The settings have Java's names.
* The methods of such a client (`Application.java` lists them) wait briefly, and return whether they have succeeded.
* `close_all()` closes the clients.
"""

import time
from functools import partial

import pytest

from odradek.core.config.access import STANDARD_AUTHORIZER
from odradek.io.testing import SERVE, Broker, Cluster, held_port
from tests.docs.troubleshooting.reader import BLOCKS, Reader
from tests.support.pki import Authority
from tests.support.proxied import broker_behind

QUICK_GROUPS = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "group.initial.rebalance.delay.ms": "0",
    "group.min.session.timeout.ms": "100",
}
ASSIGNORS = "partition.assignment.strategy"
RANGE = "org.apache.kafka.clients.consumer.RangeAssignor"
ROUND_ROBIN = "org.apache.kafka.clients.consumer.RoundRobinAssignor"
UNRESOLVABLE = "k" * 64
"""A label of a host name has at most 63 characters, so the resolver fails without sending a query."""
WHY_IT_CLOSED = r"(?<=closed: ).*(?= \(security\.protocol)"
"""These words come from the operating system or from OpenSSL, and depend on timing."""

HEADINGS = []
"""The headings of the entries that have a test."""


def entry(heading):
    """Declare which entry a test follows."""
    HEADINGS.append(heading)
    return pytest.mark.parametrize("reader", [heading], indirect=True, ids=[""])


def login(user, password="secret"):
    module = "org.apache.kafka.common.security.scram.ScramLoginModule"
    return {"sasl.jaas.config": f'{module} required username="{user}" password="{password}";'}


def trusting(authority):
    return {"ssl.truststore.type": "PEM", "ssl.truststore.location": authority.file}


def secured_as(user, authority):
    return {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-512"} | trusting(authority) | login(user)


def member_of(group):
    return {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": "false"}


def sending(reader, settings, topic="orders", size=5):
    """Open a producer, and return a function with which it sends one record."""
    return partial(reader.client.open("producer", settings).send, topic, size)


def subscribed(reader, settings, topic):
    consumer = reader.client.open("consumer", settings)
    consumer.subscribe(topic)
    return consumer


@pytest.fixture
def reader(request, library, odradek, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    reader = Reader(request.param, library, odradek, monkeypatch)
    yield reader
    library.close_all()
    assert reader.blocks_left == []


@pytest.fixture(scope="module")
def plain():
    with Broker(config=QUICK_GROUPS | {"auto.create.topics.enable": "false"}) as broker:
        yield broker


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("certificates"))


@pytest.fixture(scope="module")
def secured(authority):
    """A node with TLS, SCRAM and ACLs. The user `admin` may do everything, and the user `shop` nothing."""
    config = {
        "listeners": "SASL_SSL://127.0.0.1:0",
        "ssl.keystore.location": authority.issue("node"),
        "authorizer.class.name": STANDARD_AUTHORIZER,
        "super.users": "User:admin",
    }
    users = [f"--add-scram=SCRAM-SHA-512=[name={user},password=secret]" for user in ("admin", "shop")]
    with Broker(config=QUICK_GROUPS | config, command=(*SERVE, *users)) as broker:
        yield broker


@pytest.fixture(scope="module")
def cluster():
    with Cluster() as running:
        yield running


# Connecting ----------------------------------------------------------------------------------------------------------


@entry("Broker may not be available, or Connection refused")
def test_nothing_listens_at_the_bootstrap_address(reader):
    broker = Broker()
    with held_port() as port:
        broker.port = port.getsockname()[1]
        send = sending(reader, reader.uses(broker))
        reader.sees(send)
        reader.confirms()

        with broker:
            reader.succeeds(send)


@entry("UnknownHostException, or Failed to resolve")
def test_the_advertised_address_cannot_be_reached(reader):
    with held_port() as port, broker_behind(f"{UNRESOLVABLE}:{port.getsockname()[1]}") as broker:
        settings = reader.uses(broker)
        reader.sees(sending(reader, settings))
        reader.confirms(varying=[f"kafka|{UNRESOLVABLE}"])
        assert "check its advertised listener" in reader.odradek("broker", "list", "--timeout", 1).err

        broker.config["advertised.listeners"] = f"PLAINTEXT://{broker.bootstrap_servers}"
        broker.restart()
        reader.succeeds(sending(reader, settings))


@entry("Bootstrap broker disconnected")
def test_a_client_lacks_tls_or_a_login(reader, secured, authority):
    address = reader.uses(secured)
    reader.sees(sending(reader, address))
    reader.client.close_all()
    reader.sees(sending(reader, address | {"security.protocol": "SSL"} | trusting(authority)))
    reader.confirms(varying=[WHY_IT_CLOSED])

    reader.succeeds(sending(reader, address | secured_as("admin", authority)))


@entry("SSL handshake failed, or terminated during authentication")
def test_a_client_uses_tls_on_a_listener_without_it(reader, plain, authority):
    address = reader.uses(plain)
    reader.odradek.ok("topic", "create", "orders", "--if-not-exists")
    with_tls = {"security.protocol": "SSL"} | trusting(authority)
    reader.sees(sending(reader, address | with_tls))
    reader.confirms(with_tls, varying=[WHY_IT_CLOSED])

    reader.succeeds(sending(reader, address | {"security.protocol": "PLAINTEXT"}))


@entry("PKIX path building failed, or certificate verify failed")
def test_a_client_does_not_trust_the_issuer(reader, secured, authority, tmp_path):
    address = reader.uses(secured)
    settings = secured_as("admin", Authority(tmp_path, "another"))
    reader.sees(sending(reader, address | settings))
    reader.confirms(settings)

    reader.succeeds(sending(reader, address | settings | trusting(authority)))


@entry("No subject alternative names matching")
def test_the_certificate_lacks_the_address(reader, tmp_path):
    issuer = Authority(tmp_path)
    config = {
        "listeners": "SSL://127.0.0.1:0",
        "ssl.keystore.location": issuer.issue("node", host="127.0.0.2"),
        "ssl.allow.san.changes": "true",
    }
    with Broker(config=config) as broker:
        address = reader.uses(broker)
        settings = {"security.protocol": "SSL"} | trusting(issuer)
        reader.sees(sending(reader, address | settings))
        reader.confirms(settings)

        issuer.issue("node", host="127.0.0.1")
        reader.succeeds(lambda: reader.odradek("broker", "list", "--command-config", "client.properties").code == 0)
        reader.client.close_all()
        reader.succeeds(sending(reader, address | settings))


# Logins and permissions ----------------------------------------------------------------------------------------------


@entry("Authentication failed")
def test_the_password_is_wrong(reader, secured, authority):
    address = reader.uses(secured)
    settings = secured_as("admin", authority)
    reader.sees(sending(reader, address | settings | login("admin", "wrong")))
    reader.confirms(settings | login("admin", "wrong"))

    reader.succeeds(sending(reader, address | settings))


@entry("Unsupported SASL mechanism, or Unexpected handshake request")
def test_the_listener_lacks_the_mechanism_or_has_no_sasl(reader, secured, plain, authority):
    address = reader.uses(secured)
    settings = secured_as("admin", authority)
    jaas = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="secret";'
    with_plain = settings | {"sasl.mechanism": "PLAIN", "sasl.jaas.config": jaas}
    reader.sees(sending(reader, address | with_plain))
    reader.confirms(with_plain)
    reader.succeeds(sending(reader, address | settings))
    reader.client.close_all()

    address = reader.uses(plain)
    reader.odradek.ok("topic", "create", "orders", "--if-not-exists")
    with_sasl = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512"} | login("admin")
    reader.sees(sending(reader, address | with_sasl))
    reader.succeeds(sending(reader, address))


@entry("Not authorized to access topics, or to access group")
def test_a_user_lacks_rights(reader, secured, authority, monkeypatch, tmp_path):
    settings = reader.uses(secured) | secured_as("shop", authority)
    admin_file = tmp_path / "admin.properties"
    admin_file.write_text("".join(f"{name}={value}\n" for name, value in secured_as("admin", authority).items()))
    monkeypatch.setenv("ODRADEK_COMMAND_CONFIG", str(admin_file))
    reader.odradek.ok("topic", "create", "invoices")
    reader.odradek.ok("acl", "add", "--allow-principal=User:accounting", "--operation=Read", "--topic=invoices")
    reader.sees(sending(reader, settings, "invoices"))
    reader.sees(subscribed(reader, settings | member_of("billing"), "invoices").poll)
    reader.client.close_all()
    reader.confirms()

    reader.applies()
    reader.succeeds(sending(reader, settings, "invoices"))
    reader.succeeds(subscribed(reader, settings | member_of("billing"), "invoices").poll)


# Producing -----------------------------------------------------------------------------------------------------------


@entry("Topic not present in metadata, or Unknown topic or partition")
def test_the_topic_does_not_exist(reader, plain):
    settings = reader.uses(plain) | {"topic.metadata.propagation.max.ms": "100"}
    reader.sees(sending(reader, settings, "payments"))
    reader.confirms()

    reader.applies()
    reader.succeeds(sending(reader, settings, "payments"))


@entry("RecordTooLargeException, or Message size too large")
def test_a_record_is_too_large_for_the_producer_and_then_for_the_topic(reader, plain):
    address = reader.uses(plain)
    reader.odradek.ok("topic", "create", "images")
    reader.sees(sending(reader, address, "images", 2_000_000))
    send = sending(reader, address | {"max.request.size": "5242880"}, "images", 2_000_000)
    reader.sees(send)

    reader.applies()
    reader.succeeds(send)


@entry("Expiring records, Message timed out, or LEADER_NOT_AVAILABLE")
def test_a_partition_has_no_leader(reader, cluster):
    impatient = {"delivery.timeout.ms": "1000", "request.timeout.ms": "900", "linger.ms": "0"}
    address = reader.uses(*cluster.nodes[:2])
    reader.odradek.ok("topic", "create", "clicks", "-p", 1, "-r", 1)
    reader.odradek.ok("partition", "reassign", "clicks:0=3", "--wait")
    cluster.nodes[2].stop()
    reader.sees(sending(reader, address | impatient, "clicks"))
    reader.confirms()

    cluster.start()
    reader.succeeds(sending(reader, address, "clicks"))


@entry("NOT_LEADER_OR_FOLLOWER, or Not leader for partition")
def test_the_leader_has_moved(reader, cluster):
    cluster.start()
    address = reader.uses(*cluster.nodes)
    reader.odradek.ok("topic", "create", "visits", "-p", 1, "-r", 1)
    moves = []

    def after_a_move(send):
        """Send one record, so that the producer knows the leader, and another one after the leader has changed."""
        send()
        moves.append(1 + len(moves) % 3)
        reader.odradek.ok("partition", "reassign", f"visits:0={moves[-1]}", "--wait")
        return send()

    reader.sees(partial(after_a_move, sending(reader, address | {"retries": "0", "debug": "msg"}, "visits")))
    reader.confirms(varying=[r"(?:Leader|Replicas|Isr): \d"])

    reader.succeeds(partial(after_a_move, sending(reader, address, "visits")))


@entry("NotEnoughReplicasException, or Not enough in-sync replicas")
def test_too_few_replicas_are_in_sync(reader, cluster):
    cluster.start()
    settings = reader.uses(*cluster.nodes) | {"retries": "0", "acks": "all"}
    reader.odradek.ok("topic", "create", "ledger", "-p", 1, "-r", 3, "-c", "min.insync.replicas=3")
    cluster.nodes[2].stop()
    send = sending(reader, settings, "ledger")
    reader.sees(send)
    reader.confirms()

    reader.applies()
    reader.succeeds(send)


@entry("ProducerFencedException, or fenced by a newer instance")
def test_two_producers_have_one_transactional_id(reader, plain):
    address = reader.uses(plain)
    reader.odradek.ok("topic", "create", "transfers")

    def in_a_transaction(transactional_id):
        producer = reader.client.open("producer", address | {"transactional.id": transactional_id})
        reader.succeeds(producer.begin)
        reader.succeeds(partial(producer.send, "transfers", 5))
        return producer

    first = in_a_transaction("transfers")
    in_a_transaction("transfers")
    reader.sees(first.commit)
    reader.confirms(varying=[r"\d+ +\w+$"])

    for producer in [in_a_transaction("transfers-1"), in_a_transaction("transfers-2")]:
        reader.succeeds(producer.commit)


@entry("InvalidReplicationFactorException")
def test_a_topic_has_more_replicas_than_there_are_brokers(reader, plain):
    admin = reader.client.open("admin", reader.uses(plain))
    reader.sees(partial(admin.create, "audit", 3))
    reader.confirms(varying=[r"(?<= )\d+(?= |$)"])

    reader.succeeds(partial(admin.create, "audit", 1))


# Consuming -----------------------------------------------------------------------------------------------------------


@entry("CommitFailedException, or maximum poll interval exceeded")
def test_a_consumer_works_for_too_long_between_two_polls(reader, plain):
    settings = reader.uses(plain) | member_of("reports")
    reader.odradek.ok("topic", "create", "sales")

    def work_slowly(consumer):
        reader.succeeds(consumer.join)
        time.sleep(2)  # This is the application's work.
        return consumer.commit("sales")

    hasty = {"max.poll.interval.ms": "1000", "session.timeout.ms": "1000", "heartbeat.interval.ms": "100"}
    reader.sees(partial(work_slowly, subscribed(reader, settings | hasty, "sales")))
    reader.confirms(varying=[r"(?<=Why:).*(?=member left)|(?<=member left).*"])
    reader.client.close_all()

    reader.succeeds(partial(work_slowly, subscribed(reader, settings | {"max.poll.interval.ms": "600000"}, "sales")))


@entry("OffsetOutOfRangeException, or Offset out of range")
def test_the_records_at_the_committed_offset_are_deleted(reader, plain):
    settings = reader.uses(plain) | member_of("archive")
    reader.odradek.ok("topic", "create", "events")
    reader.odradek.ok("produce", "events", stdin=b"record\n" * 10)
    reader.odradek.ok("group", "reset-offsets", "archive", "--topic", "events", "--to", 2, "--execute")
    reader.odradek.ok("topic", "delete-records", "events", "--before", 7, "--execute")
    strict = settings | {"auto.offset.reset": "none"}
    reader.sees(subscribed(reader, strict, "events").poll)
    reader.client.close_all()
    reader.confirms()

    reader.applies()
    reader.succeeds(subscribed(reader, strict, "events").poll)


@entry("InconsistentGroupProtocolException, or Inconsistent group protocol")
def test_two_members_share_no_assignor(reader, plain):
    settings = reader.uses(plain) | member_of("shipping") | {"heartbeat.interval.ms": "100"}
    reader.odradek.ok("topic", "create", "parcels", "-p", 2)
    first = subscribed(reader, settings | {ASSIGNORS: RANGE}, "parcels")
    reader.succeeds(first.join)
    rejected = subscribed(reader, settings | {ASSIGNORS: ROUND_ROBIN}, "parcels")
    reader.sees(rejected.join)
    rejected.close()
    reader.confirms()

    second = subscribed(reader, settings | {ASSIGNORS: f"{ROUND_ROBIN},{RANGE}"}, "parcels")
    reader.succeeds(lambda: all([first.join(), second.join()]))


@entry("The coordinator is not available, or a consumer gets nothing")
@pytest.mark.expects_errors("consumer groups cannot be used")
def test_the_topic_of_offsets_needs_more_brokers(reader):
    with Broker(config=QUICK_GROUPS | {"offsets.topic.replication.factor": "3"}) as broker:
        settings = reader.uses(broker) | member_of("mail")
        reader.odradek.ok("produce", "letters", stdin=b"record\n")
        reader.sees(subscribed(reader, settings, "letters").poll)
        reader.client.close_all()
        reader.confirms()

        broker.config["offsets.topic.replication.factor"] = "1"
        broker.restart()
        reader.succeeds(subscribed(reader, settings, "letters").poll)
        reader.client.close_all()


def test_every_entry_has_a_test():
    assert sorted(HEADINGS) == sorted({block.heading for block in BLOCKS})
