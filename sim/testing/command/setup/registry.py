"""This module loads the schema registry for `sim service --registry`.

It imports from `odradek.io`, which `.importlinter` declares as an exception. The import is lazy, because the
registry needs optional libraries.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from odradek.sim.testing.judging.model import Schema

if TYPE_CHECKING:
    from odradek.io.web.registry.simulated import SimulatedRegistry


def registry_with(schemas: Iterable[Schema]) -> SimulatedRegistry:
    """Return a new registry. The same schemas always get the same ids. Raises ValueError."""
    try:
        from odradek.io.web.registry.simulated import SimulatedRegistry  # noqa: PLC0415

        registry = SimulatedRegistry()
        for schema in schemas:
            registry.register(*schema)
    except ImportError as error:
        advice = "run pip install '.[registry]' in a checkout of Odradek"
        raise ValueError(f"the schema registry needs {error.name}: {advice}") from None
    return registry
