"""This module simulates a schema registry, and the part of a driver that performs the effect `LookUpSchema`.

A lookup reads the registry at once, and its result reaches the node later. So a schema that is registered in between is
missing from the result, which is the worst case for a node.
"""

import json
from typing import Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.features.schema_validation.registry import SCHEMA_NOT_FOUND, RegistryFailure, SchemaQuery, look_up
from odradek.core.types import MS
from odradek.sim.world import World
from odradek.sim.world.host import Host
from odradek.sim.world.randomness import between, chosen

LOOKUPS: Final = "lookups of schema ids"


class SchemaTable:
    """The content of a registry: the subjects under which each schema id is registered."""

    def __init__(self) -> None:
        self.subjects: dict[int, list[str]] = {}
        self.is_down = False

    def result(self, query: SchemaQuery) -> ev.SchemaLookedUp:
        """Look up a numeric id with the topic name strategy."""
        try:
            return ev.SchemaLookedUp(query, look_up(query, self._get))
        except RegistryFailure as failure:
            return ev.SchemaLookedUp(query, failure=str(failure))

    def _get(self, path: str) -> tuple[int, bytes]:
        if self.is_down:
            return 503, b""
        subjects = self.subjects.get(int(path.split("/")[3]))
        if subjects is None:
            return 404, json.dumps({"error_code": SCHEMA_NOT_FOUND}).encode()
        return 200, json.dumps(subjects).encode()


class SimulatedRegistry(SchemaTable):
    """This `Watcher` completes the lookups of all nodes, each after a random delay."""

    def __init__(self, world: World) -> None:
        super().__init__()
        self.world = world
        self.rng = world.stream("schema registry")
        self.delays_ms: tuple[int, ...] = (5, 5, 300, 300, 1000, 6000)
        """Each lookup draws one of these as its longest delay."""

    def began(self, host: Host) -> None:
        pass

    def dies(self, host: Host, power: bool) -> None:
        pass

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        for effect in effects:
            if type(effect) is ef.LookUpSchema:
                self._complete_later(host, self.result(effect.query))

    def _complete_later(self, host: Host, result: ev.SchemaLookedUp) -> None:
        node = host.node

        def complete() -> None:
            if host.node is node and host.running:
                host.post(result)

        self.world.count(LOOKUPS)
        self.world.after(between(self.rng, 1, chosen(self.rng, self.delays_ms)) * MS, host.name, complete)
