"""The row for `odradek registry`."""

import json
import signal
import time
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException

from tests.sim.commands.facts import Facts
from tests.sim.commands.processes import HOST, Command
from tests.sim.commands.row import Row

FIRST_PORT = 8100


class Registry(Row):
    """In one run, an instance starts, an application registers its schemas, and the instance is stopped. Two at once
    elect a leader. The result has every id that the topic or any response has given to a schema."""

    changes = ("topic _schemas *",)
    expected = {"stored": {("orders", 1, 1), ("payments", 1, 2), ("orders", 2, 3)}, "id of orders 1": {3}}
    is_incremental = True

    def prepare(self) -> None:
        self._schemas = [("orders", 0), ("payments", 0), ("orders", 1)]
        """The subject and the number of fields of each schema that the application registers."""
        self._ids: dict[str, set[int]] = {}

    def move_on(self) -> None:
        self._schemas = [*self._schemas, ("payments", 1), ("refunds", 0)]

    def words(self) -> list[str]:
        port = FIRST_PORT + len(self.workstation.commands)
        return f"registry --listen 0.0.0.0:{port} --advertise {HOST}:{port}".split()

    def accompany(self, command: Command) -> None:
        pending = list(self._schemas)
        while pending and command.is_running:
            subject, field_count = pending[0]
            schema_id = _register(command.words[-1], subject, field_count) if "ready on" in command.output else None
            if schema_id is None:
                time.sleep(0.5)
            else:
                self._ids.setdefault(f"id of {subject} {field_count}", set()).add(schema_id)
                del pending[0]
        command.send_signal(signal.SIGTERM)

    def result(self, facts: Facts) -> Facts:
        records = facts["topic _schemas partition 0 records"]
        versions = [json.loads(value) for _, key, value, _ in records if json.loads(key)["keytype"] == "SCHEMA"]
        return {
            "stored": {(version["subject"], version["version"], version["id"]) for version in versions},
            "replicas": len(facts["topic _schemas partition 0 replicas"]),
            "policy": facts["topic _schemas setting cleanup.policy"],
            **{name: set(ids) for name, ids in self._ids.items()},
        }


def _register(address: str, subject: str, field_count: int) -> int | None:
    """Return the id of the schema, or None if the request has failed."""
    fields = [{"name": f"field{number}", "type": "int", "default": 0} for number in range(field_count)]
    body = json.dumps({"schema": json.dumps({"type": "record", "name": subject, "fields": fields})})
    with suppress(OSError, HTTPException), closing(HTTPConnection(address, timeout=40)) as connection:
        connection.request("POST", f"/subjects/{subject}/versions", body, {"Content-Type": "application/json"})
        return json.load(connection.getresponse()).get("id")
    return None
