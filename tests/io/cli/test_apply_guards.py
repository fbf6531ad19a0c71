"""What `odradek apply` never prunes, and when it may remove data."""

import json

import pytest

from odradek.io.client import Client
from odradek.io.client.link import Link
from odradek.io.testing import Broker, Cluster, held_port
from tests.support.applying import AUTHORIZER
from tests.support.waiting import wait_until

EVERYTHING = 'scope: {topics: ["*"], users: ["*"]}\n'
PRUNE_ALL = ("--prune", "--allow-topic-deletion", "--allow-shorter-retention", "--execute")


@pytest.fixture
def apply(odradek):
    return lambda text, *options: odradek("apply", "-", *options, stdin=text.encode())


@pytest.fixture
def broker(monkeypatch):
    with Broker(config=AUTHORIZER) as running:
        monkeypatch.setenv("ODRADEK_BROKERS", running.bootstrap_servers)
        yield running


@pytest.fixture
def secured(monkeypatch, tmp_path, request):
    """A node with SASL, which has a listener for controllers and so logs in as `node`. Each password is $TEA."""
    monkeypatch.setenv("TEA", "tea")
    (tmp_path / "password").write_text("tea")
    with held_port() as held:
        controller = f"127.0.0.1:{held.getsockname()[1]}"
        config = AUTHORIZER | {
            "listeners": f"SASL_PLAINTEXT://127.0.0.1:0,CONTROLLER://{controller}",
            "listener.security.protocol.map": "SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": f"1@{controller}",
            "node.id": "1",
            "sasl.username": "node",
            "sasl.password.file": str(tmp_path / "password"),
            "super.users": "User:node",
        }
        with Broker(config=config | getattr(request, "param", {})) as running:
            monkeypatch.setenv("ODRADEK_BROKERS", running.bootstrap_servers)
            yield running


def login(user):
    return "-Xsecurity.protocol=SASL_PLAINTEXT", f"-Xsasl.username={user}", "-Xsasl.password=tea"


def results(outcome):
    return {(row["resource"], row["property"]): row["result"] for row in outcome.objects}


def setting(odradek, topic, name):
    return odradek.ok("topic", "describe", topic, "--json", "--all-configs").objects[0]["configs"][name]


def test_system_topics_and_their_settings_stay(broker, apply, odradek):
    odradek.ok("topic", "create", "_schemas", "-c", "cleanup.policy=compact")
    odradek.ok("topic", "create", "__consumer_offsets", "-p", 1)
    odradek.ok("topic", "create", "scratch")

    outcome = apply(EVERYTHING + "topics: [{name: _schemas}]", *PRUNE_ALL, "--json")

    assert results(outcome) == {("topic scratch", "partitions"): "changed"}
    assert odradek.ok("topic", "list").lines == ["__consumer_offsets", "_schemas"]


@pytest.mark.parametrize("scope", ["", EVERYTHING])
def test_an_empty_file_prunes_nothing(broker, apply, odradek, scope):
    odradek.ok("topic", "create", "orders")

    outcome = apply(f"{scope}# The template has left this empty.\ntopics:\n", *PRUNE_ALL)

    assert (outcome.code, "declares nothing" in outcome.err) == (1, True)
    assert odradek.ok("topic", "list").lines == ["orders"]


@pytest.mark.parametrize(
    "text",
    [
        "",
        '{"$schema": "a", "topics": [{"name": "b"}]}',
        '{"x-a": 1, "topics": [{"name": "b"}]}',
        '{"replicas": 1, "create": "b"}',
    ],
)
def test_an_unusual_json_file_of_a_folder_is_not_skipped(at_broker, odradek, tmp_path, name, text):
    odradek.ok("topic", "create", name)
    (tmp_path / "a.yaml").write_text(f"scope: {{topics: [{name}]}}")
    (tmp_path / "b.json").write_text(text.replace('"b"', f'"{name}"'))

    odradek("apply", tmp_path, *PRUNE_ALL)

    assert name in odradek.ok("topic", "list").lines


def test_a_plan_that_changes_the_trash_states_what_is_lost(broker, apply, odradek):
    odradek.ok("broker", "alter", "--defaults", "-c", "log.trash.ms=2592000000")
    odradek.ok("topic", "create", "scratch")

    reset = apply("brokers: [{id: defaults, config: {}}]", "--prune", "--execute")
    deletion = apply("brokers: [{id: defaults, config: {log.trash.ms: 0}}]", "--prune", "--allow-topic-deletion")

    assert (reset.code, "the trash" in reset.err, "--allow-shorter-retention" in reset.err) == (1, True, True)
    assert "have committed for it, for good." in deletion.err


