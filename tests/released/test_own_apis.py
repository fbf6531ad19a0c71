"""The history of a group and the state of a node got APIs of their own after release 0.3.0.  Either release's commands
get both from either release's nodes."""

import json
import subprocess
from pathlib import Path

import pytest
from confluent_kafka import Consumer

from odradek.io.testing import SERVE, Broker
from tests.support.releases import earlier
from tests.support.waiting import wait_until


@pytest.mark.parametrize("old_part", ["node", "commands"])
def test_commands_and_nodes_of_different_releases_exchange_history_and_state(tmp_path, old_part):
    old_serve = earlier(str(Path(__file__).parent / "format-3" / "release.tar.xz"), tmp_path)
    node_command, program = (old_serve, SERVE) if old_part == "node" else (SERVE, old_serve)

    with Broker(command=node_command) as broker:

        def output_of(*words):
            command = [*program[:-1], *words, "--json", "-b", broker.bootstrap_servers]
            return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False).stdout

        output_of("topic", "create", "t")
        consumer = Consumer({"bootstrap.servers": broker.bootstrap_servers, "group.id": "g"})
        consumer.subscribe(["t"])
        wait_until(lambda: consumer.poll(0.1) or consumer.assignment(), "an assignment")
        consumer.close()

        assert "member joined" in output_of("group", "explain", "g")
        health = json.loads(output_of("cluster", "health"))
        assert ([node["answered"] for node in health["nodes"]], health["not_checked"]) == ([True], [])
