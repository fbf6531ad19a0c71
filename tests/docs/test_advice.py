"""Every `odradek …` command in a message or in the manual is accepted by the real parser, and those in messages run.

The commands of findings also run in the states that cause them: in `tests/io/tools/health/test_outages.py`, and in the
scenarios of the runbooks.
"""

import argparse
import ast
import io
import re
import shlex
from contextlib import redirect_stderr, redirect_stdout, suppress
from functools import cache
from pathlib import Path
from unittest.mock import patch

import pytest
from confluent_kafka import Producer

from odradek.io.base.advice import CLUSTER_COMMAND, recommended_commands, with_connection_options
from odradek.io.cli.commands import COMMANDS, main
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, connection_options
from odradek.io.client import Client
from odradek.io.client.admin.throttles import FOLLOWER_THROTTLED_REPLICAS, LEADER_THROTTLED_REPLICAS
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import Broker
from tests.docs.markdown import ROOT

NAMES = "|".join(COMMANDS)
QUOTED = re.compile(rf"([`'“])(odradek (?:{NAMES})\b[^`'”]*)(?:\1|”)")
INCOMPLETE = re.compile("are required|expected one argument")
MENTIONS = {"odradek consume -o json", "odradek quota set --default-client", "odradek schema check --against"}
"""Messages name these options of commands, and do not recommend to run just this."""
PLACEHOLDER = re.compile(r"\{\}|(?<![\w.-])(?!(?:NONE|BACKWARD|FULL)\b)(?:[A-Z]{1,}(?::[A-Z]+)?)(?![\w.-])")


class Parsed(BaseException):
    """Ends a command as soon as its command line is accepted."""


def complaint_about(command):
    """What the parser says about a command line; empty if it accepts it.  The command itself never runs.  A mention
    of a command may leave out what is required, so only a command with an option must be complete."""
    parse = argparse.ArgumentParser.parse_args, Parser.parse_args

    def stop_after(parse_args):
        def parse_and_stop(*arguments):
            parse_args(*arguments)
            raise Parsed

        return parse_and_stop

    words = shlex.split(PLACEHOLDER.sub("1", command.replace("…", "")))[1:]
    has_options = any(word.startswith("-") for word in words)
    with (
        patch.object(argparse.ArgumentParser, "parse_args", stop_after(parse[0])),
        patch.object(Parser, "parse_args", stop_after(parse[1])),
        patch("gc.disable"),
        redirect_stdout(io.StringIO()),
        redirect_stderr(io.StringIO()) as printed,
        suppress(Parsed, SystemExit),
    ):
        main(
            words
            if has_options and words[0] not in ("run", "serve") and words[:2] != ["cluster", "serve"]
            else [*words, "--help"]
        )
    return printed.getvalue()


@cache
def messages():
    """The texts of each file of core/ and io/ that may give advice, with their line numbers."""
    paths = sorted([*(ROOT / "core").rglob("*.py"), *(ROOT / "io").rglob("*.py")])
    sources = {path: path.read_text("utf-8") for path in paths}
    advises = re.compile("odradek (?!import)|delete (it|the topic)|add partitions|lower the|--force")
    return {path: list(texts_in(source)) for path, source in sources.items() if advises.search(source)}


def texts_in(source):
    """Yield the texts except docstrings, with `{}` for each value that is filled in."""
    nodes = list(ast.walk(ast.parse(source)))
    skipped = {id(node.value) for node in nodes if isinstance(node, ast.Expr)}
    skipped |= {id(part) for node in nodes if isinstance(node, ast.JoinedStr) for part in node.values}
    for node in nodes:
        if isinstance(node, ast.JoinedStr):
            yield node.lineno, "".join(part.value if isinstance(part, ast.Constant) else "{}" for part in node.values)
        elif isinstance(node, ast.Constant) and isinstance(node.value, str) and id(node) not in skipped:
            yield node.lineno, node.value


