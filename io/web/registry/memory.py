"""This module is a schema registry without a server and without a topic, for scenarios of the simulator.

It has the routes and the rules of `odradek registry`. A scenario serves it with
`world.serve_http("http://localhost:8081", InMemoryRegistry())`.
"""

import time
from typing import Protocol

from odradek.core.types import VERSION
from odradek.io.web.registry.budget import Budget
from odradek.io.web.registry.client import MEDIA_TYPE
from odradek.io.web.registry.errors import RegistryError
from odradek.io.web.registry.responses import JSON_MEDIA_TYPE, HttpResponse, failure, success
from odradek.io.web.registry.rules.artifacts import is_apicurio
from odradek.io.web.registry.rules.library import Library
from odradek.io.web.registry.rules.routes import route
from odradek.io.web.registry.rules.state import State


class Request(Protocol):
    """What the registry reads of an HTTP request. `target` is the path with its query."""

    @property
    def method(self) -> str: ...

    @property
    def target(self) -> str: ...

    @property
    def body(self) -> bytes: ...


class InMemoryRegistry:
    """A handler for `World.serve_http` that is an empty schema registry. `compatibility` is its default level."""

    def __init__(self, compatibility: str = "BACKWARD") -> None:
        self._library = Library(State(compatibility))
        scope = {"path": [], "clusters": {"kafka-cluster": "simulated", "schema-registry-cluster": "schema-registry"}}
        self._library.about = {"id": {"scope": scope, "id": ""}, "version": {"version": VERSION, "commitId": "odradek"}}

    def __call__(self, request: Request) -> tuple[int, bytes, dict[str, str]]:
        """Return the status, the body and the headers of the response."""
        status, body, headers = self._respond(request)
        return status, body, {"content-type": JSON_MEDIA_TYPE if is_apicurio(request.target) else MEDIA_TYPE, **headers}

    def _respond(self, request: Request) -> HttpResponse:
        method = "GET" if request.method == "HEAD" else request.method
        try:
            with Budget().active():
                entries, response = route(self._library, method, request.target, request.body).decide()
        except RegistryError as error:
            return failure(error, request.target)
        for entry in entries:
            skipped = self._library.state.apply(entry.key, entry.value, time.time_ns() // 1_000_000)
            assert skipped is None, skipped
        return success(response)
