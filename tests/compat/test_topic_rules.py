"""Real clients and the commands meet the rules for topics."""

import subprocess
import sys

import pytest
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from odradek.io.main import main
from odradek.io.testing import Broker, Cluster
from tests.support.waiting import wait_until

NAME_RULE = "topic.policy.name.pattern"
ODRADEK = (sys.executable, "-P", "-m", "odradek.io.main")


@pytest.fixture(scope="module")
def ruled():
    with Broker(config={NAME_RULE: "shop-.+"}) as broker:
        yield broker.bootstrap_servers


def odradek(servers, command):
    return main([*command.split(), "-b", servers])


def test_an_admin_client_gets_the_name_of_the_rule(ruled):
    admin = AdminClient({"bootstrap.servers": ruled})
    created = admin.create_topics([NewTopic("shop-a", 1, config={"deletion.protection": "true"}), NewTopic("b", 1)])

    created["shop-a"].result(30)
    with pytest.raises(KafkaException, match=f"POLICY_VIOLATION.*{NAME_RULE}"):
        created["b"].result(30)
    with pytest.raises(KafkaException, match="POLICY_VIOLATION"):  # Its version of DeleteTopics has no message.
        admin.delete_topics(["shop-a"])["shop-a"].result(30)


def test_a_producer_cannot_create_a_topic_against_a_rule(ruled):
    producer = Producer({"bootstrap.servers": ruled})

    assert producer.list_topics("other", 30).topics["other"].error.name() == "POLICY_VIOLATION"


def test_a_restore_follows_the_rules_and_keeps_the_protection(ruled, tmp_path, capsys):
    assert odradek(ruled, "topic create shop-saved -c deletion.protection=true") == 0
    assert odradek(ruled, f"backup {tmp_path}/saved --topic shop-saved") == 0

    assert odradek(ruled, f"restore {tmp_path}/saved --prefix copy-") == 1
    assert NAME_RULE in capsys.readouterr().err
    assert odradek(ruled, f"restore {tmp_path}/saved --prefix shop-") == 0
    assert odradek(ruled, "topic delete shop-shop-saved") == 1
    assert "deletion.protection" in capsys.readouterr().err


def test_init_names_the_line_that_breaks_a_rule(tmp_path):
    (tmp_path / "init.jsonl").write_text('{"create": "other"}\n')
    (tmp_path / "rules").write_text(f"{NAME_RULE}=shop-.+\n")
    options = ["--ephemeral", "--listen", "127.0.0.1:0", "--config", "rules", "--init", "init.jsonl"]

    ended = subprocess.run(
        [*ODRADEK, "serve", *options], cwd=tmp_path, capture_output=True, text=True, timeout=60, check=False
    )

    assert ended.returncode == 1
    assert "init.jsonl" in ended.stderr
    assert NAME_RULE in ended.stderr


def test_a_copy_is_promoted_although_the_default_of_its_source_breaks_a_rule(ruled, capsys):
    assert odradek(ruled, "topic create shop-copied") == 0
    source = f"--from {ruled} --topic shop-copied"
    with Cluster(2, config={"topic.policy.min.insync.replicas": "2", "min.insync.replicas": "2"}) as cluster:
        target = cluster.bootstrap_servers
        with subprocess.Popen([*ODRADEK, *f"mirror run {source} --replicas 2 -b {target}".split()]) as mirror:
            try:
                wait_until(lambda: odradek(target, "topic describe shop-copied") == 0, "the copy")
                assert odradek(ruled, "topic alter shop-copied -c retention.ms=123456") == 0
                assert odradek(target, f"mirror promote {source} --quiet 0.2") == 0
            finally:
                mirror.kill()
        assert "min.insync.replicas=1 at the source, and 2 at the target" in "".join(capsys.readouterr())
        odradek(target, "topic describe shop-copied")
        assert "retention.ms=123456" in capsys.readouterr().out
