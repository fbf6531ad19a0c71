"""`odradek run`, and the options for tests of `serve`, `dev` and `cluster dev`, as real processes."""

import json
import os
import signal
import subprocess
import sys
from contextlib import contextmanager

import pytest

from odradek.io.broker import serve
from odradek.io.broker.startup.start_options import settings_of
from odradek.io.cli.shared.terminal import Parser
from odradek.io.cli.start.local_brokers import add_options
from odradek.io.client import Client
from odradek.io.testing import held_port

ODRADEK = [sys.executable, "-P", "-m", "odradek.io.main"]
SERVE = ["serve", "--listen", "127.0.0.1:0"]
PATIENCE_S = 60


@pytest.fixture(autouse=True)
def scratch(tmp_path, monkeypatch):
    """The directory for the temporary files of the commands."""
    (tmp_path / "scratch").mkdir()
    monkeypatch.setenv("TMPDIR", str(tmp_path / "scratch"))
    monkeypatch.chdir(tmp_path)
    return tmp_path / "scratch"


def finished(*words):
    return subprocess.run([*ODRADEK, *words], capture_output=True, text=True, timeout=PATIENCE_S, check=False)


@contextmanager
def started(*words):
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True, start_new_session=True) as process:
        try:
            yield process
        finally:
            process.terminate()


def test_the_command_finds_what_is_declared_and_its_exit_code_is_passed_on(tmp_path, scratch):
    (tmp_path / "s.avsc").write_text('"string"')
    (tmp_path / "init").write_text(
        '{"create": "t"}\n{"subject": "t-value", "file": "s.avsc"}\n{"topic": "t", "key": {"a": 1}, "value": "tea"}'
    )
    script = '"$@" schema show t-value; unset ODRADEK_REGISTRY; "$@" consume t -e -f %k=%v; exit 7'

    done = finished("run", "--registry", "--init", "init", "--", "sh", "-c", script, "sh", *ODRADEK)

    assert (done.returncode, done.stdout.split()) == (7, ['"string"', '{"a":1}=\0\0\0\0\1\6tea']), done.stderr
    assert os.listdir(scratch) == []


def test_a_signal_reaches_the_command(scratch):
    # A signal that is blocked cannot get lost between the print and the wait.
    script = "from signal import *; pthread_sigmask(SIG_BLOCK, [15]); print(flush=True); sigwait([15]); exit(9)"
    with started(*ODRADEK, "run", "--", sys.executable, "-c", script) as process:
        process.stdout.readline()
        process.send_signal(signal.SIGTERM)

        assert process.wait(PATIENCE_S) == 9
    assert os.listdir(scratch) == []


def test_a_missing_command_is_an_error(odradek):
    assert odradek("run", "--", "no-such-program").code == 127
    assert "after --" in odradek("run", "true").err


@pytest.mark.parametrize(
    "words",
    [
        [*SERVE, "--ephemeral", "--env"],
        ["cluster", "dev", "-n", "1", "--base-port", "0"],
        ["dev", "--port", "0", "--registry-port", "0", "--console-port", "0"],
    ],
    ids=lambda words: words[0],
)
def test_a_server_has_its_topics_when_it_is_ready_and_ends_with_its_parent(words, scratch, monkeypatch):
    monkeypatch.setenv("KAFKA_CREATE_TOPICS", "a:3:1")
    with started("sh", "-c", '"$@" & wait', "sh", *ODRADEK, *words, "--ready-json", "--exit-with-parent") as parent:
        ready = json.loads(parent.stdout.readline())
        with Client(ready["bootstrap_servers"]) as client:
            assert len(client.metadata().topics["a"].partitions) == 3
        assert (ready["event"], len(ready["cluster_id"])) == ("ready", 22)

        parent.kill()
        assert parent.stdout.read() == ""
    assert not any(map(os.listdir, scratch.iterdir()))


def test_a_restart_repeats_no_record(tmp_path, odradek):
    (tmp_path / "init").write_text('{"create": "t"}\n{"topic": "t", "value": "once"}\n')
    for _ in range(2):
        with started(*ODRADEK, *SERVE, "--init", "init", "--ready-json") as process:
            brokers = json.loads(process.stdout.readline())["bootstrap_servers"]

            assert odradek.ok("consume", "t", "-e", "-b", brokers).lines == ["once"]


def test_a_topic_that_the_broker_rejects_stops_it_with_the_line(tmp_path):
    (tmp_path / "init").write_text('\n{"create": "t", "configs": {"retention.ms": "soon"}}\n')

    done = finished(*SERVE, "--ephemeral", "--init", "init")

    assert (done.returncode, done.stdout) == (1, "")
    assert "init, line 2: " in done.stderr


NO_CLIENT = "no Kafka client ever connected"


@pytest.mark.parametrize("nodes", ["1", "3"])
def test_run_warns_if_only_its_own_clients_and_nodes_have_connected(tmp_path, nodes):
    (tmp_path / "init").write_text('{"create": "t"}\n{"topic": "t", "value": "tea"}')

    done = finished("run", "-n", nodes, "--registry", "--init", "init", "--", "true")

    assert (done.returncode, done.stdout, done.stderr.count(NO_CLIENT)) == (0, "", 1), done.stderr


