"""What will fail after a move is named before the promotion, and nothing else is."""

import gzip
from unittest.mock import MagicMock

import pytest

from odradek.core.records.batch import GZIP, HEADER_BYTES, parse
from odradek.core.records.build import build, with_packed
from odradek.core.records.read import Record
from odradek.core.records.validate import Rules
from odradek.core.security.acl import Acl
from odradek.io.client.admin.configs import ConfigEntry
from odradek.io.testing import Broker
from odradek.io.tools.mirror.forecast import Forecast, refusal_of, unsupported
from tests.support.mirroring import MirrorProcess
from tests.support.waiting import wait_until


def test_each_command_names_the_topic_whose_batches_the_target_will_refuse(odradek, tmp_path):
    with Broker() as old, Broker(config={"limits.decompressed.batch.bytes": "10000"}) as new:
        for topic, size in (("state", 20_000), ("events", 5000)):
            odradek.ok("topic", "create", topic, "-b", old.bootstrap_servers)
            odradek.ok("produce", topic, "-k", "a", "-z", "gzip", "-b", old.bootstrap_servers, stdin=b"x" * size)
        both = ("--from", old.bootstrap_servers, "-b", new.bootstrap_servers)
        with MirrorProcess(tmp_path, *both, "--interval", "0.2") as mirror:
            odradek.ok("mirror", "status", "--wait", "100", "-b", new.bootstrap_servers)
            wait_until(lambda: "after the move" in mirror.log(), "the warning")
            refused = [odradek("mirror", verb, *both) for verb in ("verify", "promote")]
            assert "promoted" not in odradek.ok("mirror", "status", "-b", new.bootstrap_servers).out
            accepted = [odradek.ok("mirror", verb, *both, "--accept-problems") for verb in ("verify", "promote")]

    assert [outcome.code for outcome in refused] == [1, 1]
    for output in (mirror.log(), *(outcome.err for outcome in (*refused, *accepted))):
        assert output.count("after the move") == 1
        assert "a producer of state will fail" in output
        assert "limits.decompressed.batch.bytes" in output


def test_data_that_only_java_reads_is_named_and_the_gaps_of_compaction_are_not():
    plain = build([Record(0, 5, b"k", b"value")])
    members = gzip.compress(plain[HEADER_BYTES:-3]) + gzip.compress(plain[-3:])
    compacted = build([Record(0, 5, b"a", b"1"), Record(7, 5, b"b", b"2")])

    assert "gzip" in refusal_of(memoryview(with_packed(parse(plain), members, GZIP)), Rules(walk=True))
    assert refusal_of(memoryview(compacted), Rules(walk=True)) is None


@pytest.mark.parametrize(
    ("name", "missed", "innocent"),
    [
        ("listener.name.out.sasl.enabled.mechanisms", "PLAIN,GSSAPI", "PLAIN"),
        ("group.consumer.assignors", "uniform,com.shop.Assignor", "range"),
        ("transaction.two.phase.commit.enable", "true", "false"),
        ("authorizer.class.name", "com.shop.Authorizer", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("create.topic.policy.class.name", "com.shop.Policy", None),
        ("max.connections.per.ip.overrides", "shop:5", "127.0.0.1:5"),
    ],
)
def test_a_setting_that_clients_will_miss_is_named(name, missed, innocent):
    entries = [ConfigEntry(name, value, "STATIC_BROKER_CONFIG", False, False, True, ()) for value in (missed, innocent)]

    (warning,) = unsupported(entries)

    assert f"{name}={missed}" in warning


def test_an_acl_that_only_kafka_stores_is_named(monkeypatch):
    monkeypatch.setattr(Forecast, "_broker_settings", lambda self, client: [])
    source = MagicMock()
    source.list_acls.return_value = [
        Acl(resource_type=2, name="orders", pattern_type=3, principal="User:shop", host=host, operation=3, permission=3)
        for host in ("*", "shop-1")
    ]

    forecast = Forecast(source, source, ())

    assert forecast.problems() == []  # It matches no client at the source either.
    (warning,) = forecast.warnings
    assert "'shop-1' is not an IP address" in warning