@pytest.mark.parametrize("config", ["log.cleaner.threads: {env: TEA}", "listener.name.a.ssl.key.password: oolong"])
def test_no_secret_is_in_the_preview_or_in_an_error(at_broker, apply, monkeypatch, config):
    monkeypatch.setenv("TEA", "oolong")

    outcome = apply(f"brokers: [{{id: defaults, config: {{{config}}}}}]")

    assert "(secret)" in outcome.out
    assert "oolong" not in outcome.out + outcome.err


def test_a_topic_stays_if_its_replacement_cannot_be_created(broker, apply, odradek):
    odradek.ok("topic", "create", "old")

    assert apply("topics: [{name: new, replicas: 3}]", *PRUNE_ALL).code == 1
    assert odradek.ok("topic", "list").lines == ["old"]


@pytest.mark.parametrize(
    ("own", "defaults", "needs_flag"),
    [
        ("retention.ms=30d", "", True),
        ("retention.ms=1d", "", False),
        ("retention.ms=-1", "", True),
        ("retention.bytes=1GB", "", False),
        ("cleanup.policy=compact", "", True),
        ("min.compaction.lag.ms=1d", "", True),
        ("max.message.bytes=1000", "", False),
        ("retention.ms=3d", "log.retention.ms: 1d", True),
    ],
)
def test_a_reset_needs_the_flag_if_the_inherited_value_keeps_less(
    at_broker, apply, odradek, name, own, defaults, needs_flag
):
    odradek.ok("topic", "create", name, "-c", own)
    text = f"scope: {{topics: [{name}]}}\ntopics: [{{name: {name}}}]\n"

    rows = apply(text + f"brokers: [{{id: defaults, config: {{{defaults}}}}}]", "--prune", "--json").objects

    assert rows[0]["declared"] is None
    assert ("needs" in rows[0], "consequence" in rows[0]) == (needs_flag, needs_flag)


def test_the_throttles_of_a_running_reassignment_stay(apply, odradek, monkeypatch):
    text = "topics: [{name: orders, partitions: 1, replicas: 1}]\nbrokers: [{id: 1, config: {}}]"
    with Cluster() as cluster:
        monkeypatch.setenv("ODRADEK_BROKERS", cluster.nodes[0].bootstrap_servers)
        apply(text, "--execute")
        odradek.ok("partition", "reassign", "orders:0=1", "--wait")
        cluster.nodes[2].stop()  # The move to node 3 then stays in progress.
        odradek.ok("partition", "reassign", "orders:0=3")
        odradek.ok("topic", "alter", "orders", "-c", "leader.replication.throttled.replicas=0:1")
        odradek.ok("broker", "alter", 1, "-c", "leader.replication.throttled.rate=1000")
        wait_until(lambda: setting(odradek, "orders", "leader.replication.throttled.replicas"), "the throttle")
        wait_until(lambda: len(odradek.ok("partition", "list", "--json").objects[0]["replicas"]) == 2, "the move")

        wait_until(lambda: "broker 3, which is not running" in apply(text).out, "the loss of node 3")

        outcome = apply(text, "--strict", *PRUNE_ALL)
        verdict = (
            "The cluster has what the file declares. Not compared: the settings of broker 3, which is not running."
        )
        assert (outcome.code, outcome.lines) == (0, [verdict])
        assert "throttled" not in odradek.ok("apply", "--export").out

        with Client(cluster.nodes[0].bootstrap_servers) as client:
            client.reassign(dict.fromkeys(client.reassignments())).checked()
        assert apply(text, "--strict").out.count("leader.replication.throttled.r") == 2


def test_the_logins_and_rights_of_the_nodes_and_of_the_command_stay(secured, apply):
    users = "".join(f"- {{name: {user}, password: {{env: TEA}}}}\n" for user in ("node", "ci", "intern"))
    acls = """
    - {allow: "User:ci", operations: [Alter, DescribeConfigs], cluster: true}
    - {allow: "User:*", operations: [Describe, DescribeConfigs], topic: "*"}
    - {allow: "User:*", operations: [Read], group: "*"}
    - {allow: "User:intern", operations: [All], cluster: true}
    """
    assert apply(f"users:\n{users}acls:{acls}", "--execute", *login("node")).code == 0

    outcome = apply(EVERYTHING, "--prune", "--execute", "--json", *login("ci"))

    assert outcome.code == 0, outcome.err
    by_result = {}
    for (resource, _), result in results(outcome).items():
        by_result.setdefault(result, set()).add(resource)
    assert by_result["kept"] == {"user node", "user ci", "ACL of User:ci"}
    assert results(outcome)["ACL of User:*", "DESCRIBE on topic *"] == "undeclared"
    assert results(outcome)["ACL of User:*", "READ on group *"] == "changed"
    assert by_result["changed"] == {"user intern", "ACL of User:intern", "ACL of User:*"}
    assert apply(EVERYTHING, "--strict", *login("ci")).code == 3


