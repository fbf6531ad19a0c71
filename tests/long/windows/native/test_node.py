"""One node on Windows: the fixtures, its files, other programs that hold them, a kill, and TLS."""

import os
import socket
import urllib.request
from contextlib import ExitStack
from pathlib import Path

import pytest
from confluent_kafka import Producer

from odradek.io.base import connecting
from odradek.io.base.errors import FileHeld
from odradek.io.base.file_calls import file_calls
from odradek.io.base.system import system
from odradek.io.broker.storage.held_files import FILE_IS_HELD
from odradek.io.testing import SERVE, Broker, BrokerFailed, held_port
from tests.long.windows.native.clients import consume, create, delete, produce, records
from tests.support.pki import Authority
from tests.support.waiting import wait_until

MIB = 1 << 20
PROMPT_MAINTENANCE = {
    "log.retention.check.interval.ms": "300",
    "log.cleaner.backoff.ms": "300",
    "log.initial.task.delay.ms": "0",
    "log.segment.delete.delay.ms": "0",
    "log.trash.ms": "0",
}
AGEING = {"segment.bytes": MIB, "retention.bytes": MIB}


@pytest.fixture(scope="module")
def metrics_port():
    with held_port() as held:
        yield held.getsockname()[1]


@pytest.fixture(scope="module")
def broker(tmp_path_factory, metrics_port):
    home = tmp_path_factory.mktemp("Žižkov 東京")
    command = (*SERVE, f"--http={metrics_port}")
    with Broker(config=PROMPT_MAINTENANCE, durability="sync", home=str(home), command=command) as started:
        yield started
    assert " ERROR " not in started.log()


def first_segment(broker, topic, config):
    """Create a topic with nearly one segment of records, and return the path of that segment."""
    before = set(Path(broker.data_dir).glob("*-0/*.log"))
    create(broker.bootstrap_servers, [topic], config)
    produce(broker.bootstrap_servers, topic, records(90, 10_000, keys=5))
    return max(set(Path(broker.data_dir).glob("*-0/*.log")) - before, key=os.path.getsize)


def fill_segments(broker, topic, count):
    """Write so many further segments, and return the records of the last one."""
    for _ in range(count):
        produce(broker.bootstrap_servers, topic, sent := records(90, 10_000, keys=5))
    return sent


def test_the_fixtures_give_a_broker_a_topic_and_a_registry(kafka_broker, kafka_topic, schema_registry):
    produce(kafka_broker.bootstrap_servers, kafka_topic, sent := records(100))

    assert consume(kafka_broker.bootstrap_servers, kafka_topic) == sent
    with urllib.request.urlopen(f"{schema_registry.url}/subjects") as response:
        assert response.read() == b"[]"


def test_topics_may_have_names_that_windows_confuses_or_reserves(broker):
    names = ["Orders", "orders", "con", "nul", "aux.x", "dot.", "x" * 249]
    create(broker.bootstrap_servers, names)

    for name in names:
        produce(broker.bootstrap_servers, name, [(b"name", name.encode())])

    for name in names:
        assert consume(broker.bootstrap_servers, name) == [(b"name", name.encode())]


def test_retention_removes_segments_that_the_node_has_open(broker):
    """KAFKA-1194."""
    first = first_segment(broker, "ageing", AGEING)
    consume(broker.bootstrap_servers, "ageing")

    sent = fill_segments(broker, "ageing", 4)

    wait_until(lambda: not first.exists() and len(list(first.parent.glob("*.log"))) <= 3, "the removal of segments")
    assert consume(broker.bootstrap_servers, "ageing")[-90:] == sent


