"""A group of each of Kafka's four types, each with one member that has read all of a topic."""

import subprocess
from contextlib import contextmanager
from pathlib import Path

from odradek.io.client import Client
from odradek.io.client.admin.configs import GROUP
from odradek.io.tools.lag.monitor import Monitor
from tests.io.web.console import console_scene as scene
from tests.support.jvm import compiled, java
from tests.support.waiting import wait_until

TYPES = ["classic", "consumer", "share", "streams"]
TIMES = {"session.timeout": 1_800_000, "max.session.timeout": 1_800_000}
TIMES |= {"heartbeat.interval": 500, "min.heartbeat.interval": 500}
MEMBERSHIP = {f"group.{kind}.{name}.ms": str(ms) for kind in TYPES[1:] for name, ms in TIMES.items()}
"""Settings of a broker with which members get their partitions soon, and stay listed after they were killed."""


@contextmanager
def live_groups(kafka, topic, home):
    """The topic has three records, and the groups are named TOPIC-TYPE.  Yields the process of `Groups.java`."""
    names = {f"{topic}-{kind}" for kind in TYPES}

    def settled():
        groups = Monitor(seconds=False).poll(client).groups
        worst = {name: group.worst for name, group in groups.items() if group.partitions}
        # Until a group's first commit, the monitor counts its lag from the offset that its member fetches.
        return names <= {name for name, it in worst.items() if it.owner and it.committed and not it.lag}

    with Client(kafka.bootstrap_servers) as client:
        scene.topic(client, topic, [scene.record(b"value", b"key", [(b"h", b"1")])] * 3)
        client.change_configs(GROUP, f"{topic}-share", {"share.auto.offset.reset": "earliest"})
        client.change_configs(GROUP, f"{topic}-streams", {"streams.initial.rebalance.delay.ms": "0"})
        classes = compiled(Path(__file__).with_name("Groups.java"))
        command = java(classes, "Groups", kafka.bootstrap_servers, topic, home)
        quiet = subprocess.DEVNULL
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=quiet, stderr=quiet) as members:
            try:
                wait_until(settled, "groups with members and offsets")
                yield members
            finally:
                members.kill()
