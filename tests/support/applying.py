"""Scenarios for `odradek apply` that any Kafka with an authorizer must pass."""

import json

import yaml

from odradek.io.cli.commands import main
from tests.support.waiting import wait_until

AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}


def write_lines(path, *lines):
    path.write_text("".join(f"{json.dumps(line)}\n" for line in lines))
    return str(path)


def check_applying(brokers, directory, capfd):
    """Create one resource of each kind, and then change them. A cluster may show a change some time after making it."""

    def apply(*options):
        file = write_lines(directory / "cluster.jsonl", *lines)
        code = main(["apply", file, "-b", brokers, "--json", *options])
        rows = map(json.loads, capfd.readouterr().out.splitlines())
        return code, {(row["resource"], row["property"]) for row in rows if row["result"] in ("differs", "failed")}

    def wait_for(expected):
        wait_until(apply, f"the outcome {expected}", accept=lambda outcome: outcome == expected)

    (directory / "password").write_text("secret\n")
    configs = {"retention.ms": "3d", "cleanup.policy": "compact, delete", "min.cleanable.dirty.ratio": ".50"}
    topic = {"create": "applied", "partitions": 2, "replicas": 1, "configs": configs}
    quota = {"producer_byte_rate": 1048576}
    lines = [
        topic,
        {"broker": "defaults", "configs": {"log.cleaner.backoff.ms": 14000}},
        {"group": "applied", "configs": {"share.auto.offset.reset": "earliest"}},
        {"user": "applied", "password": {"file": "password"}},
        {"allow": "User:applied", "operations": ["Write", "DescribeConfigs"], "topic": "applied-", "prefixed": True},
        {"quota": quota, "user": "applied", "client": None},
    ]
    code, missing = apply()
    assert (code, len({resource for resource, _ in missing})) == (3, len(lines))
    assert apply() == (3, missing)
    assert apply("--execute") == (0, set())
    wait_for((0, set()))

    topic["partitions"] = 3
    configs["retention.ms"] = "1d"
    quota["producer_byte_rate"] = 1024
    assert apply("--execute") == (1, {("topic applied", "retention.ms")})
    wait_for((3, {("topic applied", "retention.ms")}))
    assert apply("--execute", "--allow-shorter-retention") == (0, set())
    wait_for((0, set()))

    lines[:] = [{"broker": "defaults", "configs": {"log.retention.ms": "1h"}}]
    assert apply("--execute") == (1, {("broker defaults", "log.retention.ms")})

    lines[:] = [{"group": "applied", "configs": {"consumer.session.timeout.ms": 50000}}]
    assert main(["group", "alter", "applied", "-c", "consumer.session.timeout.ms=50s", "-b", brokers]) == 0
    assert capfd.readouterr().out == "Completed updating config for group applied.\n"
    wait_for((0, set()))


PRODUCTION = """
brokers:
  - {id: defaults, config: {log.cleaner.backoff.ms: 14s}}
topics:
  - {name: shop.orders, partitions: 3, config: {retention.ms: 30d, retention.bytes: 10GB}}
  - {name: shop.prices, partitions: 1, replicas: 1, config: {cleanup.policy: compact}}
  - {name: "010", partitions: 1}
groups:
  - {name: shop-workers, config: {share.auto.offset.reset: earliest}}
users:
  - {name: shop-app, password: {env: PASSWORD_SHOP_APP}, produce: [shop.orders], groups: ["shop-*"]}
acls:
  - {deny: "User:shop-app", operations: [Delete, Alter], topic: shop., prefixed: true, host: 127.0.0.2}
  - {allow: "User:no", operations: [Read], topic: "010"}
quotas:
  - {user: shop-app, client: null, quota: {producer_byte_rate: 1MiB}}
"""
SHOP_SCOPE = "scope: {topics: [shop.], groups: [shop-], users: [shop-]}\n"
CHANGES_BY_HAND = (
    "topic alter shop.orders -c max.message.bytes=2000",
    "topic alter shop.prices -c delete.retention.ms=9d",
    "topic create shop.scratch -p 2",
    "topic create billing.scratch",
    "acl add --allow-principal User:* --operation All --topic shop.orders",
    "acl add --allow-principal User:audit --operation Read --topic *",
    "acl add --allow-principal User:billing --operation Read --topic billing.scratch",
    "acl add --allow-principal User:ANONYMOUS --operation Describe --topic shop.prices",
)
DRIFT_IN_SCOPE = {
    ("topic shop.orders", "max.message.bytes"),
    ("topic shop.prices", "delete.retention.ms"),
    ("topic shop.scratch", "partitions"),
    ("user shop-intern", "SCRAM-SHA-256 password"),
    ("quota of user shop-intern", "consumer_byte_rate"),
    ("group shop-old", "share.auto.offset.reset"),
    ("ACL of User:*", "ALL on topic shop.orders"),
    ("ACL of User:audit", "READ on topic *"),
}
DRIFT_ELSEWHERE = {("topic billing.scratch", "partitions"), ("ACL of User:billing", "READ on topic billing.scratch")}


