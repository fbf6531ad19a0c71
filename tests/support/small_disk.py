"""This module gives a broker a small file system as its data directory, which only its process sees."""

import os
import shutil
import subprocess

import pytest

from odradek.io.testing import SERVE
from tests.support.node_errors import expect_errors

INSIDE = ("unshare", "--user", "--map-root-user", "--mount", "sh", "-c")


def on_a_small_disk(broker):
    """The broker, not started yet, with a disk of 30 MiB.  Skips the test where none can be mounted."""
    probe = [*INSIDE, "mount -t tmpfs tmpfs /mnt"]
    if not shutil.which(INSIDE[0]) or subprocess.run(probe, capture_output=True, check=False).returncode:
        pytest.skip("no small file system can be mounted here")
    expect_errors("the disk is full")
    os.makedirs(broker.data_dir)
    data = broker.data_dir  # A node of a cluster is formatted before it starts, so its files are carried over.
    mount = f'cp -r "{data}" "{data}.formatted" && mount -t tmpfs -o size=30m tmpfs "{data}"'
    mount += f' && cp -r "{data}.formatted/." "{data}" && exec "$@"'
    broker.command = (*INSIDE, mount, "sh", *SERVE)
    return broker


def fill(broker, topic):
    """Write to a new topic with small segments until the broker refuses records."""
    odradek, where = SERVE[:-1], ("-b", broker.bootstrap_servers)
    subprocess.run([*odradek, "topic", "create", topic, "-c", "segment.bytes=1048576", *where], check=True)
    records = (b"x" * 100_000 + b"\n") * 400
    produce = [*odradek, "produce", topic, "--timeout", "3", *where]
    stderr = subprocess.run(produce, input=records, capture_output=True, check=False).stderr.decode()
    assert "KAFKA_STORAGE_ERROR" in stderr, stderr
    assert "is full: it takes no records" in stderr, stderr
