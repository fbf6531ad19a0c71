"""A Connect worker with Debezium's connector for all tables of a PostgreSQL server."""

import json
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path

from odradek.io.testing import held_port
from tests.jvm.debezium.postgresql import DATABASE, USER
from tests.support.jvm import jars

WORKER = {
    "group.id": "connect",
    "exactly.once.source.support": "enabled",
    "plugin.discovery": "service_load",
    "config.storage.topic": "connect-configs",
    "offset.storage.topic": "connect-offsets",
    "status.storage.topic": "connect-status",
    "offset.storage.partitions": "1",
    "status.storage.partitions": "1",
    "key.converter": "org.apache.kafka.connect.json.JsonConverter",
    "value.converter": "org.apache.kafka.connect.json.JsonConverter",
    "value.converter.replace.null.with.default": "false",
    # The next worker takes the task of a killed one soon.
    "session.timeout.ms": "6000",
    "heartbeat.interval.ms": "500",
    "scheduled.rebalance.max.delay.ms": "0",
}
CONNECTOR = {
    "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
    "exactly.once.support": "required",
    "transaction.boundary": "interval",
    "transaction.boundary.interval.ms": "500",
    "plugin.name": "pgoutput",
    "topic.prefix": "shop",
    "database.hostname": "127.0.0.1",
    "database.user": USER,
    "database.dbname": DATABASE,
}


@contextmanager
def debezium(run, database_port):
    """Start the worker as the application of the `Pipeline` `run`, and create the connector."""
    with held_port() as rest:
        rest_port = rest.getsockname()[1]
        start_worker(run, rest_port, jars(), jars("debezium"))
        run.wait_for(lambda: put_connector(rest_port, CONNECTOR | {"database.port": database_port}), "the worker")
        yield


def start_worker(run, rest_port, class_path, plugin):
    (run.folder / "plugins").mkdir()
    (run.folder / "plugins" / "debezium").symlink_to(Path(plugin).parent)
    settings = WORKER | {
        "bootstrap.servers": run.servers,
        "listeners": f"http://127.0.0.1:{rest_port}",
        "plugin.path": run.folder / "plugins",
    }
    file = run.folder / "worker.properties"
    file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    run.start(class_path, "org.apache.kafka.connect.cli.ConnectDistributed", file, flags=("-Dlog4j2.level=WARN",))


def put_connector(rest_port, settings):
    """Whether the worker took the connector; False while the worker starts."""
    with suppress(OSError), closing(HTTPConnection("127.0.0.1", rest_port, timeout=60)) as connection:
        connection.request("PUT", "/connectors/shop/config", json.dumps(settings), {"Content-Type": "application/json"})
        response = connection.getresponse()
        assert response.status != 400, response.read()
        return response.status in (200, 201)
    return False
