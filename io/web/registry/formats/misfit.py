"""The error for a value that does not fit its schema.

Invariant: its text is one line of bounded length, and names the field.
"""

from typing import Any

from odradek.io.web.registry.errors import brief
from odradek.io.web.registry.jsontext import write_json

Path = tuple[str | int, ...]
"""The location of a part of a value: field names and array indexes, from the outermost inwards."""


class Misfit(Exception):
    """A value does not fit its schema. `path` locates the wrong part, and is empty if that is the whole value; `why`
    gives the reason."""

    def __init__(self, path: Path, why: str) -> None:
        super().__init__(path, why)
        self.path = path
        self.why = why

    def __str__(self) -> str:
        field_path = "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in self.path).removeprefix(
            "."
        )
        return f"field {brief(field_path, 200)}: " * bool(self.path) + brief(self.why, 300)


def quoted(value: Any) -> str:
    """Return a short description of a value for an error message."""
    if isinstance(value, dict | list):
        return "an object" if isinstance(value, dict) else "an array"
    return brief(write_json(value[:50] if isinstance(value, str) else value), 40)
