"""Kafka's shell tools: the command lines that scripts use, and the text that they look for."""

import json
import os
import re
import shlex
import subprocess
import tempfile
from contextlib import closing, suppress
from pathlib import Path
from random import Random

import pytest
from confluent_kafka import Consumer, KafkaException, Producer

from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.io.base.errors import Usage
from odradek.io.cli.records import consuming, subscription
from odradek.io.cli.records.reading import BadInput
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import commit, committed_offsets, list_groups
from odradek.io.client.admin.topics import delete_topics
from odradek.io.client.member import GroupMember, Role
from odradek.io.main import COMMANDS
from odradek.io.shims.configs import added
from odradek.io.shims.options import Options
from odradek.io.shims.producer import LineReader
from odradek.io.shims.tools import TOOLS
from odradek.io.testing import Broker, Cluster, held_port
from tests.io.cli.test_members import pair  # noqa: F401 - a fixture
from tests.io.web.console import console_scene as scene
from tests.support.pipes import pipes
from tests.support.waiting import wait_until


@pytest.fixture
def kafka(odradek, at_broker, monkeypatch, tmp_path):
    """`kafka("topics --list")` runs a tool in this process, in a temporary directory, and checks its exit code."""
    monkeypatch.setitem(COMMANDS, "tool", ("odradek.io.shims.tools", ""))
    monkeypatch.chdir(tmp_path)

    def run(line, stdin=b"", code=0):
        done = odradek("tool", *shlex.split(f"kafka-{line}"), stdin=stdin)
        assert done.code == code, (done.out, done.err)
        return done

    return run