HIDDEN_LOGIN = {
    "listener.name.controller.scram-sha-512.sasl.jaas.config": (
        'org.apache.kafka.common.security.scram.ScramLoginModule required username="peer" password="tea";'
    )
}


@pytest.mark.parametrize("secured", [HIDDEN_LOGIN], indirect=True)
def test_no_user_is_pruned_while_the_login_of_the_nodes_is_hidden(secured, apply):
    users = "users: [{name: peer, password: {env: TEA}}, {name: intern, password: {env: TEA}}]"
    assert apply(users, "--execute", *login("node")).code == 0

    def pruned(*options):
        outcome = apply(EVERYTHING, "--prune", "--execute", "--json", *options, *login("node"))
        return {row["resource"]: row["result"] for row in outcome.objects}

    assert pruned() == {"user peer": "undeclared", "user intern": "undeclared"}
    assert pruned("--protect", "User:peer") == {"user peer": "kept", "user intern": "changed"}


def test_a_user_with_few_rights_learns_what_was_not_compared_and_what_would_fail(secured, apply, odradek):
    rights = '[{allow: "User:team", operations: [DescribeConfigs, Describe], topic: orders}]'
    setup = f"topics: [{{name: orders}}]\nusers: [{{name: team, password: {{env: TEA}}}}]\nacls: {rights}"
    odradek.ok("apply", "-", "--execute", *login("node"), stdin=setup.encode())

    outcome = apply("topics: [{name: orders}]", *login("team"))

    assert outcome.code == 0
    assert outcome.lines[-1].startswith("The cluster has what the file declares. Not compared: topics that this")
    assert apply("topics: [{name: orders}]", "--strict", *login("team")).code == 1
    assert apply("topics: [{name: orders, partitions: 2}]", *login("team")).code == 1
    assert odradek("apply", "--export", *login("team")).code == 1


def test_only_a_changed_declaration_shortens_a_retention(broker, apply, odradek):
    def job(retention, option="--allow-if-changed"):
        config = f"{{retention.ms: {retention}, max.message.bytes: 1000}}"
        code = apply(f"topics: [{{name: orders, config: {config}}}]", option, "--execute").code
        return code, int(setting(odradek, "orders", "retention.ms")) // 86_400_000

    odradek.ok("broker", "alter", "--defaults", "-c", "topic.policy.name.pattern=orders")
    odradek.ok("topic", "create", "orders")
    assert job("3d") == (0, 3)  # Nobody has chosen the inherited seven days.

    odradek.ok("topic", "alter", "orders", "-c", "retention.ms=30d", "-c", "max.message.bytes=2000")
    assert job("3d") == (0, 30)
    assert setting(odradek, "orders", "max.message.bytes") == "1000"

    assert [job("2d", "--remember"), job("2d", "--remember"), job("2d")] == [(1, 30), (1, 30), (0, 2)]


def test_the_first_run_that_remembers_keeps_a_retention_that_was_set_by_hand(broker, apply, odradek):
    odradek.ok("topic", "create", "orders", "-c", "retention.ms=30d")

    outcome = apply("topics: [{name: orders, config: {retention.ms: 3d}}]", "--allow-if-changed", "--execute")

    assert outcome.lines[-1] == "The cluster has what the file declares, except for 1 value that it keeps."
    assert setting(odradek, "orders", "retention.ms") == str(30 * 86_400_000)


def test_a_rule_for_topics_is_applied_to_the_replicas_that_earlier_steps_leave(apply, odradek, monkeypatch):
    with Cluster() as cluster:
        monkeypatch.setenv("ODRADEK_BROKERS", cluster.bootstrap_servers)
        odradek.ok("topic", "create", "thin", "-r", 1, "-p", 1)
        odradek.ok("broker", "alter", "--defaults", "-c", "topic.policy.min.replication.factor=3")
        wait_until(lambda: apply("topics: [{name: thin, partitions: 2}]").code == 1, "the rule")

        def codes(fields, *options):
            return [apply(f"topics: [{{name: thin, {fields}}}]", *options, *more).code for more in ([], ["--execute"])]

        assert codes("replicas: 4") == [1, 1]
        assert codes("replicas: 3, partitions: 2") == [3, 0]
        assert codes("replicas: 2", "--allow-fewer-replicas") == [1, 1]


