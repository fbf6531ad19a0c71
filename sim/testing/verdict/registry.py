"""This module loads the schema registry for `sim service --registry`.

The registry is an optional part of `odradek.io`, on which the simulator does not depend. So it is a plug-in: it is
loaded by name when an option needs it, and used only through the protocol below.
"""

import pkgutil
from collections.abc import Iterable
from typing import Final, Protocol

from odradek.sim.testing.http_stand_in import HttpRequest
from odradek.sim.testing.verdict.model import Schema

PLUG_IN: Final = "odradek.io.web.registry.simulated:SimulatedRegistry"


class Registry(Protocol):
    """A registry answers HTTP requests, and converts records with the schemas that it has."""

    def __call__(self, request: HttpRequest) -> object: ...

    def register(self, subject: str, kind: str, text: str) -> None:
        """Add a schema. Raises ValueError."""

    def encode(self, subject: str, text: bytes) -> bytes:
        """Encode JSON text with the schema of a subject. Raises ValueError."""

    def decode(self, data: bytes | None) -> object:
        """Return the value of data that names a schema, and other data as it is."""


def registry_with(schemas: Iterable[Schema]) -> Registry:
    """Return a new registry. The same schemas always get the same ids. Raises ValueError."""
    try:
        registry: Registry = pkgutil.resolve_name(PLUG_IN)()
        for schema in schemas:
            registry.register(*schema)
    except ImportError as error:
        raise ValueError(f"the schema registry needs {error.name}: pip install 'odradek[registry]'") from None
    return registry
