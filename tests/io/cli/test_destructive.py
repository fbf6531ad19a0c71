"""A destructive step names its cluster and its consequences, and changes only what the user has named."""

import os
import re

import pytest

from odradek.core.config.shares import COPY, DEAD_LETTERS
from odradek.io.base.masking import MASK
from odradek.io.broker import serve
from odradek.io.broker.storage.datadir import NODE_FILE_NAME
from odradek.io.cli.services import console
from odradek.io.testing import Broker

OPEN_WITHOUT_ACLS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}


@pytest.fixture(scope="module")
def broker():
    with Broker(config=OPEN_WITHOUT_ACLS) as running:
        yield running


@pytest.fixture
def run(odradek, broker, name, tmp_path, monkeypatch):
    """Run a line with the current profile live-eu. NAME stands for a topic that has one record."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.delenv("ODRADEK_BROKERS", raising=False)
    monkeypatch.delenv("ODRADEK_PROFILE")
    odradek.ok("profile", "create", "live-eu", "-b", broker.bootstrap_servers)
    odradek.ok("profile", "use", "live-eu")
    odradek.ok("produce", name, stdin=b"entry\n")
    return lambda line: odradek(*line.replace("NAME", name).split())


@pytest.mark.parametrize(
    ("lines", "words"),
    [
        (["topic delete NAME --json"], "for at most 60 min"),
        (["topic delete NAME", "trash empty NAME"], "cannot be undone"),
        (["topic delete-records NAME --before end"], "up to 1 record"),
        (["topic alter NAME -p 2"], "cannot be removed again"),
        (["topic alter NAME -c retention.ms=7"], "7 days are 604800000 (7d). Setting retention.ms=604800000 again"),
        (
            ["topic alter NAME -c deletion.protection=true", "topic alter NAME --delete-config deletion.protection"],
            "deletion.protection ends",
        ),
        (["topic alter NAME -c durability=sync", "topic alter NAME -c durability=interval"], "a power failure"),
        (
            [
                "broker alter --defaults -c topic.policy.name.pattern=.+",
                "broker alter --defaults --delete-config topic.policy.name.pattern",
            ],
            "any name",
        ),
        (["broker alter --defaults -c log.set.aside.ms=1h"], "the trash is erased sooner"),
        (["broker alter --defaults -c log.retention.bytes=1GB"], "every topic that inherits"),
        (["group reset-offsets NAME --topic NAME --to latest"], "does not keep the old offsets"),
        (["group reset-offsets NAME --topic NAME --to latest --execute", "group delete NAME"], "cannot be undone"),
        (
            [f"group alter NAME -c {DEAD_LETTERS}=dlq.a", f"group alter NAME --delete-config {DEAD_LETTERS}"],
            "no dead letter",
        ),
        ([f"group alter NAME -c {COPY}=true", f"group alter NAME -c {COPY}=false"], "lack the key and the value"),
        (["quota set --user NAME producer_byte_rate=1MB", "quota remove --user NAME"], "more general quota"),
        (
            ["acl add --allow-principal User:a --operation Read --topic NAME", "acl remove --topic NAME"],
            "admits every user",
        ),
    ],
)
def test_a_destructive_step_names_its_cluster_and_its_consequence(run, broker, lines, words):
    *_, last = outcomes = [run(line) for line in lines]

    assert [outcome.err for outcome in outcomes if outcome.code] == []
    assert f"Cluster {broker.bootstrap_servers} (profile live-eu): " in last.err
    assert words in last.err
    assert "live-eu" not in last.out


@pytest.mark.parametrize(
    "line",
    [
        "topic alter NAME -c retention.ms=30d -c deletion.protection=true -c min.compaction.lag.ms=1h",
        "topic alter NAME -c deletion.protection=false --delete-config min.insync.replicas",
        "topic alter NAME -c durability=sync",
        f"group alter NAME -c {DEAD_LETTERS}=dlq.a -c {COPY}=false",
        f"group alter NAME --delete-config {DEAD_LETTERS}",
        "topic delete NAME-absent --if-exists",
    ],
)
def test_a_step_that_destroys_nothing_has_no_warning(run, line):
    outcome = run(line)

    assert (outcome.code, outcome.err) == (0, "")


def test_no_restore_is_offered_while_the_trash_is_off(run):
    run("broker alter --defaults -c log.trash.ms=0")
    warning = run("topic delete NAME").err
    run("broker alter --defaults --delete-config log.trash.ms")

    assert "cannot be undone" in warning
    assert "restore" not in warning


def test_a_plain_name_removes_no_prefixed_acl_and_a_principal_removes_all(run):
    rule = "--deny-principal User:NAME --operation Read --topic NAME-pay"
    run(f"acl add {rule}")
    run(f"acl add {rule} --prefixed")

    preview, removal, again = (run(f"acl remove {rule} --json {flag}") for flag in ("--dry-run", "", ""))

    assert [acl["pattern"] for acl in preview.objects + removal.objects] == ["LITERAL"] * 2
    assert "A DENY ends" in removal.err
    assert "admits every user" not in removal.err
    assert (again.code, "--prefixed" in again.err) == (1, True)
    assert [acl["pattern"] for acl in run("acl remove --principal User:NAME --json").objects] == ["PREFIXED"]


@pytest.mark.parametrize("time", ["-P6M", "-6M", "20240501120000"])
def test_a_time_with_two_meanings_deletes_nothing(run, time):
    assert run(f"topic delete-records NAME --before @{time} --execute").code == 2
    assert run("consume NAME -e").lines == ["entry"]


@pytest.mark.parametrize(
    ("words", "title", "api_name"),
    [
        ("", "live-eu", "local"),
        ("--name eu", "eu", "eu"),
        ("-b kafka.invalid:1", "kafka.invalid:1", "local"),
        ("-b localhost:1", "local", "local"),
    ],
)
def test_the_console_names_its_cluster_and_keeps_the_paths_of_its_api(run, words, title, api_name):
    options = console.options_of(console.parser().parse_args(words.split()), loopback=True)

    assert (options.title, options.name) == (title, api_name)


def test_only_a_true_value_makes_a_node_ephemeral(monkeypatch):
    for text, expected in {"False": False, "no": False, "": False, "True": True, "1": True}.items():
        monkeypatch.setenv("ODRADEK_EPHEMERAL", text)
        assert serve.options([]).ephemeral is expected
    monkeypatch.setenv("ODRADEK_EPHEMERAL", "never")
    with pytest.raises(serve.CannotStart, match="use true or false"):
        serve.options([])


def test_a_restore_reads_settings_as_the_other_commands_do(run):
    assert "180d for months" in run("restore NAME -c retention.ms=6M").err


def test_an_edited_shim_stays(odradek, tmp_path):
    odradek.ok("shims", tmp_path)
    script = tmp_path / "kafka-topics.sh"
    edited = script.read_text().replace("exec ", "export ODRADEK_BROKERS=here\nexec ")
    script.write_text(edited)

    assert odradek.ok("shims", tmp_path).err.count("it stays") == 1
    assert script.read_text() == edited


def test_the_password_of_a_misspelled_option_is_not_repeated(odradek):
    assert f"--sasl-password {MASK}" in odradek("topic", "list", "--sasl-password", "made-up").err


@pytest.fixture(params=[0o022, 0o002], ids=["usual", "group-writable"])
def umask(request):
    before = os.umask(request.param)
    yield request.param
    assert os.umask(before) == request.param


def test_new_data_is_private_and_what_exists_stays_as_it_is(odradek, tmp_path, umask):
    home = tmp_path / "home"
    for folder in ("data", "backup", "export"):
        (home / folder).mkdir(parents=True)
    foreign = [home / name for name in ("server.properties", "data/.draft.tmp", "data/.lock")]
    for path in foreign:
        path.write_text("a week of work")
    modes = {path: path.stat().st_mode for path in home.rglob("*")}

    with Broker(home=str(home)) as node:
        odradek.ok("produce", "orders", "-b", node.bootstrap_servers, stdin=b"entry\n")
        odradek.ok("backup", home / "backup", "-b", node.bootstrap_servers)
        odradek.ok("export", "orders", home / "export", "-b", node.bootstrap_servers)
        node.stop()

    new = {path: path.stat().st_mode for path in home.rglob("*") if path not in modes}
    assert {".log", ".parquet", ".json"} <= {path.suffix for path in new}
    assert [path for path, mode in new.items() if mode & 0o067 != 0o060 & ~umask] == []
    assert {path: path.stat().st_mode for path in modes} == modes
    assert {path.read_text() for path in foreign} == {"a week of work"}
    in_root = [path.name for path in new if path.parent == home / "data" and path.is_file()]
    assert [name for name in in_root if not re.fullmatch(NODE_FILE_NAME, name)] == ["meta.properties"]


@pytest.mark.parametrize(
    ("line", "code", "words"),
    [
        ("topic alter NAME -p 2 --dry-run", 2, "checks only settings"),
        ("topic alter NAME -p 2 --throttle 1MB", 2, "limits the copies"),
        ("topic alter NAME -r 2", 1, "broker"),
        ("topic alter NAME-absent -r 1", 1, "does not exist"),
        ("topic keep-local NAME", 0, "Nothing was changed"),
        ("topic keep-local NAME --execute", 1, "none of these partitions is held"),
        ("topic replay NAME --to NAME --offset 0 --until 0 --execute", 2, "names one letter"),
        ("topic replay NAME --to NAME --from= --execute", 2, "cannot be empty"),
        ("topic replay NAME --to NAME --until soon --execute", 2, "--until: "),
    ],
)
def test_a_preview_or_a_refused_step_leaves_the_topic_as_it_was(run, line, code, words):
    outcome = run(line)

    assert outcome.code == code
    assert words in outcome.err
    assert run("consume NAME -e").lines == ["entry"]
    assert "PartitionCount: 1\t" in run("topic describe NAME").out


def test_a_refused_deletion_of_records_fails_the_command(odradek, run, name):
    run("topic create NAME-table -c cleanup.policy=compact")
    odradek.ok("produce", f"{name}-table", "-f", "%k %v\\n", stdin=b"key value\n")

    outcome = run("topic delete-records NAME-table --before end --execute")

    assert outcome.code == 1
    assert "POLICY_VIOLATION" in outcome.err
    assert run("consume NAME-table -e").lines == ["value"]


@pytest.mark.parametrize(
    ("line", "words"),
    [("trash empty NAME NAME-absent", "has no topic or entry"), ("trash restore NAME --as=", "needs a name")],
)
def test_a_wrong_name_leaves_a_topic_in_the_trash(run, name, line, words):
    run("topic delete NAME")

    outcome = run(f"{line} --execute")

    assert outcome.code == 1
    assert words in outcome.err
    assert name in run("trash list NAME").out


def test_added_partitions_cause_a_warning_about_groups_only_where_they_may_skip_records(run, broker, monkeypatch):
    assert "may skip" not in run("topic alter NAME -p 2").err

    # Like Kafka, the cluster now has no feature level of Odradek.
    monkeypatch.setattr("odradek.io.client.admin.cluster.features_at", lambda link: ((), -1))

    assert "auto.offset.reset=latest may skip" in run("topic alter NAME -p 3").err