def test_an_unchanged_file_takes_few_requests(broker, apply, monkeypatch):
    names = [f"topic-{number}" for number in range(300)]
    with Client(broker.bootstrap_servers) as client:
        client.create_topics(names, partitions=1, configs={"retention.ms": "1000"}).checked()
    text = json.dumps({"topics": [{"name": name, "config": {"retention.ms": "1s"}} for name in names]})
    requests = []
    send = Link.send
    monkeypatch.setattr(Link, "send", lambda link, body, **more: requests.append(body) or send(link, body, **more))

    assert apply(text, "--strict").lines == ["The cluster matches the file."]
    assert 3 < len(requests) < 20


def test_pruning_never_ends_the_protection_of_a_topic(broker, apply, odradek):
    odradek.ok("topic", "create", "ledger", "-c", "deletion.protection=true")

    codes = [apply(f"topics: [{{name: {name}}}]", "--strict", *PRUNE_ALL).code for name in ("ledger", "legder")]

    assert codes == [0, 1]
    assert setting(odradek, "ledger", "deletion.protection") == "true"


def test_pruning_the_dead_letter_topic_of_a_group_has_a_warning(broker, apply, odradek):
    odradek.ok("group", "alter", "workers", "-c", "errors.deadletterqueue.topic.name=dlq.jobs")

    outcome = apply("groups: [{name: workers, config: {share.delivery.count.limit: 3}}]", "--prune")

    assert "gets no dead letter" in outcome.err


def test_a_declared_value_ends_a_protection_with_a_warning_that_names_the_cluster(broker, apply, odradek):
    odradek.ok("topic", "create", "ledger", "-c", "deletion.protection=true")

    outcome = apply("topics: [{name: ledger, config: {deletion.protection: false}}]", "--execute")

    assert setting(odradek, "ledger", "deletion.protection") == "false"
    assert broker.bootstrap_servers in outcome.err
    assert "The protection of deletion.protection ends" in outcome.err


@pytest.mark.parametrize(("remembered", "expected"), [("other", "-1"), ("ledger", "86400000")])
def test_only_an_earlier_declaration_of_the_same_topic_shows_a_change(broker, apply, odradek, remembered, expected):
    odradek.ok("topic", "create", "ledger", "-c", "retention.ms=-1")
    apply(f"topics: [{{name: {remembered}}}]", "--allow-if-changed", "--execute")

    apply("topics: [{name: ledger, config: {retention.ms: 1d}}]", "--allow-if-changed", "--execute")

    assert setting(odradek, "ledger", "retention.ms") == expected


@pytest.mark.parametrize("text", ["cluster_id: ID\ntopics: [{name: a}]", '{"cluster_id": "ID"}\n{"create": "a"}'])
def test_a_file_that_names_its_cluster_is_applied_to_no_other(broker, apply, odradek, text):
    with Client(broker.bootstrap_servers) as client:
        cluster_id = client.cluster(()).id

    refused = apply(text, "--execute")

    assert (refused.code, cluster_id in refused.err, odradek.ok("topic", "list").lines) == (1, True, [])
    assert apply(text.replace("ID", cluster_id), "--execute").code == 0


def test_an_excluded_topic_is_neither_drift_nor_pruned(broker, apply, odradek):
    odradek.ok("topic", "create", "shop-changelog", "shop-scratch")
    scope = '{"scope": {"topics": ["shop"], "exclude": {"topics": ["*-changelog"]}}}\n{"create": "shop"}'

    assert apply(scope, "--strict", *PRUNE_ALL).code == 0
    assert odradek.ok("topic", "list").lines == ["shop", "shop-changelog"]


def test_a_team_without_rights_on_the_cluster_prunes_its_own_scope(secured, apply):
    rights = '[{allow: "User:team", operations: [All], topic: shop., prefixed: true}]'
    setup = f"topics: [{{name: shop.old}}]\nusers: [{{name: team, password: {{env: TEA}}}}]\nacls: {rights}"
    assert apply(setup, "--execute", *login("node")).code == 0
    text = "scope: {topics: [shop.], groups: [shop-]}\ntopics: [{name: shop.new}]\n"

    outcome = apply(text, "--strict", *PRUNE_ALL, *login("team"))

    assert (outcome.code, "ACLs, which this user may not list" in outcome.lines[-1]) == (0, True), outcome.err
    assert apply(f"{text}acls: {rights}", "--strict", *login("team")).code == 1