@cache
def recommended():
    """The commands in all messages."""
    texts = [text for of_file in messages().values() for _, text in of_file]
    quoted = {" ".join(found[2].split()) for text in texts for found in QUOTED.finditer(text)}
    quoted |= {text for text in texts if re.fullmatch(rf"odradek (?:{NAMES}) [a-z][^\n]* --?[a-z][^\n]*", text)}
    return quoted


def test_the_commands_that_messages_recommend_are_accepted_with_the_options_that_are_added():
    quoted = recommended()
    complaints = {command: complaint_about(command) for command in quoted - MENTIONS}
    for command in filter(CLUSTER_COMMAND.match, quoted):
        completed = with_connection_options(f"`{command}`", [("-b", "127.0.0.1:1")]).strip("`")
        if "unrecognized" in (complaint := complaint_about(completed)):
            complaints[completed] = complaint

    assert len(quoted) > 20
    assert {command: complaint for command, complaint in complaints.items() if complaint} == {}


CONSEQUENCES = {
    "odradek cluster upgrade": "ends the way back",
    "odradek mirror promote|promote --force": "for good",
    "odradek (topic delete-records|topic keep-local|trash empty) .*--execute|lower the retention": "for good",
    "odradek partition elect .*--unclean": "gives up|go to the trash",
    "odradek txn abort": "never committed",
    "odradek topic alter .*cleanup.policy": "deletes",
    r"(?<!not )add partitions": "cannot be undone",
    r"[:,] (and )?delete (it|the topic)\b": "with its records|loses the records",
}
"""The advice that cannot be undone, each with the words that name its consequence.  A command that only shows a plan
without `--execute` names its consequence itself."""


def test_advice_that_cannot_be_undone_comes_with_its_consequence():
    """The consequence is in the same text, or in one that begins within the next lines."""
    found = set()
    lacking = []
    for path, texts in messages().items():
        for line, text in texts:
            is_help = text.startswith("example") or re.fullmatch(r"odradek \w+ [\w-]+", text)
            for advice, consequence in CONSEQUENCES.items():
                if not is_help and re.search(advice, text):
                    found.add(advice)
                    if not any(re.search(consequence, other) for at, other in texts if line <= at <= line + 2):
                        lacking.append(f"{path}:{line}: {text}")

    assert lacking == []
    assert found == CONSEQUENCES.keys()


