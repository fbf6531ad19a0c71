"""Profiles, completion, suggestions, options before the command, and `topic list` on a terminal."""

import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from odradek.io.base.words import command_first
from odradek.io.cli.commands import COMMANDS
from odradek.io.cli.shared import profile_files
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, target_of
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import commit
from tests.io.web.console.console_scene import topic


@pytest.fixture(autouse=True)
def own_profiles(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.delenv("ODRADEK_BROKERS", raising=False)
    monkeypatch.delenv("ODRADEK_PROFILE")


@pytest.fixture
def prod(odradek, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setenv("ODRADEK_SASL_PASSWORD", " s3cret=\\")
        odradek.ok("profile", "create", "prod", "-b", "127.0.0.1:1", "-X", "sasl.username=app")
    return profile_files.path_of("prod")


def reached(*argv):
    parser = Parser("", "", "")
    add_cluster_options(parser)
    target = target_of(parser.parse_args(argv))
    return target.brokers, target.security.get("sasl.password")


def test_the_credentials_of_the_current_profile_go_to_no_other_cluster(odradek, prod, monkeypatch):
    assert reached() == ("localhost:9092", None)
    odradek.ok("profile", "use", "prod")
    assert reached() == ("127.0.0.1:1", " s3cret=\\")
    assert reached("-b", "localhost:9092") == ("localhost:9092", None)

    monkeypatch.setenv("ODRADEK_BROKERS", "127.0.0.1:2")
    assert reached() == ("127.0.0.1:2", None)
    assert reached("--profile", "prod") == ("127.0.0.1:1", " s3cret=\\")

    odradek.ok("profile", "delete", "prod")
    assert profile_files.current() is None


def test_an_empty_variable_for_the_brokers_is_reported_if_it_would_have_decided(odradek, prod, monkeypatch):
    warnings = []
    odradek.ok("profile", "use", "prod")
    monkeypatch.setattr("odradek.io.cli.shared.terminal.warn_harmless", warnings.extend)
    reached()
    monkeypatch.setenv("ODRADEK_BROKERS", "")
    reached("-b", "127.0.0.1:2")
    reached("--profile", "prod")
    assert not warnings

    assert reached()[0] == "127.0.0.1:1"
    assert "ODRADEK_BROKERS is set but empty, so the profile prod" in warnings.pop()
    monkeypatch.setenv("ODRADEK_PROFILE", "")
    reached()
    assert "so localhost:9092 applies" in warnings.pop()


def test_a_secret_is_neither_shown_nor_used_from_a_file_that_others_can_read(odradek, prod):
    assert prod.stat().st_mode & 0o777 == 0o600
    assert "sasl.password=[hidden]" in odradek.ok("profile", "describe", "prod").lines

    prod.chmod(0o640)
    assert "chmod 600" in odradek("topic", "list", "--profile", "prod").err


def test_a_profile_is_not_replaced_by_accident_and_its_name_is_no_path(odradek, prod):
    assert odradek("profile", "create", "prod", "-b", "127.0.0.1:2").code == 1
    assert odradek("profile", "create", "../x", "-b", "127.0.0.1:2").code == 2
    assert odradek.ok("profile", "list", "--json").objects == [
        {"profile": "prod", "brokers": "127.0.0.1:1", "current": False}
    ]


def test_the_cluster_may_be_named_before_the_command(odradek, cli_broker):
    odradek.ok("profile", "create", "here", "-b", cli_broker.bootstrap_servers)
    odradek.ok("-b", cli_broker.bootstrap_servers, "topic", "create", "early")

    assert "early" in odradek.ok("--profile=here", "topic", "list").lines


@pytest.mark.parametrize(
    ("words", "meant"),
    [
        *(("topics", "topic"), ("topic ls", "list"), ("group descibe", "describe")),
        *(("topic create t --partition=3", "--partitions"), ("serve --ephemral", "--ephemeral")),
        *(("topic trim-prefix", "delete-records"), ("group seek", "reset-offsets"), ("help topics", "topic")),
    ],
)
def test_a_misspelt_word_gets_a_suggestion(odradek, words, meant):
    found = odradek(*words.split())

    assert found.code == 2
    assert f"did you mean {meant}?" in found.err


@pytest.mark.parametrize(
    ("line", "offered"),
    [
        *(("to", "topic token"), ("-b x topic cr", "create"), ("topic create t --part", "--partitions")),
        *(("topic list -o ", "text json"), ("consume --profile ", "prod"), ("completion z", "zsh")),
        *(("topic nothing -", ""), ("run -- rm -", "")),
    ],
)
def test_completion_offers_what_the_parsers_take(odradek, prod, line, offered):
    assert odradek("completion", "--words", *line.split(" ")).lines == offered.split()


def test_every_command_completes_verbs_or_options(odradek, at_broker):
    for name in COMMANDS:
        assert odradek("completion", "--words", name, "").lines or odradek.ok("completion", "--words", name, "-").lines


def test_completion_offers_the_topics_and_groups_of_the_cluster_in_the_line(odradek, cli_broker, name):
    def offered(line):
        return odradek("completion", "--words", "-b", cli_broker.bootstrap_servers, *line.split(), name).lines

    with Client(cli_broker.bootstrap_servers) as client:
        topic(client, f"{name}-t")
        for group in (f"{name}-g", f"{name}; rm x"):
            commit(client, group, {TopicPartition(f"{name}-t", 0): 0})

    for line in ("consume", "consume -e other", "produce", "topic describe", "group reset-offsets g --topic"):
        assert offered(line) == [f"{name}-t"], line
    assert offered("consume t -g") == offered("group describe") == [f"{name}-g"]
    assert offered("topic create") == offered("produce t") == offered("consume t -f") == []


def test_completing_a_command_does_not_import_the_client():
    code = "import sys, odradek.io.main as m; m.main(); sys.exit('odradek.io.client' in sys.modules)"
    done = subprocess.run(
        [sys.executable, "-P", "-c", code, "completion", "--words", "top"], capture_output=True, check=False
    )

    assert (done.returncode, done.stdout) == (0, b"topic\n")


def test_completion_is_silent_if_the_cluster_does_not_respond(odradek):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        found = odradek("completion", "--words", "consume", f"--brokers=127.0.0.1:{silent.getsockname()[1]}", "")

    assert (found.code, found.out, found.err) == (1, "", "")


@pytest.mark.parametrize("verb", ["consume", "produce"])
def test_a_verb_of_rpk_points_to_its_command(odradek, verb):
    found = odradek("topic", verb, "events")

    assert (found.code, f"use the command odradek {verb} TOPIC" in found.err) == (2, True)


@pytest.mark.parametrize(
    ("line", "usage"),
    [
        *(("help consume", "consume"), ("help topic", "topic VERB"), ("help topic delete events", "topic delete")),
        *(("topic help create", "topic create"), ("help run false", "run"), ("help help", "COMMAND")),
    ],
)
def test_help_shows_the_help_of_a_command_and_runs_nothing(odradek, line, usage):
    assert odradek.ok(*line.split()).out.startswith(f"usage: odradek {usage} ")


def test_bash_completes_after_an_address(odradek):
    script = odradek.ok("completion", "bash").out
    script += 'COMP_LINE="odradek -b host:1 topic al"; COMP_POINT=${#COMP_LINE}; _odradek; echo "${COMPREPLY[@]}"'
    variables = os.environ | {"PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}

    assert subprocess.check_output(["bash", "-c", script], env=variables, timeout=60) == b"alter\n"


def test_only_a_terminal_gets_the_table_of_topics(odradek, at_broker, monkeypatch):
    odradek.ok("topic", "create", "sized", "-p", 2)
    odradek.ok("produce", "sized", stdin=b"x" * 3000)
    assert "sized" in odradek.ok("topic", "list").lines

    monkeypatch.setattr("odradek.io.cli.manage.topic._on_terminal", lambda: True)
    rows = [line.split() for line in odradek.ok("topic", "list").lines]

    assert rows[0] == ["TOPIC", "PARTITIONS", "REPLICAS", "SIZE"]
    assert ["sized", "2", "1", "3.1", "kB"] in rows


@pytest.mark.parametrize(
    ("line", "repeated"),
    [
        ("-b a:1 consume t", None),
        ("-b a:1 consume t -b a:1", None),
        ("consume -X sasl.username=u t -X sasl.password=p -b a:1 --timeout 5", None),
        ("consume --timeout 5 t --timeout 6 -b a:1", "--timeout"),
        ("-b other:1 consume t --brokers a:1", "--brokers"),
    ],
)
def test_an_option_with_two_different_values_gets_one_warning(capsys, line, repeated):
    parser = Parser("", "", "")
    parser.add_argument("topic")
    add_cluster_options(parser)

    assert parser.parse_args(command_first(line.split())[1:]).brokers == "a:1"

    warning = f"odradek: warning: {repeated} is given more than once: only its last value is used\n"
    assert tuple(capsys.readouterr()) == ("", warning if repeated else "")


def test_the_help_groups_all_commands_and_names_the_simulator(odradek):
    _, *groups, ending = odradek.ok("--help").out.split("\n\n")

    assert all(group.splitlines()[0].endswith(":") for group in groups)
    assert [line.split()[0] for group in groups for line in group.splitlines()[1:]] == list(COMMANDS)
    assert "sim --help" in ending
    assert "sim --help" in odradek("sim").err


def test_the_commands_for_topics_import_nothing_of_a_node():
    code = "import sys, odradek.io.cli.manage.topic; print([name for name in sys.modules if 'core.raft' in name])"

    assert subprocess.check_output([sys.executable, "-P", "-c", code], text=True) == "[]\n"


@pytest.mark.parametrize(
    "line",
    [
        "topic delete-records {0} --before end --execute",
        "topic delete {0}",
        "topic create {0}-new",
        "produce {0}",
        "produce {0}-new",
        "consume {0} -g {0} -e",
    ],
)
def test_an_empty_variable_for_the_brokers_lets_a_command_read_but_not_change(
    odradek, cli_broker, name, monkeypatch, line
):
    odradek.ok("profile", "create", "live", "-b", cli_broker.bootstrap_servers)
    odradek.ok("profile", "use", "live")
    odradek.ok("produce", name, stdin=b"kept\n")
    monkeypatch.setenv("ODRADEK_BROKERS", "")

    refused = odradek(*line.format(name).split(), stdin=b"more\n")

    assert (refused.code, "so nothing is changed in" in refused.err) == (1, True)
    assert odradek.ok("consume", name, "-e").out == "kept\n"
    assert f"{name}-new" not in odradek.ok("topic", "list").out
    odradek.ok(*line.format(name).split(), "--profile", "live", stdin=b"more\n")


def test_an_empty_variable_for_the_registry_changes_no_default_registry(odradek, monkeypatch):
    monkeypatch.setenv("ODRADEK_REGISTRY", "")
    monkeypatch.setattr("odradek.io.web.registry.client.RegistryClient._exchange", pytest.fail)

    assert "ODRADEK_REGISTRY is set but empty" in odradek("schema", "delete", "orders-value").err
