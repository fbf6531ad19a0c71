"""An ERROR line of a real node fails the test that did not declare it (see `support/node_errors.py`)."""

import os
import re
import subprocess
import sys
from pathlib import Path

TESTS = '''
import os, subprocess
import pytest
from odradek.io.testing import SERVE, Broker
from tests.support.node_errors import expect_errors

def stop_with_an_error():
    """Its file for --init declares a topic that the node rejects."""
    options = ["--ephemeral", "--listen=127.0.0.1:0", "--log-format=json", "--init=init.jsonl"]
    assert subprocess.run([*SERVE, *options], timeout=60).returncode == 1

def append_an_error():
    with open(os.environ["ODRADEK_ERROR_LOG"], "a") as file:
        file.write('{"message": "stopped"}\\n')

@pytest.fixture
def failing_at_the_end():
    yield
    append_an_error()

def test_command():
    stop_with_an_error()

def test_broker():
    with pytest.raises(Exception, match="stopped"), Broker(command=(*SERVE, "--log-format=json", "--init=init.jsonl")):
        pass

@pytest.mark.expects_errors("stopped")
def test_marked():
    append_an_error()

def test_declared_while_it_runs():
    expect_errors("stopped")
    append_an_error()

@pytest.mark.expects_errors("the disk is full")
def test_marked_for_another_error():
    append_an_error()

def test_fixture(failing_at_the_end):
    pass

def test_quiet():
    pass
'''


def test_only_declared_error_lines_let_a_test_pass(tmp_path):
    (tmp_path / "test_nodes.py").write_text(TESTS)
    (tmp_path / "init.jsonl").write_text('{"create": "t", "configs": {"retention.ms": "never"}}\n')
    command = [sys.executable, "-m", "pytest", "-q", "-p", "tests.support.node_errors"]
    environment = os.environ | {"PYTHONPATH": str(Path(__file__).parents[1]), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}

    ran = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)

    assert re.findall(r"^(FAILED|ERROR) test_nodes.py::(\w+)", ran.stdout, re.MULTILINE) == [
        ("FAILED", "test_command"),
        ("FAILED", "test_broker"),
        ("FAILED", "test_marked_for_another_error"),
        ("ERROR", "test_fixture"),
    ], ran.stdout
    assert ran.stdout.count('"source": "node 0"') >= 2
    assert '@pytest.mark.expects_errors("stopped")' in ran.stdout
