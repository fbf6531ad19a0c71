"""This module walks over a value in Protobuf's JSON mapping together with its descriptors, and returns a changed copy.

Subclasses say what changes. The walk itself sorts maps by their keys: the runtime's order differs from one process to
the next, and the same record must always have the same text.

Invariant: what does not fit its descriptor is copied unchanged, so that the runtime reports it.
"""

from typing import Any

from odradek.io.web.registry.formats.proto_any import ANY, packed_type

Path = tuple[str, ...]
WELL_KNOWN = tuple(f"google/protobuf/{name}.proto" for name in ("any", "duration", "field_mask", "struct", "timestamp"))
WRAPPERS = "google/protobuf/wrappers.proto"
STRINGS = ("google.protobuf.Timestamp", "google.protobuf.Duration", "google.protobuf.FieldMask")
"""The message types whose JSON is a string."""


def is_map(field: Any) -> bool:
    """Whether a field's descriptor is that of a `map<>`."""
    return field.message_type is not None and bool(field.message_type.GetOptions().map_entry)


def has_own_json(descriptor: Any) -> bool:
    """Whether the JSON of a message type is something other than an object of its fields, as for a `Timestamp`."""
    return descriptor.file.name in (*WELL_KNOWN, WRAPPERS)


class JsonWalk:
    """The walk over one value. `pool` has the descriptors of its schema."""

    def __init__(self, pool: Any) -> None:
        self._pool = pool

    def message(self, descriptor: Any, value: Any, path: Path) -> Any:
        """The copy of the JSON of one message."""
        if descriptor.file.name == WRAPPERS:
            return self.scalar(descriptor.fields[0], value, path)
        if descriptor.full_name == ANY:
            return self._any(value, path)
        if has_own_json(descriptor):
            return self._untyped(value, path)
        if not isinstance(value, dict):
            return value
        return {name: self._field(descriptor, name, member, (*path, name)) for name, member in value.items()}

    def scalar(self, field: Any, value: Any, path: Path) -> Any:
        """A hook for the value of a field that is not a message. `field` is None inside a `Struct`."""
        return value

    def unknown_any(self, value: dict[str, Any]) -> Any:
        """A hook for an `Any` whose type the schema does not have."""
        return value

    def _field(self, descriptor: Any, name: str, value: Any, path: Path) -> Any:
        field = descriptor.fields_by_name.get(name) or descriptor.fields_by_camelcase_name.get(name)
        if field is None:
            return value
        if is_map(field) and isinstance(value, dict):
            entry = field.message_type.fields_by_name["value"]
            return {key: self._single(entry, value[key], path) for key in sorted(value)}
        if field.is_repeated:
            return [self._single(field, item, path) for item in value] if isinstance(value, list) else value
        return self._single(field, value, path)

    def _single(self, field: Any, value: Any, path: Path) -> Any:
        if field.message_type is None:
            return self.scalar(field, value, path)
        return self.message(field.message_type, value, path)

    def _any(self, value: Any, path: Path) -> Any:
        if not isinstance(value, dict) or not isinstance(value.get("@type"), str):
            return value
        descriptor = packed_type(self._pool, value["@type"])
        if descriptor is None:
            return self.unknown_any(value)
        if has_own_json(descriptor) and "value" in value:
            return {**value, "value": self.message(descriptor, value["value"], path)}
        return value if has_own_json(descriptor) else JsonWalk.message(self, descriptor, value, path)

    def _untyped(self, value: Any, path: Path) -> Any:
        if isinstance(value, dict):
            return {key: self._untyped(value[key], path) for key in sorted(value)}
        if isinstance(value, list):
            return [self._untyped(item, path) for item in value]
        return self.scalar(None, value, path)