class Operator:
    """An `Operator` runs commands against one cluster, which may show a change some time after making it."""

    def __init__(self, brokers, directory, capfd):
        self._brokers = brokers
        self._file = directory / "cluster.yaml"
        self._capfd = capfd
        self.errors = ""
        """What the last command has written to standard error."""

    def run(self, *words):
        code = main([*words, "-b", self._brokers])
        output = self._capfd.readouterr()
        self.errors = output.err
        return code, output.out

    def apply(self, text, *options):
        """Return the exit code, and the (resource, property) of the rows for each result."""
        self._file.write_text(text)
        code, output = self.run("apply", str(self._file), "--json", *options)
        results = {}
        for row in map(json.loads, output.splitlines()):
            results.setdefault(row["result"], set()).add((row["resource"], row["property"]))
        return code, results

    def wait_for(self, expected, action, *arguments):
        """Wait until several runs in a row, which may reach different brokers, give the expected outcome."""
        wait_until(
            lambda: [action(*arguments) for _ in range(2)],
            f"the outcome {expected}",
            0.2,
            accept=lambda outcomes: outcomes == [expected] * 2,
            details=lambda: self.errors,
        )

    def execute(self, text, *options):
        """Run the preview and then the changes, and check that they agree. Returns what was changed."""
        code, preview = self.apply(text, *options)
        assert code == 3, (preview, self.errors)
        code, results = self.apply(text, *options, "--execute")
        assert (code, results["changed"]) == (0, preview["differs"] | preview.get("unknown", set())), self.errors
        return preview["differs"]


def check_export_drift_and_pruning(brokers, directory, capfd, monkeypatch):
    """Export a cluster, change it by hand, prune it, empty it, and build it again from the export. The cluster must be
    new, and this client a super user."""
    operator = Operator(brokers, directory, capfd)
    with monkeypatch.context() as environment:
        environment.setenv("PASSWORD_SHOP_APP", "tea-and-biscuits")
        operator.execute(PRODUCTION)
    production = PRODUCTION.replace("{env: PASSWORD_SHOP_APP}", "{env: PASSWORD_SHOP_APP, optional: true}")
    operator.wait_for((0, {}), operator.apply, production, "--strict")
    code, exported = operator.run("apply", "--export")
    assert code == 0
    assert "tea-and-biscuits" not in exported
    orders = yaml.safe_load(exported)["topics"][1]
    assert (orders["partitions"], orders["config"]) == (3, {"retention.ms": "30d", "retention.bytes": "10GB"})
    assert operator.apply(exported, "--strict") == (0, {})

    _check_drift_and_pruning(operator, exported, directory)

    everything = 'scope: {topics: ["*"], groups: ["*"], users: ["*"]}\nbrokers: [{id: defaults, config: {}}]'
    operator.execute(everything, "--prune", "--allow-topic-deletion")
    assert operator.run("acl", "remove", "--principal", "User:ANONYMOUS")[0] == 0
    operator.wait_for(set(), lambda: _sections(operator.run("apply", "--export")[1]) - {"brokers"})

    monkeypatch.setenv("PASSWORD_SHOP_APP", "coffee")
    operator.execute(exported)
    operator.wait_for((0, exported), operator.run, "apply", "--export")


def _check_drift_and_pruning(operator, exported, directory):
    for command in CHANGES_BY_HAND:
        assert operator.run(*command.split())[0] == 0, operator.errors
    (directory / "password").write_text("intern")
    by_hand = """
        users: [{name: shop-intern, password: {file: password}, mechanisms: [SCRAM-SHA-256]}]
        quotas: [{user: shop-intern, quota: {consumer_byte_rate: 1000}}]
        groups: [{name: shop-old, config: {share.auto.offset.reset: earliest}}]
    """
    operator.execute(by_hand)
    own_right = {"kept": {("ACL of User:ANONYMOUS", "DESCRIBE on topic shop.prices")}}
    operator.wait_for(
        (3, {"undeclared": DRIFT_IN_SCOPE | DRIFT_ELSEWHERE, **own_right}), operator.apply, exported, "--strict"
    )
    assert operator.apply(exported) == (0, {})
    assert "undeclared topic billing.scratch" in operator.errors
    scoped = SHOP_SCOPE + exported
    assert operator.apply(scoped, "--strict") == (3, {"undeclared": DRIFT_IN_SCOPE, **own_right})

    # Without a scope no user or ACL is pruned, and without its flag no topic.
    pruned = operator.apply(exported, "--prune")[1]["differs"]
    assert {resource.split()[0] for resource, _ in pruned} == {"topic", "group", "quota"}
    assert ("topic shop.scratch", "partitions") not in pruned

    # The reset of delete.retention.ms lacks its flag, and then nothing is removed either.
    code, results = operator.apply(scoped, "--prune", "--allow-topic-deletion", "--execute")
    assert (code, results["changed"]) == (1, {("topic shop.orders", "max.message.bytes")})
    assert "--allow-shorter-retention" in operator.errors
    remaining = DRIFT_IN_SCOPE - results["changed"]
    operator.wait_for((0, {"undeclared": remaining, **own_right}), operator.apply, scoped)

    beyond_scope = {("ACL of User:audit", "READ on topic *")}
    options = ("--prune", "--allow-topic-deletion", "--allow-shorter-retention")
    assert operator.execute(scoped, *options) == remaining - beyond_scope
    assert "This deletes topic shop.scratch" in operator.errors
    operator.wait_for(
        (3, {"undeclared": beyond_scope | DRIFT_ELSEWHERE, **own_right}), operator.apply, exported, "--strict"
    )


def _sections(exported):
    return {section for section, entries in yaml.safe_load(exported).items() if entries}
