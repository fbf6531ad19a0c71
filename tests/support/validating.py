"""This module has a node whose topic validates schema ids, and a registry that responds when the test says so."""

from odradek.core.config.schemas import REGISTRY_URL
from odradek.core.effects import LookUpSchema
from odradek.sim.world.schema_registry import SchemaTable
from tests.support.exchanges import create, produced, production
from tests.support.lab import Lab

WITH_REGISTRY = {REGISTRY_URL: "http://127.0.0.1:8081"}
VALUES = {"confluent_value_schema_validation": "true"}


def framed(schema_id: int) -> bytes:
    """A key or a value in Confluent's wire format."""
    return b"\0" + schema_id.to_bytes(4, "big") + b"data"


class ValidatingLab(Lab):
    """A node with the topic t, which validates its values. The ids 1 and 2 are registered for them, and 3 for keys."""

    def __init__(self, config: dict[str, str] | None = None, **settings: str) -> None:
        super().__init__(config=WITH_REGISTRY | (config or {}))
        self.registry = SchemaTable()
        self.registry.subjects = {1: ["t-value"], 2: ["t-value"], 3: ["t-key"]}
        self.lookups: list[int] = []
        """The ids that were looked up. The results wait in `held`."""
        self.client = self.boot().connect()
        create(self.client, "t", **VALUES | settings)

    def perform(self, effect):
        if isinstance(effect, LookUpSchema):
            self.lookups.append(effect.query.schema_id)
            self.held.append(self.registry.result(effect.query))
        else:
            super().perform(effect)

    def send(self, data, client=None, topic="t", **more):
        """Send a batch without waiting, and return the client."""
        client = client or self.client
        client.send(production(topic, data, timeout_ms=30_000, **more), 12)
        return client

    def complete_lookups(self):
        while self.held:
            self.release()

    def result(self, client=None):
        """Let the registry respond, and return the result of the client's next batch."""
        self.complete_lookups()
        return produced((client or self.client).take())

    def write(self, data):
        return self.result(self.send(data))