FILLED_IN = {
    "odradek acl": "odradek acl list",
    "odradek acl add": "odradek acl add --allow-principal User:shop --operation Read --topic t",
    "odradek broker alter --defaults -c {}={}": "odradek broker alter --defaults -c min.insync.replicas=1",
    "odradek broker describe {} --all-configs": "odradek broker describe 0 --all-configs",
    "odradek group alter GROUP -c {}=VALUE": "odradek group alter readers -c share.delivery.count.limit=3",
    "odradek group describe NAME --status": "odradek group describe readers --status",
    "odradek group explain": "odradek group explain readers",
    "odradek group reset-offsets": "odradek group reset-offsets readers --topic t --to-earliest --execute",
    "odradek group explain {}": "odradek group explain readers",
    "odradek group reset-offsets {} --topic {} --to {}": "odradek group reset-offsets readers --topic t:0 --to 0",
    "odradek consume {} -p {} -o {} -n 1": "odradek consume t -p 0 -o 0 -n 1",
    "odradek consume -o json": "odradek consume t -e -o json",
    "odradek log recover-quorum": "odradek log recover-quorum DIR --config FILE",
    "odradek log recover-quorum {} --config FILE": "odradek log recover-quorum DIR --config FILE",
    "odradek log fork": "odradek log fork DIR --id ID",
    "odradek log dump": "odradek log dump SEGMENT",
    "odradek log repair": "odradek log repair DIR",
    "odradek log repair {}": "odradek log repair DIR",
    "odradek log repair DIR --topic {}": "odradek log repair DIR --topic __cluster_metadata",
    "odradek log verify {} -v": "odradek log verify DIR -v",
    "odradek partition elect TOPIC:PARTITION --unclean": "odradek partition elect t:0 --unclean",
    "odradek produce": "odradek produce t",
    "odradek produce --json": "odradek produce t --json",
    "odradek quota": "odradek quota list",
    "odradek quota set --default-client": "odradek quota set --default-client producer_byte_rate=100000000",
    "odradek schema check --against": "odradek schema check SCHEMA --against SCHEMA",
    "odradek schema delete {} --version {}": "odradek schema delete withdrawn --version 1",
    "odradek schema list SUBJECT": "odradek schema list t-value",
    "odradek topic alter": "odradek topic alter t -p 2",
    "odradek topic alter {} --delete-config {} --delete-config {}": (
        f"odradek topic alter t --delete-config {LEADER_THROTTLED_REPLICAS} "
        f"--delete-config {FOLLOWER_THROTTLED_REPLICAS}"
    ),
    "odradek topic alter {} --replicas {}": "odradek topic alter t --replicas 1",
    "odradek topic alter {} -c cleanup.policy=compact": "odradek topic alter _schemas -c cleanup.policy=compact",
    "odradek topic alter TOPIC -c max.message.bytes=N": "odradek topic alter t -c max.message.bytes=2000000",
    "odradek topic alter {} -c retention.ms=-1": "odradek topic alter t -c retention.ms=-1",
    "odradek topic create {} -c retention.ms=-1": "odradek topic create copied -c retention.ms=-1",
    "odradek topic delete-records {} --before {} --execute": "odradek topic delete-records t:0 --before 1 --execute",
    "odradek topic replay": "odradek topic replay t --to retries",
    "odradek txn abort ID": "odradek txn abort billing",
    "odradek txn abort {}": "odradek txn abort billing",
    "odradek txn describe-producers --topic={} --partition {}": "odradek txn describe-producers -t t --partition 0",
    "odradek user": "odradek user list",
}
"""What a reader types for a command that has placeholders, or that a message only names.  All others run unchanged."""

RUN_ELSEWHERE = (
    "odradek cluster add-controller",  # The scenarios add_remove_nodes and replace_disk.
    "odradek cluster rebalance --remove-broker {}",  # tests/io/cli/test_unregister.py
    "odradek cluster remove-controller",  # The scenario replace_disk.
    "odradek compile",  # It takes minutes, and changes the installation: tests/io/cli/test_compile_command.py
    "odradek mirror promote",  # The scenario moving_from_kafka.
    "odradek partition reassign --cancel {}",  # tests/io/tools/health/test_holds.py
    "odradek trash empty {}",  # The same file.
    "odradek topic keep-local",  # tests/core/features/tiering/test_after_snapshot.py sends its request.
    "odradek trash restore",  # tests/io/cli/test_trash.py
    "odradek txn abort --topic",  # tests/io/tools/health/test_outages.py
)
"""The beginnings of the commands that need a state which one healthy node does not have."""

WITH_LOGINS = {
    "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.jaas.config": 'PlainLoginModule required user_admin="secret";',
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin",
    "delegation.token.secret.key": "a key of the test",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
}
LOGIN = {
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "PLAIN",
    "sasl.username": "admin",
    "sasl.password": "secret",
}


@pytest.fixture
def node(odradek, tmp_path):
    """A node with the topic `t` and the group `readers`.  Only `node.options` reach it: its address and a login."""
    (tmp_path / "login").write_text("".join(f"{name}={value}\n" for name, value in LOGIN.items()))
    with Broker(config=WITH_LOGINS) as broker:
        broker.options = ("-b", broker.bootstrap_servers, "--command-config", str(tmp_path / "login"))
        odradek.ok("produce", "t", *broker.options, stdin=b"first\n")
        odradek.ok("consume", "t", "-g", "readers", "-o", "start", "-e", *broker.options)
        yield broker


