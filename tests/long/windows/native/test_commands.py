"""The commands that run nodes or use their files, on Windows and behind the launcher `odradek.exe`."""

import json
import os
import subprocess
import sys
import urllib.request
from contextlib import contextmanager
from pathlib import Path

import pytest

from odradek.io.base.processes import processes
from odradek.io.base.system_support import not_ported
from odradek.io.testing import Broker, held_port
from tests.long.windows.native.clients import TIMEOUT_S, consume, is_listening, produce, records
from tests.support.waiting import wait_until

STARTER = """
import os, subprocess
child = subprocess.Popen(os.environ["COMMAND"].split(), stdin=subprocess.PIPE)
child.stdin.close()
input()
os._exit(1)
"""
"""This program starts a command, closes its input, and ends without any clean-up when it reads a line."""

OWNER = """
import os
from odradek.io.testing import Broker
broker = Broker()
broker.start()
print(broker.bootstrap_servers, flush=True)
os._exit(1)
"""


@pytest.fixture(autouse=True)
def temporary(tmp_path, monkeypatch):
    """The folder for the temporary files of the commands."""
    folder = tmp_path / "temporary"
    folder.mkdir()
    monkeypatch.setenv("TMPDIR", str(folder))
    monkeypatch.chdir(tmp_path)
    return folder


def odradek(*arguments):
    return subprocess.run(
        ["odradek", *arguments], capture_output=True, encoding="utf-8", timeout=TIMEOUT_S, check=False
    )


def output_of(*arguments):
    done = odradek(*arguments)
    assert done.returncode == 0, done.stderr
    return done.stdout


@contextmanager
def until_its_starter_ends(*arguments):
    """Run a command during the block, and yield its ready line. Afterwards, wait until its brokers have ended."""
    command = [sys.executable, "-c", STARTER]
    variables = os.environ | {"COMMAND": f"odradek {' '.join(arguments)} --ready-json"}
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=variables) as starter:
        try:
            ready = json.loads(starter.stdout.readline())
            yield ready
            starter.communicate(b"\n", TIMEOUT_S)  # The output ends with the last process that has it.
        except BaseException:
            processes.kill(starter)
            raise
    servers = ready["bootstrap_servers"].split(",")
    wait_until(lambda: not any(map(is_listening, servers)), "the end of the brokers")


def wait_until_no_broker_has_files(temporary):
    wait_until(
        lambda: list(temporary.glob("*odradek[-.]*")), "the removal of the files", accept=lambda found: not found
    )


def test_a_formatted_directory_is_served_and_then_read_offline():
    Path("node.properties").write_text("node.id=7\nlog.dirs=data\n")
    output_of("format", "--config", "node.properties", "--cluster-id", output_of("random-uuid").strip())

    with until_its_starter_ends("serve", "-c", "node.properties", "--port", "0", "--exit-with-parent") as ready:
        produce(ready["bootstrap_servers"], "orders", [(b"key", "Žižkov 東京".encode())])
        assert "stop it first" in odradek("log", "repair", "data").stderr

    assert Path("data/clean").exists()
    output_of("log", "verify", "data")
    assert "Žižkov 東京" in output_of("log", "dump", "data", "-t", "orders", "--only-records")


def test_a_damaged_segment_is_found_and_repaired():
    with Broker(home="node", durability="sync") as broker:
        for _ in range(3):
            produce(broker.bootstrap_servers, "orders", sent := records(10, 10_000))
    segment = max(Path(broker.data_dir).glob("*-0/*.log"), key=os.path.getsize)
    content = bytearray(segment.read_bytes())
    content[len(content) // 2] ^= 1
    segment.write_bytes(content)
    assert odradek("log", "verify", broker.data_dir).returncode == 1

    output_of("log", "repair", broker.data_dir, "--execute")

    output_of("log", "verify", broker.data_dir)
    with broker:
        assert consume(broker.bootstrap_servers, "orders")[-10:] == sent


def test_an_ephemeral_broker_ends_with_its_starter_and_removes_its_files(temporary):
    with until_its_starter_ends("serve", "--ephemeral", "--port", "0", "--exit-with-parent") as ready:
        assert is_listening(ready["bootstrap_servers"])

    wait_until_no_broker_has_files(temporary)


def test_the_broker_of_a_test_that_dies_ends_and_removes_its_files(temporary):
    server = subprocess.run([sys.executable, "-c", OWNER], capture_output=True, text=True, check=False).stdout.strip()

    wait_until(lambda: not is_listening(server), "the end of the broker")
    wait_until_no_broker_has_files(temporary)


def test_run_gives_a_script_a_broker_and_returns_its_exit_code(temporary, monkeypatch, tmp_path):
    Path("suite.cmd").write_text("@odradek topic create orders\n@exit /b 7\n")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)

    done = odradek("run", "--", "suite")

    assert (done.returncode, done.stderr) == (7, "")
    assert "orders" in done.stdout
    wait_until_no_broker_has_files(temporary)


def test_dev_serves_a_broker_a_registry_and_the_console(temporary):
    ports = ("--port", "0", "--registry-port", "0", "--console-port", "0")
    with until_its_starter_ends("dev", *ports, "--exit-with-parent") as ready:
        produce(ready["bootstrap_servers"], "orders", records(3))
        for url in (ready["console_url"], ready["schema_registry_url"] + "/subjects"):
            with urllib.request.urlopen(url) as response:
                assert response.status == 200

    wait_until_no_broker_has_files(temporary)


def test_cluster_dev_obeys_commands_for_its_nodes(temporary):
    with until_its_starter_ends("cluster", "dev", "--port", "0", "--exit-with-parent") as ready:
        first, second, _ = ready["bootstrap_servers"].split(",")
        port = first.rpartition(":")[2]
        with held_port() as other:
            assert (
                "no odradek cluster dev runs"
                in odradek("cluster", "dev", "stop", "2", "--port", str(other.getsockname()[1])).stderr
            )

        assert output_of("cluster", "dev", "stop", "2", "--port", port) == "node 2 stopped\n"
        assert not is_listening(second)
        assert output_of("cluster", "dev", "start", "2", "--port", port) == "node 2 started\n"
        assert is_listening(second)

    wait_until_no_broker_has_files(temporary)


@pytest.mark.parametrize("command", ["compile", "cluster serve"])
def test_a_command_that_is_not_ported_says_so_in_one_line(command):
    done = odradek(*command.split())

    assert (done.returncode, done.stderr) == (1, f"odradek: {not_ported(command)}\n")