def test_run_is_silent_if_a_client_has_used_one_of_its_nodes():
    program = """
import os
from odradek.io.broker import serve
from odradek.io.broker.startup.start_options import settings_of
from odradek.io.cli.shared.terminal import Parser
from odradek.io.cli.start.local_brokers import add_options
from odradek.io.client import Client
from odradek.io.testing import held_port
Client(os.environ["KAFKA_BROKERS"].split(",")[-1]).nodes()
"""
    done = finished("run", "-n", "2", "--", sys.executable, "-c", program)

    assert (done.returncode, done.stderr) == (0, "")


def test_run_keeps_data_in_a_directory_and_judges_each_run_by_itself(tmp_path):
    keeping = ["run", "--data-dir", "kept", "--"]

    first = finished(*keeping, *ODRADEK, "topic", "create", "t")
    second = finished(*keeping, "true")
    third = finished(*keeping, *ODRADEK, "topic", "describe", "t")

    assert (first.stderr, NO_CLIENT in second.stderr, third.returncode, third.stderr) == ("", True, 0, "")


COMMANDS = {
    "serve": (["serve"], []),
    "dev": (["dev", "--registry-port=0", "--console-port=0"], []),
    "run": (["run"], ["--", "sleep", "600"]),
    "cluster dev": (["cluster", "dev", "-n", "1"], []),
}


@pytest.mark.parametrize("name", COMMANDS)
def test_all_commands_take_the_same_options_with_the_same_effects(name, tmp_path, odradek):
    (tmp_path / "file").write_text("num.partitions=2\nlog.retention.ms=777777\nlog.dirs=unused\n")
    (tmp_path / "init").write_text('{"create": "t"}')
    before, after = COMMANDS[name]
    options = "-c num.partitions=4 --config file --override message.max.bytes=55555 --durability interval --faults"
    options += " --data-dir kept --init init --log-format json -v --ready-json --exit-with-parent"
    with held_port() as held, open(tmp_path / "log", "wb") as log:
        port = 0 if name == "cluster dev" else held.getsockname()[1]  # A cluster needs the next port too.
        command = [*ODRADEK, *before, *options.split(), f"--port={port}", *after]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log) as process:
            try:
                brokers = json.loads(process.stdout.readline())["bootstrap_servers"]
                node = "1" if name == "cluster dev" else "0"
                settings = odradek.ok("broker", "describe", node, "-b", brokers).out.split()
                with Client(brokers) as client:
                    assert len(client.metadata().topics["t"].partitions) == 4
            finally:
                process.terminate()

    expected = {"log.retention.ms": "777777", "message.max.bytes": "55555", "durability": "interval"}
    assert {key: settings[settings.index(key) + 3] for key in expected} == expected
    assert settings[settings.index("testing.faults.enable") + 3] == "true"
    assert port == 0 or brokers == f"127.0.0.1:{port}"
    assert "info" in {json.loads(line)["level"] for line in (tmp_path / "log").read_text().splitlines()}
    assert (os.listdir("kept") != [], os.path.exists("unused")) == (True, False)


def test_a_value_of_config_that_could_be_both_is_a_file_for_serve_and_a_setting_for_the_others(tmp_path):
    (tmp_path / "num.partitions=3").write_text("num.partitions=5")
    parser = Parser("odradek run", "", "")
    add_options(parser, nodes=1, port=0)

    assert serve.properties_of(serve.options(["--config", "num.partitions=3"]))["num.partitions"] == "5"
    assert settings_of(parser.parse_args(["--config", "num.partitions=3"])) == {"num.partitions": "3"}


@pytest.mark.parametrize("path", ["stage=test/server.properties", "/etc/a.b=c", "server.properties"])
def test_serve_takes_no_missing_file_for_a_setting(path):
    with pytest.raises(serve.CannotStart, match="cannot read the config file"):
        serve.properties_of(serve.options(["--config", path]))


def test_the_port_of_serve_replaces_that_of_listen():
    assert serve.options(["--listen=[::1]:9092", "--port=19092"]).listen == "[::1]:19092"


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        ("-c num.partitions", "neither NAME=VALUE nor a readable file: num.partitions"),
        ("--override num.partitions", "needs NAME=VALUE"),
        ("--port 65536", "not a number from 0 to 65535"),
        ("--port 65535 -n 3", "use --port 65530 or less"),
        ("--ephemeral --data-dir kept", "remove --data-dir"),
        ("-n 3 -c node.id=7", "the nodes get the ids 1 to 3"),
    ],
)
def test_bad_options_are_reported_before_a_broker_starts(odradek, scratch, words, complaint):
    done = odradek("cluster", "dev", "--port", "0", *words.split())

    assert (done.code, complaint in done.err, os.listdir(scratch)) == (2, True, []), done.err


def test_run_names_a_listener_that_its_broker_does_not_open():
    done = finished("run", "-c", "listeners=PLAINTEXT://127.0.0.2:0", "--", "true")

    assert "not on PLAINTEXT://127.0.0.2:0" in done.stderr