def test_compaction_replaces_segments_that_the_node_and_another_program_have_open(broker):
    config = {"segment.bytes": MIB, "cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0.01}
    first = first_segment(broker, "table", config)

    with first.open("rb"):
        sent = fill_segments(broker, "table", 3)
        wait_until(lambda: list(first.parent.glob("*.*.log")), "the first compacted segment")
        assert dict(consume(broker.bootstrap_servers, "table")) == dict(sent)

    wait_until(lambda: not first.exists() and len(consume(broker.bootstrap_servers, "table")) < 150, "the compaction")
    assert dict(consume(broker.bootstrap_servers, "table")) == dict(sent)


def test_retention_waits_for_a_segment_that_another_program_holds(broker):
    """Python's `open` forbids the removal of its file, as many scanners and editors do."""
    first = first_segment(broker, "scanned", AGEING)
    warning = f"{FILE_IS_HELD} file={first.parent.name}/{first.name}"

    with first.open("rb"):
        sent = fill_segments(broker, "scanned", 4)
        wait_until(lambda: warning in broker.log(), "the warning", details=broker.log)
        assert len(list(first.parent.glob("*.log"))) >= 5, "no later segment is removed before it"
        assert consume(broker.bootstrap_servers, "scanned")[-90:] == sent

    wait_until(lambda: not first.exists() and len(list(first.parent.glob("*.log"))) <= 3, "the removal of segments")
    assert broker.exit_code is None


def test_a_start_waits_for_a_file_that_it_must_replace(broker):
    create(broker.bootstrap_servers, ["restarted"])
    produce(broker.bootstrap_servers, "restarted", sent := records(5))
    broker.stop()
    warnings = broker.log().count(FILE_IS_HELD)

    with Path(broker.data_dir, "clean").open("rb"):
        broker.launch()
        wait_until(lambda: broker.log().count(FILE_IS_HELD) > warnings, "the warning", details=broker.log)

    broker.wait_until_ready()
    assert consume(broker.bootstrap_servers, "restarted") == sent


def test_a_deleted_topic_is_created_again_while_another_program_holds_its_segment(broker):
    first = first_segment(broker, "twice", {})

    with first.open("rb"):
        delete(broker.bootstrap_servers, "twice")
        create(broker.bootstrap_servers, ["twice"])
        produce(broker.bootstrap_servers, "twice", sent := records(3))
        assert consume(broker.bootstrap_servers, "twice") == sent

    wait_until(lambda: not first.exists(), "the removal of the old segment")


def test_a_second_broker_gets_neither_the_directory_nor_the_port(broker):
    with pytest.raises(BrokerFailed, match="in use by process"), Broker(config={"log.dirs": broker.data_dir}):
        pass

    listeners = {"listeners": f"PLAINTEXT://{broker.bootstrap_servers}"}
    with pytest.raises(BrokerFailed, match="cannot listen on"), Broker(config=listeners):
        pass


def test_a_kill_under_load_loses_no_acknowledged_record(broker):
    create(broker.bootstrap_servers, ["ledger"], {"segment.bytes": MIB})
    ledger = {}
    """The acknowledged values, by offset."""

    def note(error, message):
        if error is None:
            assert message.offset() not in ledger
            ledger[message.offset()] = message.value()

    for _ in range(2):
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "enable.idempotence": True, "linger.ms": 0})
        wanted = len(ledger) + 1000

        def load(producer=producer, wanted=wanted):
            while len(producer) < 200:
                producer.produce("ledger", os.urandom(1000), on_delivery=note)
            producer.poll(0.01)
            return len(ledger) >= wanted

        wait_until(load, "a thousand acknowledgements", pause_s=0)
        broker.kill()
        producer.purge()
        producer.flush(10)
        broker.start()

    stored = [value for _, value in consume(broker.bootstrap_servers, "ledger")]
    assert {offset: stored[offset] for offset in ledger} == ledger
    assert len(set(stored)) == len(stored)


def test_a_paused_broker_responds_only_when_it_is_resumed(broker):
    api_versions = bytes.fromhex("0000000a 0012 0000 00000001 0000")
    with socket.create_connection((broker.host, broker.port), timeout=1) as sock:
        broker.pause()
        broker.pause()
        sock.sendall(api_versions)
        with pytest.raises(TimeoutError):
            sock.recv(1)

        broker.resume()

        sock.settimeout(180)
        assert sock.recv(1)


def test_more_connections_than_select_takes_are_served_beside_the_metrics(broker, metrics_port):
    create(broker.bootstrap_servers, ["crowded"])
    with ExitStack() as stack:
        for _ in range(520):
            stack.enter_context(socket.create_connection((broker.host, broker.port)))

        produce(broker.bootstrap_servers, "crowded", records(3))

        with urllib.request.urlopen(f"http://127.0.0.1:{metrics_port}/metrics") as response:
            assert b"process_cpu_seconds_total" in response.read()


def test_clients_with_certificates_use_tls(tmp_path):
    authority = Authority(tmp_path)
    config = {"listeners": "SSL://127.0.0.1:0", "ssl.client.auth": "required", **authority.settings("node")}
    own = authority.issue("client")
    tls = {"security.protocol": "SSL", "ssl.ca.location": authority.file}
    tls |= {"ssl.certificate.location": own, "ssl.key.location": own}

    with Broker(config=config) as secured:
        produce(secured.bootstrap_servers, "secrets", sent := records(100, 10_000), tls)

        assert consume(secured.bootstrap_servers, "secrets", tls) == sent
        home = secured.home
    assert not os.path.exists(home)


def test_tiered_storage_is_refused_in_one_line():
    with pytest.raises(BrokerFailed) as raised, Broker(config={"remote.storage.url": "file:///bucket"}):
        pass

    assert str(raised.value).endswith("tiered storage needs Linux or macOS: on Windows, use it in WSL (wsl --install)")
    assert "\n" not in str(raised.value)


def test_the_boot_has_an_id_that_stays():
    assert system.boot_id() == system.boot_id() != ""


def test_a_read_only_file_is_not_taken_for_one_that_another_program_holds(tmp_path):
    source, target = tmp_path / "new", tmp_path / "old"
    source.touch()
    target.touch()
    with target.open(), pytest.raises(FileHeld):
        file_calls.rename(str(source), str(target))

    target.chmod(0o444)
    # Wine lets root replace a read-only file, so the file is open here too.
    with target.open(), pytest.raises(PermissionError, match="read-only"):
        file_calls.rename(str(source), str(target))


def test_a_refusal_by_every_address_of_a_name_is_explained(monkeypatch):
    with held_port() as held:
        address = ("127.0.0.1", held.getsockname()[1])
        entries = socket.getaddrinfo(*address, type=socket.SOCK_STREAM)
        monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: entries * 2)

        with pytest.raises(ConnectionRefusedError) as refusal:
            connecting.connect(address, 60)

    assert "unknown error" not in str(refusal.value).lower()
