"""A small stand-in for the REST API of Kafka Connect. `tests/jvm/connect` has the real one."""

import json
from urllib.parse import unquote

from tests.support.loopback_server import LoopbackServer, QuietHandler

WORKER = "worker-1:8083"
JDBC_SINK = "io.debezium.connector.jdbc.JdbcSinkConnector"
SECRETS = {
    "connection.password": "planted one/+",
    "connection.url": "jdbc:postgresql://db:5432/shop?user=loader&password=planted-two&ssl=true",
    "door": "planted-three",  # Only the plug-in says that this is a password.
}
TRACE = (
    "org.apache.kafka.connect.errors.ConnectException: Exiting WorkerSinkTask due to unrecoverable exception.\n"
    + "\tat org.apache.kafka.connect.runtime.WorkerSinkTask.deliverMessages(WorkerSinkTask.java:636)\n" * 400
    + f"Caused by: java.sql.SQLException: no connection to {SECRETS['connection.url']} with planted-three\n"
    + 'Caused by: org.postgresql.util.PSQLException: password authentication failed for "loader" (planted one/+)\n'
    + "\tat org.postgresql.Driver.connect(Driver.java:305)\n"
)


class ConnectMock(LoopbackServer):
    """It has the sink `warehouse`, whose task 1 has failed, and the source `shop`.

    `failure` is the status and the document of every response, or a function that takes the handler and responds.
    """

    def __init__(self):
        super().__init__(_Handler)
        self.connectors = {}
        self.requests = []
        """The method, the path and the authorization of each request."""
        self.failure = None
        self.describes_plugins = True
        self.add("shop", "source", {"connector.class": "io.debezium.connector.postgresql.PostgresConnector"}, [""])
        self.add("warehouse", "sink", {"connector.class": JDBC_SINK, "topics": "orders", **SECRETS}, ["", TRACE])

    def add(self, name, kind, settings, traces):
        """Add a connector with a task for each trace. A task with an empty trace runs."""
        tasks = [
            {"id": number, "worker_id": WORKER, "state": "RUNNING"}
            | ({"state": "FAILED", "trace": trace} if trace else {})
            for number, trace in enumerate(traces)
        ]
        status = {"name": name, "type": kind, "connector": {"state": "RUNNING", "worker_id": WORKER}, "tasks": tasks}
        self.connectors[name] = {"status": status, "info": {"name": name, "config": {"name": name, **settings}}}

    @property
    def changes(self):
        return [f"{method} {path}" for method, path, _ in self.requests if method != "GET"]

    def respond(self, method, path):
        match method, path.split("/")[1:]:
            case "GET", ["connectors?expand=status&expand=info"]:
                return 200, self.connectors
            case "GET", ["connector-plugins", plugin, "config"] if self.describes_plugins:
                return (200, [{"name": "door", "type": "PASSWORD"}]) if plugin == JDBC_SINK else (404, {})
            case "PUT", ["connectors", name, "pause" | "resume" as verb]:
                self._set(self._instances(name), "PAUSED" if verb == "pause" else "RUNNING")
                return 202, None
            case "POST", ["connectors", name, "tasks", task, "restart"] if int(task) + 1 < len(self._instances(name)):
                self._set([self._instances(name)[int(task) + 1]], "RUNNING")
                return 204, None
            case "POST", ["connectors", name, restart] if restart.startswith("restart?includeTasks=true"):
                self._set(self._instances(name), "RESTARTING")
                return 202, {}
        return 500, {"error_code": 500, "message": "It failed with planted-three"}

    def _instances(self, name):
        status = self.connectors[unquote(name)]["status"]
        return [status["connector"], *status["tasks"]]

    def _set(self, instances, state):
        for instance in instances:
            instance["state"] = state
            instance.pop("trace", None)


class _Handler(QuietHandler):
    def do_GET(self):
        mock = self.server
        mock.requests.append((self.command, self.path, self.headers["Authorization"]))
        if callable(mock.failure):
            mock.failure(self)
            return
        status, document = mock.failure or mock.respond(self.command, self.path)
        body = b"" if document is None else json.dumps(document).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_PUT = do_POST = do_GET
