"""`odradek run`, and the options for tests of `serve`, `dev` and `cluster dev`, as real processes."""

import json
import os
import signal
import subprocess
import sys
from contextlib import contextmanager

import pytest

from odradek.io.client import Client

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
    script = "import signal, sys; signal.signal(15, lambda *_: sys.exit(9)); print(flush=True); signal.pause()"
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
