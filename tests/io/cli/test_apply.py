"""`odradek apply`, and the same declarations in a file for `--init`."""

import json

import pytest

from odradek.core.security.acl import Acl, Operation, PatternType, Permission, ResourceType
from odradek.io.client import Client
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import SERVE, Broker, Cluster, held_port
from tests.support.applying import AUTHORIZER, PRODUCTION, check_applying, check_export_drift_and_pruning, write_lines


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    init = write_lines(
        tmp_path_factory.mktemp("apply") / "init.jsonl",
        {"quota": {"consumer_byte_rate": 4096}, "client": "first"},
        {"deny": "User:first", "operations": ["All"], "cluster": True},
    )
    with Broker(config=AUTHORIZER, command=(*SERVE, f"--init={init}")) as running:
        yield running


@pytest.fixture
def apply(odradek, broker, tmp_path, monkeypatch):
    monkeypatch.setenv("ODRADEK_BROKERS", broker.bootstrap_servers)
    return lambda lines, *options: odradek("apply", write_lines(tmp_path / "file", *lines), *options)


def test_each_kind_of_resource_is_compared_created_and_changed(broker, tmp_path, capfd):
    check_applying(broker.bootstrap_servers, tmp_path, capfd)


def test_three_nodes_are_exported_drift_and_are_pruned(tmp_path, capfd, monkeypatch):
    with Cluster(config=AUTHORIZER) as cluster:
        check_export_drift_and_pruning(cluster.bootstrap_servers, tmp_path, capfd, monkeypatch)


def test_what_init_has_created_stays_although_the_file_lacks_it(apply, odradek):
    assert apply([{"quota": {"producer_byte_rate": 1}, "client": "first"}], "--execute").code == 0

    assert "4096" in odradek.ok("quota", "list").out
    assert "User:first" in odradek.ok("acl", "list").out


def test_it_goes_on_after_errors_and_writes_no_records(apply, odradek):
    odradek.ok("topic", "create", "wide", "-p", 3)
    lines = [
        {"create": "wide", "partitions": 2},
        {"create": "wrong", "configs": {"retention.ms": "soon"}},
        {"user": "shop", "password": {"env": "NO_SUCH_VARIABLE"}},
        {"subject": "s", "file": "missing.avsc"},
        {"create": "right"},
        {"topic": "right", "value": "tea"},
    ]
    for options in ([], ["--execute"]):
        outcome = apply(lines, *options)
        assert outcome.code == 1
        assert [number for number in range(1, 7) if f"line {number}: " in outcome.err] == [1, 2, 3, 4, 6]

    assert odradek.ok("consume", "right", "-e").out == ""


def test_an_invalid_line_changes_nothing(apply, odradek):
    assert apply([{"create": "early"}, {"group": "g"}], "--execute").code == 1
    assert "early" not in odradek.ok("topic", "list").lines


def test_an_unreachable_cluster_is_one_error(apply):
    with held_port() as port:
        outcome = apply([{"create": "a"}, {"create": "b"}], "-b", f"127.0.0.1:{port.getsockname()[1]}")

    assert (outcome.code, len(outcome.err.splitlines())) == (1, 1)


@pytest.mark.parametrize(
    ("before", "after", "is_refused"),
    [
        ({}, {"retention.ms": "6d"}, True),
        ({}, {"retention.ms": -1}, False),
        ({}, {"retention.bytes": 10**12}, True),
        ({"retention.ms": -1}, {"retention.ms": "900d"}, True),
        ({"cleanup.policy": "compact"}, {"cleanup.policy": "delete"}, True),
        ({}, {"cleanup.policy": "delete,compact"}, True),
        ({"cleanup.policy": "compact,delete"}, {"cleanup.policy": "compact"}, False),
    ],
)
def test_only_settings_that_delete_records_need_the_flag(apply, name, before, after, is_refused):
    assert apply([{"create": name, "configs": before}], "--execute").code == 0

    outcome = apply([{"create": name, "configs": after}], "--execute")

    assert (outcome.code, "--allow-shorter-retention" in outcome.err) == (is_refused, is_refused)
    assert outcome.err.startswith("Warning: ") == is_refused


