"""This module merges the statements that set parts of one custom option of Protobuf into one value. The registry
does that when it normalizes a schema, so that all spellings of an option give the same text.

`(rules).string.min_len = 1, (rules).string.max_len = 64` becomes `(rules) = {string: {min_len: 1, max_len: 64}}`. Only
the declaration of a field says whether two values for it are parts of one message, or two items of a list.

Invariant: the merged value compiles to the same option as the statements.

`spend` charges work to the budget of the registry's current request, and raises `OverBudget` when that is used up.
"""

from collections.abc import Iterable

from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pb2 import FieldDescriptorProto as Field

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.formats.proto_option_values import OptionValue, as_list, read_value
from odradek.io.web.registry.formats.proto_options import CHILDREN, elements, meanings


class OptionDeclarations:
    """The extensions and messages of a file and of its imports. Full names begin with a dot, and a `scope` is the full
    name of the place where an option is written."""

    def __init__(self, files: Iterable[FileDescriptorProto]) -> None:
        self.extensions: dict[str, Field] = {}
        self._fields: dict[tuple[str, str], Field] = {}
        """The fields of messages, by the full name of the message and the field's name in Protobuf's text format."""
        self._names: set[str] = set()
        """The full names of everything that is declared."""
        self._scopes: set[str] = set()
        """The full names of the packages, messages, enums and services."""
        for file in files:
            parts = file.package.split(".")
            self._scopes.update("." + ".".join(parts[:count]) for count in range(1, len(parts) + 1))
            for scope, element in elements(file):
                if element is not file and not isinstance(element, DescriptorProto.ExtensionRange):
                    self._declare(scope, element)

    def _declare(self, scope: str, element: Field | DescriptorProto) -> None:
        full_name = f"{scope}.{element.name}"
        self._names.add(full_name)
        if type(element).__name__ in CHILDREN:  # The element can contain declarations.
            self._scopes.add(full_name)
        elif isinstance(element, Field) and element.extendee:
            self.extensions[full_name] = element
        elif isinstance(element, Field):
            self._fields[scope, element.name] = element
            if element.type == Field.TYPE_GROUP:  # The text format also calls a group by the name of its type.
                self._fields[scope, element.type_name.rpartition(".")[2]] = element

    def resolved(self, name: str, scope: str) -> str | None:
        """Return the full name of the extension that `name` means, or None if no file declares it. As in protoc,
        the innermost scope is searched first."""
        return next((full_name for full_name in meanings(name, scope) if full_name in self.extensions), None)

    def is_shadowed(self, full_name: str, scope: str) -> bool:
        """Whether the name needs its leading dot, because protoc would find its first part in an inner scope."""
        first, _, rest = full_name[1:].partition(".")
        *inner, _ = meanings(first, scope)
        return any(name in self._scopes or (not rest and name in self._names) for name in inner)

    def full_key(self, key: str, scope: str) -> str:
        """Give the key of an extension in a value its full name: `[unit]` becomes `[shop.unit]`. Any other key is
        returned as it is."""
        full_name = self.resolved(key[1:-1], scope) if key.startswith("[") else None
        return f"[{full_name[1:]}]" if full_name else key

    def merged(self, values: list[OptionValue], field: Field | None, scope: str) -> list[OptionValue]:
        """Return the values that a field has after it was given all these. A repeated field keeps each of them, and so
        does one whose declaration is unknown. A field that is not repeated gets one value: the merge of its messages,
        or the last of its scalars."""
        spend(len(values))
        type_name = "" if field is None else field.type_name
        if field is not None and field.label != Field.LABEL_REPEATED and len(values) > 1:
            # A message with rare syntax, such as the type URL of an `Any`, has stayed a string until it must be merged.
            parts = [read_value(value, rare_forms=True) if isinstance(value, str) else value for value in values]
            if messages := [part for part in parts if isinstance(part, dict)]:
                return [self._joined(messages, type_name, scope)]
            return values[-1:]
        return [self._joined([value], type_name, scope) if isinstance(value, dict) else value for value in values]

    def _joined(self, messages: list[dict[str, OptionValue]], type_name: str, scope: str) -> OptionValue:
        """Merge parts of one message of the type `type_name`."""
        # A group of proto2 may be written with its field's name or its type's name. The first spelling is kept.
        keys: dict[str, str] = {}
        given: dict[str, list[OptionValue]] = {}
        fields: dict[str, Field | None] = {}
        for message in messages:
            spend(len(message))
            for written_key, value in message.items():
                key = self.full_key(written_key, scope)
                if key.startswith("["):
                    field = self.extensions.get(f".{key[1:-1]}")
                elif field := self._fields.get((type_name, key)):
                    key = keys.setdefault(field.name, key)
                fields[key] = field
                given.setdefault(key, []).extend(as_list(value))
        return {key: self.merged(values, fields[key], scope) for key, values in given.items()}


def merged_in_release_0_9(first: OptionValue, second: OptionValue) -> OptionValue:
    """Combine two statements as Odradek's releases up to 0.9.0 did, and Confluent's registry 8.3. They made a list of
    each key that both statements have, and dropped its duplicates. The registry needs that text to recognize a schema
    that such a release has stored."""
    if not isinstance(first, dict) or not isinstance(second, dict):
        return second
    spend(len(first) + len(second))
    fields = first | second
    for key in second.keys() & first.keys():
        items = [*as_list(first[key]), *as_list(second[key])]
        spend(len(items))
        fields[key] = list({repr(item): item for item in items}.values())
    return fields