def test_scripts_are_written_and_wait_for_a_broker_that_starts(odradek, tmp_path):
    home = tmp_path / "my bin"
    odradek.ok("shims", home)
    odradek.ok("shims", home)
    broker = Broker()
    with held_port() as held:
        broker.port = held.getsockname()[1]
        command = [home / "kafka-topics", "--bootstrap-server", broker.bootstrap_servers, "--create", "--topic=t"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
            assert process.stderr.readline().startswith(b"WARN cannot connect")
            with broker:
                assert process.communicate(timeout=60)[0] == b"Created topic t.\n"

    (home / "kafka-acls.sh").write_text("#!/bin/bash\n")
    assert "is another program" in odradek("shims", home).err


@pytest.mark.parametrize("tool", TOOLS)
def test_an_unknown_option_is_one_line(kafka, tool):
    assert kafka(f"{tool.removeprefix('kafka-')} --nonsense", code=1).err.count("\n") == 1


def test_topics(kafka, name):
    create = f"topics --create --topic {name}.a --partitions 2 --replication-factor 1 --config retention.ms=5000000"
    assert kafka(create).out == f"Created topic {name}.a.\n"
    assert kafka(f"{create} --if-not-exists").out == ""
    again = kafka(create, code=1)
    assert again.out == f"Error while executing topic command : Topic '{name}.a' already exists.\n"
    assert "TopicExistsException" in again.err

    kafka(f"topics --alter --topic {name}.a --partitions 3")
    head, first, *_ = kafka(f"topics --desc --topic {name}.a").lines
    assert "\tPartitionCount: 3\tReplicationFactor: 1\tConfigs: " in head
    assert first.startswith(f"\tTopic: {name}.a\tPartition: 0\tLeader: 0\tReplicas: 0\tIsr: 0")
    assert kafka("topics --describe --under-replicated-partitions --unavailable-partitions").out == ""
    assert len(kafka(f"topics --describe --at-min-isr-partitions --topic {name}.a").lines) == 3

    kafka(f"topics --create --topic {name}-a")
    kafka(f"topics --delete --topic {name}.a")
    assert kafka(f"topics --list --topic {name}.*").lines == [f"{name}-a"]
    assert "does not exist as expected" in kafka(f"topics --delete --topic {name}", code=1).out


def test_console_producer_and_consumer(kafka, name):
    produce = (
        f"console-producer --topic {name} --property parse.key=true --property key.separator=: --compression-codec"
    )
    kafka(f"{produce} --property parse.headers=true --property null.marker=NIL", b"h:1,i:NIL\tk:v:w\r\nNIL\tNIL:NIL\n")
    assert "No key separator found on line number 2" in kafka(produce, b"a:\0\0\1\0\nb\n", code=1).err

    shown = " ".join(f"--property print.{field}=true" for field in ("key", "headers", "offset"))
    done = kafka(f"console-consumer --include {name}.* --from-beginning --max-messages 2 {shown}")
    assert done.lines == ["Offset:0\th:1,i:null\tk\tv:w", "Offset:1\tNO_HEADERS\tnull\tnull"]
    assert done.err == "Processed a total of 2 messages\n"
    numbers = "--value-deserializer org.apache.kafka.common.serialization.IntegerDeserializer"
    one = f"console-consumer --topic {name} --partition 0 --offset 2 --max-messages 1 --property print.timestamp=true"
    clock, value = kafka(f"{one} {numbers}").out.split()
    assert (clock.partition(":")[0], value) == ("CreateTime", "256")

    assert "TimeoutException" in kafka(f"console-consumer --topic {name} --group {name} --timeout-ms 1").err
    assert kafka(f"consumer-groups --describe --group {name}").lines[2].split()[3:6] == ["3", "3", "0"]


def test_consumer_groups(kafka, at_broker, name):
    kafka(f"console-producer --topic {name}", b"a\nb\nc\n")
    kafka(f"console-consumer --topic {name} --group {name} --from-beginning --max-messages 1")
    group = f"consumer-groups --group {name}"
    reset = f"{group} --reset-offsets --all-topics"

    def lag():
        return kafka(f"{group} --describe").lines[2].split()[5]

    assert [name, "Empty"] in [line.split() for line in kafka("consumer-groups --list --state empty").lines]
    assert name in kafka("consumer-groups --list").lines
    Path("offsets.csv").write_text(kafka(f"{reset} --shift-by -1 --export").out, "utf-8-sig")
    assert lag() == "2"
    kafka(f"{group} --reset-offsets --from-file offsets.csv --execute")
    assert lag() == "3"
    assert kafka(f"{reset} --to-datetime 2999-01-01T00:00:00.000").lines[2].split() == [name, name, "0", "3"]

    with Client(at_broker.bootstrap_servers) as own:
        member = GroupMember(own, name, (name,))
        member.join()
        assert "can only be reset if" in kafka(f"{reset} --to-latest --execute").out
        assert "GroupNotEmptyException" in kafka(f"{group} --delete").out
        assert kafka(f"{group} --describe --members --verbose").lines[2].split()[4:] == [
            "1",
            "-",
            f"{name}:0",
            "-",
            "-",
        ]
        assert kafka(f"{group} --describe --state").lines[2].split()[2:] == ["(0)", "range", "Stable", "1"]
        member.leave()
    assert "Successful" in kafka(f"{group} --delete-offsets --topic {name}").out
    kafka(f"{group} --delete")
    assert f"Error: Consumer group '{name}' does not exist." in kafka(f"{group} --describe").lines


def test_configs_of_topics_brokers_users_and_clients(kafka, name):
    kafka(f"topics --create --topic {name}")
    done = kafka(f"configs --alter --topic {name} --add-config 'retention.ms=9999999,cleanup.policy=[delete]'")
    assert done.out == f"Completed updating config for topic {name}.\n"
    kafka(f"configs --alter --topic {name} --delete-config cleanup.policy")
    head, line = kafka(f"configs --describe --entity-type topics --entity-name {name}").lines
    assert head == f"Dynamic configs for topic {name} are:"
    assert line.startswith("  retention.ms=9999999 sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:retention.ms=9999999")
    assert "  num.partitions=1 " in kafka("configs --describe --all --entity-type brokers").out

    kafka(f"configs --alter --user {name} --add-config 'SCRAM-SHA-256=[iterations=8192,password=a,b]'")
    kafka(f"configs --alter --user {name} --add-config producer_byte_rate=10485760")
    kafka(f"configs --alter --user {name} --client-defaults --add-config consumer_byte_rate=1024")
    assert kafka(f"configs --describe --user {name}").lines == [
        f"Quota configs for user-principal '{name}' are producer_byte_rate=1.048576E7",
        f"SCRAM credential configs for user-principal '{name}' are SCRAM-SHA-256=iterations=8192",
    ]
    both = kafka("configs --describe --entity-type users --entity-type clients").out
    assert f"'{name}', the default client-id are consumer_byte_rate=1024.0" in both
    kafka(f"configs --alter --user {name} --delete-config SCRAM-SHA-256")
    assert "SCRAM" not in kafka(f"configs --describe --user {name}").out


def test_offsets_deletion_and_sizes(kafka, name):
    kafka(f"console-producer --topic {name}", b"a\nb\nc\n")
    rows = [{"topic": name, "partition": number, "offset": 2} for number in (0, 9)]
    Path("delete.json").write_text(json.dumps({"partitions": rows}))

    good, bad = kafka("delete-records --offset-json-file delete.json").lines[2:]
    assert good == f"partition: {name}-0\tlow_watermark: 2"
    assert "\terror: org.apache.kafka.common.errors.UnknownTopicOrPartitionException" in bad
    assert kafka(f"get-offsets --topic-partitions {name}:0-1").lines == [f"{name}:0:3"]
    assert kafka(f"run-class kafka.tools.GetOffsetShell --topic {name} --time -2").lines == [f"{name}:0:2"]
    sizes = json.loads(kafka(f"log-dirs --describe --topic-list {name}").lines[2])
    assert [partition["partition"] for partition in sizes["brokers"][0]["logDirs"][0]["partitions"]] == [f"{name}-0"]


def test_reassignment_election_and_health_checks(kafka, monkeypatch):
    with Cluster() as cluster:
        monkeypatch.setenv("ODRADEK_BROKERS", cluster.bootstrap_servers)
        kafka("topics --create --topic t --replica-assignment 1:2,2:1")
        wait_until(lambda: "t" in kafka("topics --list").lines, "the topic")
        Path("topics.json").write_text('{"topics": [{"topic": "t"}]}')
        proposal = kafka("reassign-partitions --generate --topics-to-move-json-file topics.json --broker-list 2,3")
        Path("plan.json").write_text(proposal.lines[4])
        move = "reassign-partitions --reassignment-json-file plan.json"

        assert "started partition reassignments for t-0,t-1" in kafka(f"{move} --execute --throttle 1000000").out
        wait_until(lambda: kafka(f"{move} --verify").out.count("is completed.") == 2, "the move")
        wait_until(lambda: "throttled" not in kafka("topics --describe --topic t").out, "the removal of the throttle")
        assert "None of the specified" in kafka(f"{move} --cancel").out
        assert kafka("reassign-partitions --list").lines == ["No partition reassignments found."]
        assert "t-0" in kafka("leader-election --election-type preferred --topic t --partition 0").out
        Path("plan.json").write_text('{"partitions": [{"topic": "t", "partition": 0, "replicas": [2]}]}')
        assert "fewer replicas of partition t-0" in kafka(f"{move} --execute").err
        assert kafka("broker-api-versions").out.count("rack: null) -> (\n\tProduce(0): 0 to ") == 3
        assert kafka("cluster cluster-id").out == f"Cluster ID: {cluster.cluster_id}\n"
        assert "LeaderId:" in kafka("metadata-quorum describe --status").out
        assert kafka("metadata-quorum describe --replication").out.count("Follower") == 2
        assert "Feature: metadata.version\t" in kafka("features describe").out


def test_acls_and_tokens_behind_a_login(kafka, monkeypatch):
    module = "org.apache.kafka.common.security.plain.PlainLoginModule required"
    config = {
        "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": f'{module} user_admin="secret";',
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin",
        "delegation.token.secret.key": "0123456789abcdef" * 2,
    }
    login = f'sasl.jaas.config={module} username="admin" password="secret";'
    Path("admin").write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n{login}\n")
    acls, tokens = "acls --command-config admin", "delegation-tokens --command-config admin"
    with Broker(config=config) as broker:
        monkeypatch.setenv("ODRADEK_BROKERS", broker.bootstrap_servers)
        assert "Adding ACLs for" in kafka(f"{acls} --add --allow-principal User:u --consumer --topic t --group g").out
        kafka(f"{acls} --remove --allow-principal User:u --operation Describe --topic t", b"y\n")
        kafka(f"{acls} --remove --topic t", b"n\n")
        kafka(f"{acls} --remove --group g --force")
        assert kafka(f"{acls} --list").out == (
            "Current ACLs for resource `ResourcePattern(resourceType=TOPIC, name=t, patternType=LITERAL)`: \n"
            " \t(principal=User:u, host=*, operation=READ, permissionType=ALLOW) \n\n"
        )

        row = kafka(f"{tokens} --create --max-life-time-period -1 --renewer-principal User:u").lines[-1].split()
        assert row[2:5] == ["User:admin", "User:admin", "[User:u]"]
        assert "Completed renew" in kafka(f"{tokens} --renew --renew-time-period 600000 --hmac {row[1]}").out
        kafka(f"{tokens} --expire --expiry-time-period -1 --hmac {row[1]}")
        assert "Total number of tokens : 0" in kafka(f"{tokens} --describe").out


def test_transactions_and_their_segment(kafka, at_broker, name, transact):
    transact(f"value of {name}".encode())
    transact(b"open", end=None)
    place = f"--topic {name} --partition 0"

    assert [line.split()[3] for line in kafka("transactions list").lines if name in line] == ["Ongoing"]
    assert kafka(f"transactions describe --transactional-id {name}").lines[1].split()[-1] == f"{name}-0"
    assert kafka(f"transactions describe-producers {place}").lines[1].split()[-1] == "2"
    header, *hanging = kafka("transactions find-hanging --broker-id 0").lines  # Other tests share the broker.
    assert (header.split()[0], [line for line in hanging if name in line]) == ("Topic", [])
    kafka(f"transactions abort {place} --start-offset 2", code=1)
    who = "--producer-id {} --producer-epoch {}".format(
        *kafka(f"transactions describe-producers {place}").lines[1].split()
    )
    assert "at offset 2 of" in kafka(f"transactions abort {place} {who} --coordinator-epoch 0", code=1).err

    logs = [path for path in Path(at_broker.data_dir).glob("*/*.log") if path.parent.name != "journal"]
    (segment,) = [path for path in logs if f"value of {name}".encode() in path.read_bytes()]
    lines = kafka(f"dump-log --print-data-log --files {segment}").lines
    assert lines[2].startswith("baseOffset: 0 lastOffset: 0 count: 1 baseSequence: 0 ")
    assert lines[3].endswith(f"sequence: 0 headerKeys: [] payload: value of {name}")
    assert "endTxnMarker: COMMIT" in lines[5]
    metadata = ",".join(str(path) for path in logs if path.parent.name == METADATA_LOG)
    assert "TopicRecord" in kafka(f"dump-log --cluster-metadata-decoder --files {metadata}").out


def test_any_text_is_parsed_or_rejected():
    rng, reader = Random(1), LineReader({"parse.key": "true", "parse.headers": "true"})
    for _ in range(5000):
        text = "".join(rng.choices("ab=,[]:\t ", k=rng.randrange(10)))
        with suppress(Usage):
            assert all(key in text and value in text for key, value in added(text).items())
        with suppress(BadInput):
            record = reader.record(text.encode(), 1)
            assert b"\t".join((b",".join(map(b":".join, record.headers)), record.key, record.value)) == text.encode()


def test_options_are_spelled_as_for_kafkas_parsers(kafka, name):
    kafka(f"topics -create -topic -{name} -partitions=2")
    assert kafka(f"topics --list --topic=-{name} -- stray").lines == [f"-{name}"]
    assert "ignored" in kafka("topics --list stray").err
    assert kafka(f"get-offsets --topic -{name} --time -2 --partitions 1").lines == [f"-{name}:1:0"]
    assert "ambiguous" in kafka("topics --de", code=1).err
    assert "takes no value" in kafka("consumer-groups --list --execute=false", code=1).err
    assert "there is no ZooKeeper" in kafka("topics --list -zookeeper localhost:2181", code=1).err
    assert "unrecognized arguments" in kafka("cluster cluster-id stray", code=1).err
    assert "unrecognized arguments" in kafka("storage version-mapping stray", code=1).err
    assert "--partition" in kafka("transactions abort --p x", code=1).err
    kafka(f"topics --del --topic -{name}")


def test_any_words_are_options_or_a_usage_error():
    options = Options("kafka-x", "")
    options.values("topic topic-id")
    options.flags("list")
    rng = Random(2)
    parts = ["-", "--", "=", "topic", "-id", "li", "b", "1", " ", "é"]
    for _ in range(3000):
        words = ["".join(rng.choices(parts, k=rng.randrange(4))) for _ in range(rng.randrange(4))]
        with suppress(Usage):
            options.parse_args(words)
        assert options.parse_args(["-topic", value := "".join(words)]).topic == value


def test_all_groups_are_those_that_the_list_shows(kafka, monkeypatch):
    place = TopicPartition("t", 0)
    with Broker() as broker, Client(broker.bootstrap_servers) as client:
        monkeypatch.setenv("ODRADEK_BROKERS", broker.bootstrap_servers)
        kafka("console-producer --topic t", b"a\nb\n")
        worker = GroupMember(client, "workers", (), Role("connect", "x", b"", dict, 30_000, 3))
        worker.join()
        commit(client, "workers", {place: 2}, generation=worker.synced[0], member=worker.synced[1])
        worker.leave()
        commit(client, "readers", {place: 2})

        assert kafka("groups --list --protocol connect").lines[1].split() == ["workers", "Classic", "connect"]
        assert [line.split()[0] for line in kafka("groups --list --consumer").lines[1:]] == ["readers"]
        assert "workers" not in kafka("consumer-groups --describe --all-groups").out
        kafka("consumer-groups --reset-offsets --all-groups --all-topics --to-earliest --execute")
        kafka("consumer-groups --delete --all-groups")
        kafka("streams-groups --delete --all-groups")

        assert [group.name for group in list_groups(client)] == ["workers"]
        assert committed_offsets(client, "workers") == {place: 2}


def test_the_formatter_shows_epochs_and_skips_what_it_cannot_show(kafka, name):
    kafka(f"console-producer --topic {name} --sync", b"a\n\0\0\0\7\n")
    read = f"console-consumer --topic {name} --from-beginning --max-messages 2"

    done = kafka(f"{read} --group {name} --property print.epoch=true --enable-systest-events")
    assert done.lines == ["Epoch:0\ta", "Epoch:0\t\0\0\0\7", "shutdown_complete"]
    assert kafka(f"{read} --value-deserializer IntegerDeserializer --skip-message-on-error").lines == ["7"]
    kafka(f"{read} --value-deserializer IntegerDeserializer", code=1)


def test_client_metrics_features_and_endpoints(kafka, at_broker, name):
    kafka(f"client-metrics --alter --name {name} --interval 60000 --metrics a. --metrics b.")
    assert name in kafka("client-metrics --list").lines
    assert "  metrics=a.,b." in kafka(f"client-metrics --describe --name {name}").lines
    assert f"client-metric {name} are:" in kafka("configs --describe --entity-type client-metrics").out
    assert "Warning: Cluster " in kafka(f"client-metrics --delete --name {name}").err
    assert "doesn't exist" in kafka(f"configs --describe --client-metrics {name}").out

    level = re.search(r"metadata.version\t.*FinalizedVersionLevel: (\S+)", kafka("features describe").out)[1]
    assert "metadata.version can be upgraded" in kafka(f"features upgrade --metadata {level} --dry-run").out
    assert "Could not upgrade metadata.version" in kafka("features upgrade --feature metadata.version=99", code=1).out
    assert kafka("cluster list-endpoints").lines[1].split()[2:] == [str(at_broker.port), "null", "unfenced", "broker"]


def test_a_transaction_is_terminated_by_force(kafka, at_broker, name):
    producer = Producer({"bootstrap.servers": at_broker.bootstrap_servers, "transactional.id": name, "log_level": 0})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(name, b"open")
    assert producer.flush(60) == 0

    kafka(f"transactions forceTerminateTransaction --transactionalId {name}")

    with pytest.raises(KafkaException, match="fenced"):
        producer.commit_transaction(60)


@pytest.mark.parametrize("is_pipe", [False, True])
def test_a_node_is_started_as_a_daemon_and_stopped(kafka, monkeypatch, tmp_path, is_pipe):
    """Only nodes with the same TMPDIR are found."""
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setattr(tempfile, "tempdir", None)
    monkeypatch.delenv("LOG_DIR", raising=False)
    home = tmp_path / f"odradek-servers-{os.getuid()}"
    kafka("server-start -daemon missing.properties", code=1)
    with held_port() as held:
        address = f"127.0.0.1:{held.getsockname()[1]}"
        Path("server.properties").write_text(f"log.dirs={tmp_path / 'data'}\nlisteners=PLAINTEXT://{address}\n")
        try:
            with pipes() as pipe:
                file = pipe(Path("server.properties").read_text()) if is_pipe else "server.properties"
                kafka(f"server-start -daemon {file} --override node.id=5")
            assert "(id: 5 " in kafka(f"broker-api-versions --bootstrap-server {address}").out
            assert kafka("server-stop --node-id=4", code=1).out == "No kafka server to stop\n"
            kafka("server-stop --process-role=controller", code=1)
        finally:
            kafka("server-stop --node-id=5")
        wait_until(lambda: not list(home.iterdir()), "the end of the node")
    assert "Kafka Server started" in Path("logs/kafkaServer.out").read_text()

    (home / f"{os.getpid()}.json").write_text('["5", []]')
    kafka("server-stop", code=1)
    assert not list(home.iterdir())


def test_a_group_of_the_new_protocol_has_epochs_and_settings(kafka, at_broker, name):
    kafka(f"topics --create --topic {name} --partitions 2")
    kafka(f"configs --alter --group {name} --add-config consumer.session.timeout.ms=50000")
    assert "  consumer.session.timeout.ms=50000 " in kafka("configs --describe --entity-type groups").out
    settings = {"bootstrap.servers": at_broker.bootstrap_servers, "group.id": name, "group.protocol": "consumer"}
    with closing(Consumer(settings)) as consumer:
        consumer.subscribe([name])
        wait_until(lambda: consumer.poll(0.1) or consumer.assignment(), "an assignment")

        row = kafka(f"consumer-groups --describe --group {name} --members --verbose").lines[2].split()
        assert row[4:] == ["2", row[5], f"{name}:0,1", row[5], f"{name}:0,1"] and int(row[5]) > 0
        assert [name, "Consumer", "consumer"] in map(str.split, kafka("groups --list --group-type consumer").lines)


def test_a_controller_is_added_and_removed(kafka, pair, monkeypatch):  # noqa: F811 - the fixture
    nodes, files = pair
    monkeypatch.setenv("ODRADEK_BROKERS", nodes[0].bootstrap_servers)
    added = kafka(f"metadata-quorum --command-config {files[1]} add-controller").out
    assert " ms ago " in kafka("metadata-quorum describe --replication --human-readable").out
    remove = f"metadata-quorum remove-controller -i 2 -d {re.search(r'directory id ([^ ]+)', added)[1]}"
    assert kafka(remove).out.startswith("Removed KRaft controller 2 ")
    assert "Follower" not in kafka("metadata-quorum describe --replication").out

    config = nodes[1].config
    short = (  # As in Kafka's system tests, it names no quorum. A tool has no use for its last two settings.
        f"node.id=2\nprocess.roles=controller\nmetadata.log.dir={config['log.dirs']}\nlisteners={config['listeners']}\n"
        "controller.listener.names=CONTROLLER\nsasl.enabled.mechanisms=PLAIN\nsecurity.inter.broker.protocol=SSL\n"
    )
    with pipes() as pipe:
        assert kafka(f"metadata-quorum --command-config {pipe(short)} add-controller").out == added


@pytest.mark.parametrize("group", ["", "--group NAME"])
def test_include_follows_topics_that_are_created_and_deleted(kafka, at_broker, name, monkeypatch, group):
    def replace_topic(output, chunks):
        write(output, chunks)
        if any(chunk.records and chunk.place.topic == f"{name}-old" for chunk in chunks):
            scene.topic(other, f"unrelated-{name}", [scene.record(b"unrelated")])
            scene.topic(other, f"{name}-new", [scene.record(b"second")])
            delete_topics(other, [f"{name}-old"])

    write = consuming.Output.write
    monkeypatch.setattr(consuming.Output, "write", replace_topic)
    monkeypatch.setattr(subscription, "REFRESH_S", 0.2)
    with Client(at_broker.bootstrap_servers) as other:
        scene.topic(other, f"{name}-old", [scene.record(b"first")])
        line = f"console-consumer --include NAME-.* --from-beginning --max-messages 2 --timeout-ms 30000 {group}"

        assert kafka(line.replace("NAME", name)).lines == ["first", "second"]


def test_two_offsets_for_one_partition_delete_no_records(kafka, odradek, name):
    odradek.ok("produce", name, stdin=b"a\nb\n")
    rows = [{"topic": name, "partition": 0, "offset": offset} for offset in (1, 2)]
    Path("delete.json").write_text(json.dumps({"partitions": rows}))

    outcome = kafka("delete-records --offset-json-file delete.json", code=1)

    assert "duplicate topic partitions" in outcome.out + outcome.err
    assert odradek.ok("consume", name, "-e").lines == ["a", "b"]


def test_the_deletion_of_a_protected_topic_fails_and_keeps_its_records(kafka, odradek, name):
    odradek.ok("topic", "create", name, "-c", "deletion.protection=true")
    odradek.ok("produce", name, stdin=b"a\n")

    outcome = kafka(f"topics --delete --topic {name}", code=1)
    odradek.ok("topic", "alter", name, "--delete-config", "deletion.protection")  # Other tests share the broker.

    assert "deletion.protection" in outcome.out + outcome.err
    assert odradek.ok("consume", name, "-e").lines == ["a"]
