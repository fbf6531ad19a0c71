"""`odradek serve` as a process: its output, its exit codes, and the files that it leaves."""

import os
import re
import select
import signal
import socket
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from odradek.core.config.values import parse_broker
from odradek.io import main as entry
from odradek.io.broker import serve as command
from odradek.io.testing import Broker, held_port
from tests.support.waiting import BOUND_S

IMPORT_SERVE = "import sys, odradek.io.broker.serve"
TOY = [sys.executable, str(Path(__file__).parent / "toy_serve.py")]
ROOT = Path(__file__).parents[3]


def ended(*options, env=None, command=(*TOY,)):
    """Run until it ends; returns exit code, stdout and stderr."""
    environment = {**os.environ, **(env or {})}
    done = subprocess.run([*command, *options], capture_output=True, text=True, check=False, env=environment)
    return done.returncode, done.stdout, done.stderr


class Serving:
    """A running command; `ready` is its ready line."""

    def __init__(self, *options, env=None):
        self.process = subprocess.Popen(
            [*TOY, *options],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env={**os.environ, **(env or {})},
            text=True,
        )
        assert self.process.stdout is not None
        select.select([self.process.stdout], [], [], 20)
        self.ready = self.process.stdout.readline()

    @property
    def address(self):
        return "127.0.0.1", int(re.search(r" ready on 127\.0\.0\.1:(\d+),", self.ready)[1])

    @property
    def data(self):
        return Path(re.search(r", data in (.*), durability ", self.ready)[1])

    def ask(self, frame):
        with socket.create_connection(self.address, timeout=BOUND_S) as sock:
            sock.sendall(len(frame).to_bytes(4, "big") + frame)
            size = int.from_bytes(sock.recv(4), "big")
            return sock.recv(size) if size else b""

    def end(self, *signals):
        for number in signals:
            self.process.send_signal(number)
        _, stderr = self.process.communicate(timeout=30)
        return self.process.returncode, stderr


@pytest.fixture
def serving():
    started = []

    def start(*options, env=None):
        started.append(Serving(*options, env=env))
        return started[-1]

    yield start
    for program in started:
        program.process.kill()
        program.process.communicate()


def test_the_ready_line_says_where_it_listens_and_where_the_data_is(serving, tmp_path):
    server = serving("--listen", "127.0.0.1:0", "--data-dir", str(tmp_path / "d"))

    port = server.address[1]
    where = tmp_path / "d"
    expected = f"odradek {command.VERSION} ready on 127.0.0.1:{port}, data in {where}, durability sync, cluster id "
    assert server.ready.startswith(expected)
    assert re.fullmatch("[A-Za-z0-9_-]{22}\n", server.ready.removeprefix(expected))
    assert server.ask(b"echo    hi") == b"echo    hi"


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT, signal.SIGHUP])
def test_a_signal_stops_it_cleanly(serving, tmp_path, number):
    server = serving("--listen", "127.0.0.1:0", "--data-dir", str(tmp_path / "d"))

    assert server.end(number) == (0, "")
    assert (tmp_path / "d" / "meta.properties").exists()


def test_a_signal_while_it_is_still_starting_stops_it_cleanly(tmp_path):
    command = (sys.executable, "-P", "-m", "odradek.io.main", "serve", "--listen", "127.0.0.1:0", "--data-dir")
    code = f"""
import signal, sys
from odradek.io import main
from odradek.io.cli import commands
commands.import_module = lambda name, real=commands.import_module: (signal.raise_signal(signal.SIGINT), real(name))[1]
sys.argv[1:] = {command[4:]!r} + ({str(tmp_path / "d")!r},)
sys.exit(main.main())
"""
    done = subprocess.run([sys.executable, "-P", "-c", code], capture_output=True, text=True, check=False, timeout=60)

    assert (done.returncode, done.stderr) == (0, "")


def test_localhost_is_served_over_ipv4_and_ipv6(serving, tmp_path):
    server = serving("--listen", "localhost:0", "--data-dir", str(tmp_path / "d"))
    frame = (10).to_bytes(4, "big") + b"echo    hi"

    for host in ("127.0.0.1", "::1"):
        with socket.create_connection((host, server.address[1]), timeout=BOUND_S) as sock:
            sock.sendall(frame)
            assert sock.recv(len(frame), socket.MSG_WAITALL) == frame


