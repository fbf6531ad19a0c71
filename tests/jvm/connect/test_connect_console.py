"""The console against a real worker of Kafka Connect: states, a failed task, lag, dead letters, and each button."""

import json
import os
import subprocess
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from urllib.parse import quote

from odradek.io.client import Client
from odradek.io.testing import Broker, held_port
from odradek.io.web.console.app import console
from odradek.io.web.console.connect_client import ConnectClient
from odradek.io.web.console.options import Options
from odradek.io.web.site import Site, bound
from tests.io.web.console.console_scene import ask, record, topic, write
from tests.support.jvm import compiled, java
from tests.support.waiting import wait_until

NAME = "ware house+1"
PAGE = f"connector?connector={quote(NAME)}"
WORKER = {
    "group.id": "connect",
    "plugin.discovery": "service_load",
    **{f"{store}.storage.topic": f"connect-{store}" for store in ("config", "offset", "status")},
    **{f"{store}.storage.replication.factor": 1 for store in ("config", "offset", "status")},
    **{f"{store}.storage.partitions": 1 for store in ("offset", "status")},
    "key.converter": "org.apache.kafka.connect.storage.StringConverter",
    "value.converter": "org.apache.kafka.connect.json.JsonConverter",
    "value.converter.schemas.enable": "false",
    "offset.flush.interval.ms": 300,
}
SINK = {
    "connector.class": "GatedSink",
    "topics": "orders",
    "door": "planted-one",
    "url": "jdbc:postgresql://db/shop?password=planted-two",
    "errors.tolerance": "all",
    "errors.deadletterqueue.topic.name": "orders-dlq",
    "errors.deadletterqueue.topic.replication.factor": 1,
    "errors.deadletterqueue.context.headers.enable": "true",
}


@contextmanager
def worker(folder, servers):
    """Run a worker that has the plug-in `GatedSink`, and yield its URL and its process."""
    services = folder / "META-INF" / "services"
    services.mkdir(parents=True)
    (services / "org.apache.kafka.connect.sink.SinkConnector").write_text("GatedSink\n")
    class_path = os.pathsep.join((str(folder), compiled(Path(__file__).with_name("GatedSink.java"))))
    with held_port() as rest, open(folder / "worker.log", "wb") as log:
        url = f"http://127.0.0.1:{rest.getsockname()[1]}"
        settings = WORKER | {"bootstrap.servers": servers, "listeners": url}
        file = folder / "worker.properties"
        file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        command = java(class_path, "org.apache.kafka.connect.cli.ConnectDistributed", file)
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log) as process:
            try:
                yield url, process
            finally:
                process.kill()


def create_sink(url, gate):
    """Whether the worker has taken the connector. It is False while the worker starts."""
    with suppress(OSError):
        body = json.dumps({"name": NAME, "config": SINK | {"gate": str(gate)}})
        response = ask(f"{url}/connectors", headers={"Content-Type": "application/json"}, body=body)
        assert response.status != 400, response.body
        return response.status == 201
    return False


def test_a_sink_is_watched_paused_resumed_and_restarted(tmp_path):
    def shows(*texts, path=PAGE):
        def holds():
            page = ask(f"{pages.url}/{path}")
            assert b"planted" not in page.body
            print(page.text)
            return all(text in page.text for text in texts)

        wait_until(holds, "the expected page")

    def press(**form):
        response = ask(f"{pages.url}/change-{PAGE}", form)
        assert response.status == 303, response.text

    gate = tmp_path / "gate"
    with Broker() as broker, worker(tmp_path, broker.bootstrap_servers) as (url, process):
        connect = partial(Client, broker.bootstrap_servers)
        site, options = Site(bound("127.0.0.1:0")), Options(writable=True, interval_s=1)
        with connect() as client, console(connect, site, options, kafka_connect={"local": ConnectClient(url)}) as pages:
            topic(client, "orders", [record(b"1"), record(b"not JSON")])
            wait_until(lambda: create_sink(url, gate), "the creation of the sink")
            shows("Tasks1 of 1 running", "Lag0 messages", "Dead lettersorders-dlq", "door••••••", "topicsorders")
            shows("from orders:0@1 Converting byte[] to Kafka Connect data failed", path="messages?topic=orders-dlq")

            press(action="pause")
            shows("Connector paused", "Task 0 paused")
            write(client, "orders", [record(b"2")] * 7)
            shows("Lag7 messages", f"Task 0 paused {url.removeprefix('http://')} 7")

            press(action="resume")
            shows("Tasks1 of 1 running", "Lag0 messages")

            for restart in ({"task": 0}, {"action": "restart"}, {"action": "restart-failed"}):
                gate.touch()
                write(client, "orders", [record(b"3")])
                shows("Failed: task 0 java.lang.IllegalStateException: no entry with •••••• at jdbc:", "Lag1 messages")
                shows("task failed", "IllegalStateException: no entry with ••••••", path="connectors")
                gate.unlink()
                press(**restart)
                shows("Tasks1 of 1 running", "Lag0 messages")

            process.kill()
            shows(f"Kafka Connect at {url} does not respond")
