"""This module turns the files that schemas import into subjects of a registry, for `schema` and `apply`.

An imported file gets the subject that Confluent's serializers would give it: the name by which it is imported.
"""

import argparse
import os
import re
from collections.abc import Sequence

from odradek.io.base.errors import Failed
from odradek.io.tools.apply.declarations import DeclaredSchema
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.files import SchemaFile, read_source, with_imports
from odradek.io.web.registry.source import Reference, Source

IMPORTED = 10**9 - 1
"""The `version` by which entries name an imported file. The registry gives it its real number."""
FOLLOW_HELP = "take the files that a schema imports from here, each as a subject with the name of its import"


def reference(text: str) -> Reference:
    """A type for argparse: NAME=SUBJECT[:VERSION].  Version -1 is the latest."""
    match = re.fullmatch(r"(.+?)=(.+?)(?::([0-9]{1,9})|:latest)?", text)
    if match is None:
        raise argparse.ArgumentTypeError(f"{text!r} is not of the form NAME=SUBJECT or NAME=SUBJECT:VERSION")
    return Reference(match[1], match[2], int(match[3] or -1))


def entries_of(
    schema: DeclaredSchema, file: SchemaFile, declared: dict[str, str] | None = None
) -> list[DeclaredSchema]:
    """Return an entry for each file that `schema` imports, and then `schema` with references to them. `declared` has
    the subjects of files that need no further entry, by real path. Raises `Failed`."""
    references: dict[str, str] = {}

    def references_to(names: list[str]) -> list[str]:
        if cyclic := [name for name in names if name not in references]:
            raise Failed(f"{cyclic[0]} imports itself through other files, which a registry cannot store")
        return [references[name] for name in names]

    entries = []
    for name, path, source, needs in file.imported:
        if declared and (subject := declared.get(os.path.realpath(path))):
            references[name] = f"{name}={subject}"
            continue
        own = references_to(needs)
        subject = _subject_of(name)
        entries.append(DeclaredSchema(schema.origin, subject, path, source.text, source.kind, None, own, IMPORTED))
        references[name] = f"{name}={subject}:{IMPORTED}"
    return [*entries, schema._replace(references=[*schema.references, *references_to(file.needs)])]


def with_imported_entries(schemas: Sequence[DeclaredSchema], directories: Sequence[str]) -> list[DeclaredSchema]:
    """Put entries for the imported files before the entries that need them. Raises `Failed`."""
    entries: list[DeclaredSchema] = []
    declared: dict[str, str] = {}
    imported: dict[str | None, DeclaredSchema] = {}
    for schema in schemas:
        if not schema.path or schema.subject is None:
            entries.append(schema)
            continue
        try:
            source = read_source(os.path.abspath(schema.path), schema.type, map(reference, schema.references))
            *needed, own = entries_of(schema, with_imports(schema.path, source, directories), declared)
            for entry in needed:
                first = imported.setdefault(entry.subject, entry)
                if first is entry:
                    entries.append(entry)
                elif first.text != entry.text:
                    raise Failed(f"the subject {entry.subject} would be both {first.path} and {entry.path}")
        except (Failed, OSError, argparse.ArgumentTypeError) as error:
            raise Failed(f"{schema.origin}: {error}") from None
        entries.append(own)
        declared[os.path.realpath(schema.path)] = schema.subject
    return entries


def register_imports(client: RegistryClient, file: SchemaFile) -> Source:
    """Register the imported files, and return the schema with references to them. Raises `Failed` and
    `RegistryError`."""
    references: dict[str, Reference] = {}
    for name, path, source, needs in file.imported:
        subject = _subject_of(name)
        source = source._replace(references=tuple(references[needed] for needed in needs))
        if (stored := client.find(subject, source)) is None:  # A team may use a shared file that it may not register.
            client.register(subject, source)
            stored = client.find(subject, source)
        if stored is None:
            raise Failed(f"{path} was registered, but the registry does not find it now")
        references[name] = Reference(name, subject, stored.version)
    return file.source._replace(references=(*file.source.references, *(references[name] for name in file.needs)))


def _subject_of(name: str) -> str:
    return re.sub(r"^(\.\.?/)+", "", name)