def test_replicas_are_added_freely_and_removed_only_with_the_flag(apply, at_cluster, name):
    def execute(replicas, *options):
        return apply([{"create": name, "replicas": replicas}], "--execute", *options).code

    assert [execute(1), execute(3), execute(2), execute(2, "--allow-fewer-replicas")] == [0, 0, 1, 0]


def test_a_schema_is_registered_once_and_an_incompatible_one_fails_the_preview(apply, broker, tmp_path):
    lines = [{"subject": "orders-value", "file": "order.avsc", "compatibility": "FULL"}]
    (tmp_path / "order.avsc").write_text(json.dumps("int"))
    with SchemaRegistry(lambda: Client(broker.bootstrap_servers)) as registry:
        option = f"--registry={registry.url}"
        assert [apply(lines, option, *more).code for more in ([], ["--execute"], [])] == [3, 0, 0]
        (tmp_path / "order.avsc").write_text(json.dumps("long"))
        assert "incompatible" in apply(lines, option).err


def test_init_adapts_a_production_file_to_one_node_without_rights(odradek, tmp_path):
    more = """
brokers:
  - {id: defaults, config: {topic.policy.min.replication.factor: 3, min.insync.replicas: 2}}
  - {id: 7, config: {log.cleaner.threads: 2}}
"""
    (tmp_path / "cluster.yaml").write_text(PRODUCTION.partition("14s}}")[2] + more)
    archive = "topics: [{name: archive, replicas: 3, config: {remote.storage.enable: true, min.insync.replicas: 2}}]"
    (tmp_path / "archive.yaml").write_text(
        f"{archive}\nrecords: [{{topic: archive, key: 010, value: {{a: no, b: 1e3}}}}]"
    )

    with Broker(command=(*SERVE, f"--init={tmp_path}")) as node:
        address = f"-b{node.bootstrap_servers}"
        assert odradek.ok("consume", "archive", "-e", "-f", "%k=%v", address).out == '010={"a":"no","b":1e3}'
        assert odradek.ok("topic", "list", address).lines == ["010", "archive", "shop.orders", "shop.prices"]
        assert "shop-app" in odradek.ok("quota", "list", address).out
        for adaptation in ("replication factor is 1", "no broker 7", "no bucket", "ACLs are skipped", "shop-app"):
            assert adaptation in node.log()


def test_a_duration_is_shown_with_its_unit_and_months_are_refused(apply, name):
    assert "360000 (6 min)" in apply([{"create": name, "configs": {"retention.ms": "6m"}}]).out
    assert "6m for minutes, or 180d for months" in apply([{"create": name, "configs": {"retention.ms": "6M"}}]).err
    assert "GiB" in apply([{"create": name, "configs": {"retention.bytes": "10G"}}]).err


def test_acl_add_refuses_a_topic_that_nothing_can_match_and_warns_of_other_stars(apply, odradek):
    add = ("acl", "add", "--deny-principal", "User:star", "--operation", "Read")

    refused = odradek(*add, "--topic", "payroll-*")

    assert (refused.code, "--prefixed" in refused.err) == (2, True)
    assert "--prefixed" in odradek.ok(*add, "--group", "payroll-*").err


def test_the_export_leaves_out_an_acl_without_effect_and_says_so(apply, broker, odradek):
    acl = Acl(ResourceType.TOPIC, "payroll-*", PatternType.LITERAL, "User:old", "*", Operation.READ, Permission.DENY)
    with Client(broker.bootstrap_servers) as client:
        client.create_acls([acl])

    exported = odradek("apply", "--export")

    assert exported.code == 1
    assert "User:old" in exported.err
    assert "undeclared ACL of User:old" in odradek.ok("apply", "-", stdin=exported.bytes).out
