"""The console shows what a topic has on the disks, and what in the bucket."""

import re
from functools import partial

from odradek.io.client import Client
from odradek.io.client.admin.tiers import remote_logs
from odradek.io.client.admin.topics import create_topics
from odradek.io.testing import Broker
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.site import Site, bound
from tests.io.web.console.console_scene import ask, record, write
from tests.support.waiting import wait_until


def test_only_a_tiered_topic_has_a_size_in_the_bucket(tmp_path):
    quick = {"remote.log.manager.task.interval.ms": "50", "remote.storage.upload.interval.ms": "0"}
    with Broker(config={"remote.storage.url": tmp_path.as_uri(), **quick}) as broker:
        connect = partial(Client, broker.bootstrap_servers)
        with connect() as client:
            for name, tiered in {"old": "true", "plain": "false"}.items():
                create_topics(client, [name], partitions=1, replicas=1, configs={"remote.storage.enable": tiered})
                write(client, name, [record(bytes(5000))])
            wait_until(lambda: any(remote_log.bytes for remote_log in remote_logs(client).values()), "an upload")

        with console(connect, Site(bound("127.0.0.1:0")), Options(), None) as server:
            wait_until(lambda: "in the bucket" in ask(f"{server.url}/topics").text, "the uploaded bytes in the list")

            assert re.findall(r"[\d.]+ kB in the bucket", ask(f"{server.url}/topics").text) == ["5.1 kB in the bucket"]
            assert "In the bucket" in ask(f"{server.url}/partitions?topic=old").text
            assert "the bucket" not in ask(f"{server.url}/partitions?topic=plain").text