def test_a_port_of_localhost_that_another_program_has_over_ipv6_is_told(serving, tmp_path):
    with held_port() as held, socket.socket(socket.AF_INET6) as other:
        port = held.getsockname()[1]  # A port that is free over IPv6 may be another test's over IPv4.
        other.bind(("::1", port))
        other.listen()
        server = serving("--listen", f"localhost:{port}", "--data-dir", str(tmp_path / "d"))
        code, stderr = server.end(signal.SIGTERM)

    assert code == 0
    assert "another program listens on this port of IPv6's localhost" in stderr


@pytest.mark.parametrize(("number", "code"), [(signal.SIGTERM, 143), (signal.SIGINT, 130)])
def test_a_second_signal_does_not_wait_for_the_node(serving, number, code):
    server = serving("--listen", "127.0.0.1:0", "--ephemeral", env={"TOY_STUBBORN": "1"})
    server.process.send_signal(signal.SIGTERM)
    while is_listening(server.address):
        pass

    assert server.end(number)[0] == code
    assert not server.data.exists()


def is_listening(address):
    try:
        socket.create_connection(address, timeout=BOUND_S).close()
    except OSError:
        return False
    return True


def test_an_ephemeral_directory_is_gone_at_the_end(serving):
    server = serving("--listen", "127.0.0.1:0", "--ephemeral")
    assert server.data.is_dir()
    assert "durability replicated" in server.ready

    assert server.end(signal.SIGTERM)[0] == 0
    assert not server.data.exists()


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_signal_that_comes_during_the_start_stops_it_as_cleanly(tmp_path, number):
    early = {"TOY_SIGNALLED": str(int(number)), "TMPDIR": str(tmp_path)}

    code, _, stderr = ended("--listen", "127.0.0.1:0", "--ephemeral", env=early)

    assert (code, stderr) == (0, "")
    assert list(tmp_path.iterdir()) == []


def test_options_can_come_from_the_environment(serving, tmp_path):
    server = serving(
        env={
            "ODRADEK_LISTEN": "127.0.0.1:0",
            "ODRADEK_DATA_DIR": str(tmp_path / "e"),
            "ODRADEK_DURABILITY": "interval",
        }
    )

    assert server.data == tmp_path / "e"
    assert "durability interval" in server.ready


def test_options_win_over_the_config_file(serving, tmp_path):
    path = tmp_path / "server.properties"
    path.write_text(f"listeners=PLAINTEXT://127.0.0.1:1\nlog.dirs={tmp_path / 'f'}\ndurability=interval\n")
    server = serving("--config", str(path), "--listen", "127.0.0.1:0")

    assert server.data == tmp_path / "f"
    assert "durability interval" in server.ready


def test_options_leave_the_quorums_listeners_alone(serving, tmp_path):
    path = tmp_path / "server.properties"
    listeners = "listeners=A://127.0.0.1:1,CONTROLLER://127.0.0.1:0\ncontroller.listener.names=CONTROLLER\n"
    path.write_text(f"{listeners}listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n")
    server = serving("--config", str(path), "--listen", "127.0.0.1:0", "--ephemeral")

    assert server.ask(b"echo    hello") == b"echo    hello"


def test_options_leave_the_listener_between_brokers_alone(serving, tmp_path):
    path = tmp_path / "server.properties"
    names = "PLAINTEXT:PLAINTEXT,BROKERS:PLAINTEXT"
    path.write_text(
        "listeners=PLAINTEXT://127.0.0.1:1,BROKERS://127.0.0.1:0\ninter.broker.listener.name=brokers\n"
        f"listener.security.protocol.map={names}\n"
    )
    server = serving("--config", str(path), "--listen", "127.0.0.1:0", "--ephemeral")

    assert server.ask(b"echo    hello") == b"echo    hello"


def test_one_of_several_nodes_says_what_it_is_once_it_is_formatted(serving, tmp_path, capsys):
    path = tmp_path / "server.properties"
    listeners = "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0\ncontroller.listener.names=CONTROLLER\n"
    path.write_text(f"node.id=1\n{listeners}controller.quorum.voters=1@a:1,2@b:1\nlog.dirs={tmp_path / 'd'}\n")
    code, _, stderr = ended("--config", str(path))

    assert code == 1
    assert "is not formatted, but this node is part of a cluster: run odradek format" in stderr
    assert entry.main(["format", "--config", str(path), "--cluster-id", "ours"]) == 0
    server = serving("--config", str(path))
    assert re.search(r" ready on 127\.0\.0\.1:\d+, node 1: broker and controller on 127\.0\.0\.1:\d+, ", server.ready)
    assert server.ready.endswith("cluster id ours\n")