def test_two_entries_give_rights_to_one_user_but_not_two_logins(broker, apply, monkeypatch):
    monkeypatch.setenv("TEA", "tea")
    first = "users: [{name: app, password: {env: TEA}, produce: [a]}]\n---\n"

    planned = results(apply(first + "users: [{name: app, consume: [b]}]", "--json"))

    assert {"WRITE on topic a", "READ on topic b", "SCRAM-SHA-512 password"} <= {name for _, name in planned}
    assert "with another login" in apply(first + "users: [{name: app, password: {env: COFFEE}}]").err


def test_a_file_of_strimzi_gets_advice(apply):
    assert "translate each KafkaTopic" in apply("apiVersion: kafka.strimzi.io/v1beta2\nkind: KafkaTopic").err


@pytest.mark.parametrize("config", [{"log.retention.ms": "-1"}, {"log.retention.hours": "1000"}, {}])
def test_an_export_names_a_retention_that_topics_inherit_from_the_brokers_files(odradek, config):
    with Broker(config=config) as running:
        odradek.ok("topic", "create", "ledger", "-b", running.bootstrap_servers)
        export = odradek.ok("apply", "--export", "-b", running.bootstrap_servers)

    assert ("retention.ms=" in export.out, "retention.ms=" in export.err) == (bool(config), bool(config))


def test_an_export_in_json_names_the_protections_in_the_brokers_files(odradek):
    with Broker(config={"offsets.retention.minutes": "500000", "delete.topic.enable": "false"}) as running:
        export = odradek.ok("apply", "--export", "--json", "-b", running.bootstrap_servers)

    assert "delete.topic.enable=false, offsets.retention.minutes=500000" in export.err


def test_pruning_the_last_acl_of_a_topic_warns_that_it_is_open_unless_another_is_declared(odradek, apply):
    text = "scope: {topics: [pay]}\ntopics: [{name: pay}]\n"
    with Broker(config=AUTHORIZER | {"allow.everyone.if.no.acl.found": "true"}) as running:
        at = ("-b", running.bootstrap_servers)
        odradek.ok("acl", "add", "--allow-principal", "User:a", "--operation", "Read", "--topic", "pay", *at)

        assert "admits every user" in apply(text, "--prune", *at).err
        assert "admits every user" not in apply(text + "users: [{name: b, consume: [pay]}]", "--prune", *at).err


def test_a_change_without_consent_is_previewed_but_not_announced_as_made(broker, apply, odradek):
    odradek.ok("topic", "create", "ledger")
    text = "topics: [{name: ledger, config: {retention.ms: 1d}}]"

    assert "This removes or changes" in apply(text).err
    assert "This removes or changes" not in apply(text, "--execute").err


@pytest.mark.parametrize("secured", [HIDDEN_LOGIN], indirect=True)
def test_no_right_that_a_node_may_need_is_pruned_while_the_login_of_the_nodes_is_hidden(secured, apply):
    acls = """acls:
    - {allow: "User:peer", operations: [ClusterAction], cluster: true}
    - {allow: "User:*", operations: [ClusterAction], cluster: true}
    - {allow: "User:intern", operations: [Describe], cluster: true}
    """
    assert apply(acls, "--execute", *login("node")).code == 0

    outcome = apply(EVERYTHING, "--prune", "--execute", "--json", *login("node"))

    found = {
        row["resource"].removeprefix("ACL of User:"): row["result"]
        for row in outcome.objects
        if "ACL" in row["resource"]
    }
    assert found == {"peer": "undeclared", "*": "undeclared", "intern": "changed"}


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        (PRUNE_ALL, "name a FILE"),
        (("--export", *PRUNE_ALL), "only print"),
        (("-", "--allow-topic-deletion", "--execute"), "has no effect without --prune"),
    ],
)
def test_an_incomplete_request_to_prune_deletes_nothing(odradek, broker, words, complaint):
    odradek.ok("topic", "create", "orders")

    result = odradek("apply", *words, stdin=EVERYTHING.encode())

    assert result.code == 2
    assert complaint in result.err
    assert odradek.ok("topic", "list").lines == ["orders"]
