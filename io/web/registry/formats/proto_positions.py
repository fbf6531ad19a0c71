"""This module keeps consistent the positions (Confluent's message indexes) by which a record names its Protobuf message
type.

A reader of the text counts the messages that the text declares. A reader of the descriptor also counts the entry
message of each map. They agree because the entry of a `map<>` is last in the descriptor, and because an entry that a
descriptor has elsewhere is declared as a message in the text.
"""

from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto

from odradek.io.web.registry.formats.proto_options import add_written, elements, written

MAP_ENTRY = "map_entry"


def declare_entry(entry: DescriptorProto) -> None:
    """Mark the entry message of a map, so that the text declares it as a message."""
    entry.options.map_entry = True
    add_written(entry, MAP_ENTRY, "true")


def is_declared(entry: DescriptorProto) -> bool:
    return any(name == MAP_ENTRY for name, _ in written(entry))


def declare_entries(file: FileDescriptorProto) -> None:
    """Mark the entry messages of all maps, so that the text declares them as messages."""
    for _, element in elements(file):
        if isinstance(element, DescriptorProto) and element.options.map_entry:
            declare_entry(element)


def displaced(file: FileDescriptorProto) -> tuple[str, ...]:
    """Return the name and position of each message that comes after a map's entry message (the nested type that holds
    one key and value). Such a position depends on whether a client counts entry messages."""
    positions = []
    for scope, element in elements(file):
        after_entry = False
        for position, inner in enumerate(element.nested_type if isinstance(element, DescriptorProto) else ()):
            if inner.options.map_entry:
                after_entry = True
            elif after_entry:
                positions.append(f"{scope}.{element.name}.{inner.name}={position}")
    return tuple(positions)
