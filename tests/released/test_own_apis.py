"""The history of a group and the state of a node got APIs of their own after release 0.3.0.  Either release's commands
get both from either release's nodes.  The notes about clients came after release 0.9.0."""

import json
import subprocess
from pathlib import Path

import pytest
from confluent_kafka import Consumer

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.group_history import explain_group
from odradek.io.client.admin.notes import NodeNotes, describe_notes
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


def test_a_node_of_release_0_9_gives_no_notes_and_no_error(tmp_path):
    old_serve = earlier(str(Path(__file__).parent / "format-9" / "release.tar.xz"), tmp_path)

    with Broker(command=old_serve) as broker, Client(broker.bootstrap_servers) as client:
        client.cluster(["t"], create=True)
        for offset in (1, 0):
            client.commit("g", {TopicPartition("t", 0): offset})

        assert describe_notes(client, ["t"], ["g"], writers=True) == NodeNotes([], [], is_partial=True)
        assert explain_group(client, "g").notes == ()
