"""What a service manager receives from a real node; the test plays the manager."""

import os
import socket
import tempfile

import pytest

from odradek.io.broker.startup.systemd import _watchdog_s
from odradek.io.testing import Broker


def test_start_readiness_watchdog_and_stop_are_reported_in_order(monkeypatch):
    lines = []

    def receive_until(line):
        for _ in range(600):
            some = manager.recv(4096).decode().split("\n")
            lines.extend(some)
            if line in some:
                return
        pytest.fail(f"no {line} in {lines}")

    with tempfile.TemporaryDirectory() as short, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(f"{short}/notify")
        manager.settimeout(60)
        monkeypatch.setenv("NOTIFY_SOCKET", f"{short}/notify")
        monkeypatch.setenv("WATCHDOG_USEC", "1000000")
        with Broker() as broker:
            receive_until("READY=1")
            receive_until("WATCHDOG=1")
            broker.ask_to_stop()
            receive_until("STOPPING=1")
            broker.wait_until_stopped()

    ready = lines.index("READY=1")
    assert any(line.startswith("EXTEND_TIMEOUT_USEC=") for line in lines[:ready])
    assert [line for line in lines[ready:] if line != "WATCHDOG=1"] == ["READY=1", "STATUS=stopping", "STOPPING=1"]


def test_a_socket_that_does_not_exist_is_reported_once_and_the_node_serves(monkeypatch, tmp_path):
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "none"))
    with Broker() as broker:
        broker.stop()
        assert broker.log().count("cannot notify systemd") == 1


def test_only_a_valid_watchdog_of_this_process_is_fed():
    assert _watchdog_s({"WATCHDOG_USEC": "3000000", "WATCHDOG_PID": str(os.getpid())}) == 3
    assert _watchdog_s({"WATCHDOG_USEC": "3000000", "WATCHDOG_PID": str(os.getpid() + 1)}) == 0
    assert [_watchdog_s({"WATCHDOG_USEC": text}) for text in ("", "-1", "3s", "9" * 5000)] == [0] * 4
