"""The real commands undo a limit on connections at a real node whose clients have reached it."""

import subprocess
import sys
from contextlib import ExitStack, closing, suppress

import pytest

from odradek.io.testing import Broker
from tests.security.outside import ALIVE, Peer, request

RATE = "max.connection.creation.rate"


def odradek(broker, words):
    command = [sys.executable, "-P", "-m", "odradek.io.main", *words.split(), "-b", broker.bootstrap_servers]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.parametrize(("name", "value"), [("max.connections", 5), (RATE, 0)])
def test_the_command_undoes_a_limit_through_the_only_listener(name, value):
    with Broker() as broker, ExitStack() as stack:
        odradek(broker, f"broker alter --defaults -c {name}={value}")
        clients = [stack.enter_context(closing(Peer(broker))) for _ in range(200)]
        for client in clients:
            with suppress(ConnectionError):
                client.send(request(18, ALIVE, 3))
        assert name == RATE or clients[-1].frame() is None

        assert name in odradek(broker, "broker describe")
        odradek(broker, "quota set --default-ip connection_creation_rate=1000")
        odradek(broker, f"broker alter --defaults --delete-config {name}")

        assert stack.enter_context(closing(Peer(broker))).is_served()