def test_a_port_in_use_is_one_line_that_says_what_to_do(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        answer = ended("--listen", f"127.0.0.1:{port}", "--data-dir", str(tmp_path / "d"))

    to_do = "stop the process that uses it, or choose another address with --listen"
    assert answer == (1, "", f"odradek: cannot listen on 127.0.0.1:{port} (Address already in use): {to_do}\n")
    assert not (tmp_path / "d").exists()


def test_a_controller_port_in_use_names_the_setting_that_has_it(tmp_path):
    path = tmp_path / "server.properties"
    with socket.create_server(("127.0.0.1", 0)) as other:
        listeners = f"PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{other.getsockname()[1]}"
        path.write_text(
            f"process.roles=broker,controller\ncontroller.listener.names=CONTROLLER\nlisteners={listeners}\n"
        )
        code, _, stderr = ended("--config", str(path), "--data-dir", str(tmp_path / "d"))

    assert code == 1
    assert stderr.endswith("choose another address with CONTROLLER://HOST:PORT in the setting listeners\n")


def test_a_second_server_on_the_same_directory_is_refused(serving, tmp_path):
    server = serving("--listen", "127.0.0.1:0", "--data-dir", str(tmp_path))
    code, _, stderr = ended("--listen", "127.0.0.1:0", "--data-dir", str(tmp_path))

    assert code == 1
    assert stderr.startswith(f"odradek: the data directory {tmp_path} is in use by process {server.process.pid}")
    assert stderr.count("\n") == 1


WRONG = [
    (["--listen", "nowhere"], 2, "--listen 'nowhere' is not HOST:PORT"),
    (["--listen", "::1"], 2, "--listen '::1' is not HOST:PORT"),
    (["--listen", "h:70000"], 2, "--listen 'h:70000' is not HOST:PORT"),
    (["--advertise", "x"], 2, "--advertise 'x' is not HOST:PORT"),
    (["--durability", "maybe"], 2, "--durability: invalid choice: 'maybe'"),
    (["--busy-poll-us", "-3"], 2, "--busy-poll-us"),
    (["--no-such-option"], 2, "--no-such-option"),
    (["--ephemeral", "--data-dir", "kept"], 2, "remove --data-dir"),
    (["--config", "/no/such/file"], 1, "cannot read the config file /no/such/file: No such file or directory"),
    (["--data-dir", "/proc/self/nothing"], 1, "the data directory /proc/self/nothing cannot be used"),
]


@pytest.mark.parametrize(("options", "code", "message"), WRONG)
def test_a_wrong_option_is_one_line_that_names_it(options, code, message):
    answer = ended(*options, env={"ODRADEK_LISTEN": "127.0.0.1:0"})

    assert (answer[0], answer[1]) == (code, "")
    assert answer[2].startswith("odradek: ")
    assert message in answer[2]
    assert answer[2].count("\n") == 1


@pytest.mark.parametrize("line", ["num.partitions=none", "min.insync.replica=2"])
def test_a_wrong_setting_is_one_line_that_names_it(tmp_path, line):
    path = tmp_path / "server.properties"
    path.write_text(line)
    code, _, stderr = ended("--config", str(path), "--listen", "127.0.0.1:0")

    assert code == 1
    assert line.partition("=")[0] in stderr
    assert stderr.count("\n") == 1


def test_a_setting_that_kafka_would_ignore_is_a_warning(serving):
    server = serving("--listen", "127.0.0.1:0", "--ephemeral", "--override", "num.partition=1")
    server.process.terminate()

    code, stderr = server.end()
    assert code == 0
    assert "WARNING setting is ignored name=num.partition " in stderr
    assert "did you mean num.partitions?" in stderr


def test_a_wrong_environment_variable_is_named():
    code, _, stderr = ended(env={"ODRADEK_DURABILITY": "maybe"})

    assert (code, stderr) == (2, "odradek: ODRADEK_DURABILITY is 'maybe': use one of sync, replicated, interval\n")


def test_a_node_that_halts_with_a_fault_ends_the_process_with_one_line(serving):
    server = serving("--listen", "127.0.0.1:0", "--ephemeral")
    server.ask(b"halt    the disk died")

    assert server.end() == (1, "odradek: stopped: the disk died\n")
    assert not server.data.exists()


def test_a_bug_ends_the_process_with_its_trace(serving):
    server = serving("--listen", "127.0.0.1:0", "--ephemeral")
    server.ask(b"break   ")
    code, stderr = server.end()

    assert code == 1
    assert "AssertionError: a bug of the node" in stderr
    assert stderr.endswith("odradek: stopped by an internal error, shown above: please report it\n")


def test_python_without_asserts_is_refused():
    code, _, stderr = ended("serve", command=(sys.executable, "-O", "-P", "-m", "odradek.io.main"))

    assert code == 1
    assert "python -O" in stderr


def test_the_version_is_that_of_the_package():
    assert tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"] == command.VERSION


def test_without_a_command_the_usage_is_shown(capsys):
    assert entry.main([]) == 0
    assert "serve" in capsys.readouterr().out


def test_an_unknown_command_is_one_line_and_escaped(capsys):
    assert entry.main(["\x1b[2Jx"]) == 2
    assert capsys.readouterr().err.startswith("odradek: no command '\\x1b[2Jx': use one of serve, ")


def test_a_node_starts_without_the_features_that_it_may_never_use():
    late = ("groups.shard", "txns.hosting", "compaction", "controller.acls", "authenticator", "sasl.scram")
    late += ("cryptography", "h11")
    code = f"{IMPORT_SERVE}, odradek.core.node; print([m for m in sys.modules if m.endswith({late})])"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)

    assert done.stdout == "[]\n"