def test_the_commands_that_messages_recommend_succeed(odradek, node, tmp_path):
    schema = tmp_path / "schema.avsc"
    schema.write_text('"string"')
    paths = {"DIR": node.data_dir, "FILE": f"{node.home}/server.properties", "SCHEMA": schema}
    paths["ID"] = odradek.ok("random-uuid").out.strip()
    commands = {FILLED_IN.get(command, command) for command in recommended() if not command.startswith(RUN_ELSEWHERE)}
    offline = {command for command in commands if command.startswith("odradek log ")}
    failures = {}

    def run(command, *options):
        outcome = odradek(*(paths.get(word, word) for word in shlex.split(command)[1:]), *options)
        if outcome.code:
            failures[command] = outcome.err or outcome.out

    odradek.ok("topic", "create", "retries", *node.options)
    producer = Producer({"bootstrap.servers": node.bootstrap_servers, "transactional.id": "billing"} | LOGIN)
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("t", b"open")
    producer.flush(60)
    with SchemaRegistry(lambda: Client(node.bootstrap_servers, security=LOGIN)) as registry:
        for subject in ("t-value", "withdrawn"):
            odradek.ok("schema", "register", subject, schema, "--registry", registry.url)
        for command in sorted(commands - offline):
            other_options = ("--registry", registry.url) if command.startswith("odradek schema") else ()
            run(command, *(node.options if CLUSTER_COMMAND.match(command) else other_options))
    node.stop()
    paths["SEGMENT"] = min(Path(node.data_dir).rglob("*.log"))
    for command in sorted(offline):
        run(command)

    assert not failures, "\n".join(f"{command}: {error[-300:]}" for command, error in failures.items())


def test_the_advice_of_a_failed_command_runs_as_printed(odradek, node):
    """It must have the address and the login of the command that failed."""
    for mistake in (
        "topic describe missing",
        "acl remove --allow-principal User:nobody --operation Read --topic t",
        "txn describe missing",
        "token expire missing",
    ):
        (advice,) = recommended_commands(odradek(*mistake.split(), *node.options).err)
        listing = odradek.ok(mistake.split()[0], "list", *node.options).out

        assert odradek.ok(*shlex.split(advice)[1:]).out == listing


def test_the_commands_in_the_text_of_the_manual_are_accepted():
    """Those in code blocks run in `test_examples.py`, and the reference of commands is made from the parsers."""
    pages = [path for path in (ROOT / "docs").rglob("*.md") if path.name != "commands.md"]
    texts = [" ".join(re.sub(r"(?s)```.*?```", "", path.read_text("utf-8")).split()) for path in pages]
    commands = {found[1] for text in texts for found in re.finditer(rf"`(odradek (?:{NAMES})\b[^`|<>]*)`", text)}
    complaints = {command: complaint_about(command) for command in commands}

    # The manual also names an option of a command without the rest, as in "`odradek consume --share` reads…".
    complaints = {command: text for command, text in complaints.items() if not INCOMPLETE.search(text)}

    assert len(commands) > 50
    assert {command: complaint for command, complaint in complaints.items() if complaint} == {}


@pytest.mark.parametrize("command", ["odradek topic purge", "odradek topic list --all", "odradek topic alter -p 2"])
def test_a_wrong_command_is_noticed(command):
    assert complaint_about(command)


def test_advice_gets_the_address_and_the_login_but_no_password():
    parser = Parser("odradek", "", "")
    add_cluster_options(parser)
    chosen = parser.parse_args(["-b", "h:1", "--command-config", "my file", "-X", "sasl.password=hunter2"])

    assert with_connection_options("`odradek topic list`, `odradek log verify d`", connection_options(chosen)) == (
        "`odradek topic list -b h:1 --command-config 'my file' -X sasl.password=SECRET`, `odradek log verify d`"
    )
