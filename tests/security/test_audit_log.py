"""Real clients leave their lines in the audit log of real nodes."""

import json

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, KafkaException, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    NewTopic,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from odradek.io.client import Client
from odradek.io.testing import Broker, Cluster
from tests.support.audited import AUDITING
from tests.support.exchanges import creation
from tests.support.pki import Authority
from tests.support.secured import SETTINGS
from tests.support.waiting import wait_until

SASL = {
    "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.jaas.config": "PlainLoginModule required user_root=hunter2 user_app=hunter2;",
}


def audit_lines(broker, fields):
    whole_lines = broker.log().split("\n")[:-1]
    lines = [json.loads(line) for line in whole_lines if '"message": "audit"' in line]
    return [tuple(line[name] for name in fields.split()) for line in lines]


def logged_in(broker, user, password="hunter2"):
    login = {"sasl.mechanism": "PLAIN", "sasl.username": user, "sasl.password": password}
    return AdminClient({"bootstrap.servers": broker.bootstrap_servers, "security.protocol": "SASL_PLAINTEXT", **login})


def test_changes_denials_and_failed_logins_are_logged_without_passwords():
    with Broker(config=SETTINGS | SASL | AUDITING, log_level="error") as broker:
        root, app = logged_in(broker, "root"), logged_in(broker, "app")
        root.create_topics([NewTopic("t", 1)])["t"].result(30)
        user = UserScramCredentialUpsertion("u", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096), b"hunter2")
        root.alter_user_scram_credentials([user])["u"].result(30)
        offsets = ConsumerGroupTopicPartitions("g", [TopicPartition("t", 0, 5)])
        root.alter_consumer_group_offsets([offsets])["g"].result(30)
        with pytest.raises(KafkaException, match="TOPIC_AUTHORIZATION_FAILED"):
            app.delete_topics(["t"])["t"].result(30)
        mistaken = logged_in(broker, "app", "hunter3")
        mistaken.poll(0)
        wait_until(lambda: ("Login",) in audit_lines(broker, "action"), "the failed login")

        assert audit_lines(broker, "principal action resource outcome")[:6] == [
            ("User:root", "CreateTopics", "t", "success"),
            ("User:root", "AlterUserScramCredentials", "u", "success"),
            ("User:root", "CreateTopics", "__consumer_offsets", "success"),
            ("User:root", "OffsetCommit", "g", "success"),
            ("User:app", "DeleteTopics", "t", "denied"),
            ("User:app", "Login", "SASL_PLAINTEXT", "failure"),
        ]
        assert "hunter" not in broker.log()


def test_a_client_without_a_certificate_is_a_failed_login(tmp_path):
    authority = Authority(tmp_path)
    listener = {"listeners": "SSL://127.0.0.1:0", "ssl.client.auth": "required"}
    with Broker(config=listener | authority.settings("node") | AUDITING) as broker:
        tls = {"security.protocol": "SSL", "ssl.ca.location": str(authority.file)}
        client = AdminClient({"bootstrap.servers": broker.bootstrap_servers, **tls})
        client.poll(0)
        wait_until(lambda: audit_lines(broker, "action"), "the failed handshake")

        assert audit_lines(broker, "principal address action outcome")[0] == (None, "127.0.0.1", "Login", "failure")


def test_a_change_through_any_node_of_a_cluster_has_one_line():
    with Cluster(config=AUDITING) as cluster:
        for name, node in zip("abc", cluster.nodes, strict=True):
            with Client(node.bootstrap_servers, client_id=f"tool-{name}") as client:
                assert client.any().ask(creation(name)).topics[0].error_code == 0

        lines = [line for node in cluster.nodes for line in audit_lines(node, "outcome resource client_id address")]
        successes = sorted(line[1:] for line in lines if line[0] == "success")
        assert successes == [(name, f"tool-{name}", "127.0.0.1") for name in "abc"]