def test_serve_imports_no_other_command():
    code = f"{IMPORT_SERVE}; print([m for m in sys.modules if 'odradek.io.cli' in m or 'asyncio' in m])"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)

    assert done.stdout == "[]\n"


@pytest.mark.parametrize("settings", [{}, {"controller.quorum.voters": "1@a:1,2@b:1,3@c:1"}])
def test_logs_clients_and_other_nodes_share_the_descriptors_there_are(monkeypatch, settings):
    monkeypatch.setattr(command.system, "raise_file_limit", lambda: 1024)
    cluster = {"node.id": "1", "listeners": "PLAINTEXT://a:2,C://a:1", "controller.listener.names": "C"}
    config = parse_broker({**settings, **(cluster if settings else {})})
    limits = command._limits(config)

    assert 500 < limits.connections_max < limits.open_files - 100
    assert limits.open_files + (0 if config.alone else limits.links_max) < 1024 - 50


def test_too_few_descriptors_are_refused_with_what_to_do(tmp_path):
    limited = ("sh", "-c", 'ulimit -n 100; exec "$@"', "sh", *TOY)
    code, out, error_output = ended("--listen", "127.0.0.1:0", "--data-dir", str(tmp_path), command=limited)

    assert (code, out) == (1, "")
    assert error_output.startswith(
        "odradek: this process may open only 100 files, but needs 128: raise the limit with ulimit -n"
    )


@pytest.mark.parametrize("name", ["max.connections", "listener.name.plaintext.max.connections"])
@pytest.mark.parametrize(("files", "in_force"), [(500_000, 200_000), (1024, 720)])
def test_a_limit_on_connections_is_in_force_as_far_as_the_files_allow(monkeypatch, name, files, in_force) -> None:
    monkeypatch.setattr(command.system, "raise_file_limit", lambda: files)
    config = parse_broker({name: "200000"})
    limits = command._limits(config)
    config = command._within_file_limit(config, limits)

    assert limits.connections_ceiling == int(config.properties[name]) == in_force
    assert [adjusted for adjusted, _ in config.adjusted] == [name] * (in_force < 200_000)


def test_a_node_logs_at_its_start_that_a_setting_has_another_value() -> None:
    with Broker(config={"log.cleaner.io.buffer.load.factor": "0.99"}) as broker:
        assert f"{command.SETTING_ADJUSTED} name=log.cleaner.io.buffer.load.factor value=0.95" in broker.log()


def test_first_users_are_refused_if_no_listener_requires_a_login():
    code, _, stderr = ended("--ephemeral", "--port=0", "--add-scram=SCRAM-SHA-512=[name=admin,password=secret]")

    assert code == 2
    assert "no listener requires a login" in stderr
