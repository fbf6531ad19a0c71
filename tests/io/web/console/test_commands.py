"""`odradek console` and `odradek dev`, as processes."""

import os
import re
import signal
import socket
import subprocess
import sys
from contextlib import contextmanager

import pytest

from odradek.core.requests.access import DISABLED
from odradek.io.cli.services.console import options_of, parser
from odradek.io.cli.shared import profile_files
from odradek.io.main import main
from odradek.io.testing import Broker
from tests.io.web.console.connect_mock import ConnectMock
from tests.io.web.console.console_scene import WAIT_S, ask, register
from tests.support.waiting import wait_until

DEV = ("dev", "--port=0", "--registry-port=0", "--console-port=0")


@contextmanager
def running(temporary, *words):
    command = [sys.executable, "-P", "-m", "odradek.io.main", *words]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
    with subprocess.Popen(command, env=os.environ | {"TMPDIR": str(temporary)}, **pipes) as process:
        try:
            yield process
        finally:
            process.kill()


def addresses(process):
    lines = [process.stdout.readline() for _ in range(4)]
    assert lines[3].startswith("Ready."), process.stderr.read()
    return [line.split()[-1] for line in lines[:3]]


def stop(process, how=signal.SIGINT):
    process.send_signal(how)
    output, errors = process.communicate(timeout=WAIT_S)
    assert (process.returncode, errors) == (0, "")
    return output


def test_dev_starts_with_the_setting_that_the_page_of_acls_advises(tmp_path):
    (setting,) = re.findall(r"[\w.]+=[\w.]+", DISABLED)
    with running(tmp_path, *DEV, "-c", setting) as dev:
        _, _, pages = addresses(dev)
        assert "No ACLs" in ask(f"{pages}/acls").text
        dev.send_signal(signal.SIGINT)
        assert "ACLs restrict only clients that log in" in dev.communicate(timeout=WAIT_S)[1]


def test_dev_serves_all_three_and_leaves_nothing(tmp_path):
    with ConnectMock() as worker, running(tmp_path, *DEV, "--connect", worker.url) as dev:
        brokers, registry, pages = addresses(dev)
        assert "warehouse" in ask(f"{pages}/connectors").text
        register(registry, "names-value", '"string"')
        assert "names-value" in ask(f"{pages}/schemas").text
        with running(tmp_path, "console", "-b", brokers, "--registry", registry, "--listen=127.0.0.1:0") as second:
            url = second.stdout.readline().split()[-1]
            assert "names-value" in ask(f"{url}/schemas").text
            assert ask(f"{url}/create-topic", {"name": "names"}).status == 303
            assert "Created topic names." in stop(second)
        assert list(tmp_path.iterdir())
        stop(dev)
    assert list(tmp_path.iterdir()) == []


def test_a_second_cluster_has_its_own_pages_and_is_named_in_the_log(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    with Broker() as first, Broker() as second:
        profile_files.save("eu", {profile_files.SERVERS: second.bootstrap_servers})
        words = ["console", "-b", first.bootstrap_servers, "--listen=127.0.0.1:0", "--cluster=eu"]
        with running(tmp_path, *words) as process:
            url = process.stdout.readline().split()[-1]
            assert ask(f"{url}/clusters/eu/create-topic", {"name": "returns"}).status == 303
            wait_until(lambda: "returns" in ask(f"{url}/clusters/eu/topics").text, "the topic in the list")
            page = ask(f"{url}/topics").body
            assert (b"returns" in page, b'href="clusters/eu/">eu<' in page) == (False, True)
            assert b'href="../.././">local<' in ask(f"{url}/clusters/eu/").body
            both = {"Cookie": "odradek_theme=dark; odradek_theme=light"}
            assert b'data-theme="dark"' in ask(f"{url}/clusters/eu/", headers=both).body
            assert "cluster='eu' 'Created topic returns.'" in stop(process)


def test_three_nodes_leave_nothing_even_if_dev_is_killed(tmp_path):
    with running(tmp_path, *DEV, "--nodes=3") as dev:
        pages = addresses(dev)[2]
        wait_until(lambda: "Broker 3" in ask(f"{pages}/cluster").text, "broker 3 on the page")
        assert len(list(tmp_path.iterdir())) == 3
    wait_until(lambda: not list(tmp_path.iterdir()), "the removal of the directories")


def test_dev_keeps_a_data_directory(tmp_path, capsys):
    words = (*DEV, f"--data-dir={tmp_path / 'kept'}")
    with running(tmp_path, *words) as dev:
        register(addresses(dev)[1], "names-value", '"string"')
        stop(dev, signal.SIGTERM)
    with running(tmp_path, *words) as dev:
        assert "names-value" in ask(f"{addresses(dev)[2]}/schemas").text
        stop(dev)
    assert main([*words, "--nodes=3"]) == 1
    assert "use --nodes 1" in capsys.readouterr().err


@pytest.mark.parametrize("flag", ["--port", "--registry-port", "--console-port"])
def test_a_port_in_use_is_named_with_its_option(flag, capsys):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        assert main([*DEV, f"{flag}={taken.getsockname()[1]}"]) == 1
    assert capsys.readouterr().err.endswith(f"with {flag}\n")


@pytest.mark.parametrize(
    ("words", "loopback", "writable"),
    [
        ("", True, True),
        ("", False, False),
        ("--writable", False, True),
        ("--read-only", True, False),
        ("--user-header X-User", True, False),
        ("--allow-host kafka.example", True, False),
        ("--users file --writer admin", True, False),
    ],
)
def test_only_a_private_console_is_writable_by_default(words, loopback, writable):
    assert options_of(parser().parse_args(words.split()), loopback).writable == writable


@pytest.mark.parametrize("word", ["--writer=a", "--trusted-proxy=x", "--base-path=a", "--mask=$.a", "--user-header="])
def test_a_wrong_option_is_one_line(word, capsys):
    with socket.create_server(("127.0.0.1", 0)) as broker:
        assert main(["console", "-b", f"127.0.0.1:{broker.getsockname()[1]}", "--listen=127.0.0.1:0", word]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert word.partition("=")[0] in line
