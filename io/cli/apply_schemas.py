"""This module compares a declared schema with a registry, for `odradek apply` and `--init`."""

import argparse
import os
from collections.abc import Iterator
from functools import partial

from odradek.io.base.errors import Failed
from odradek.io.cli.schema_files import read_source, reference
from odradek.io.tools.apply.changes import Change, Difference
from odradek.io.tools.declared import DeclaredSchema
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.errors import Code, RegistryError
from odradek.io.web.registry.source import Source


def schema_changes(registry: RegistryClient, schema: DeclaredSchema) -> Iterator[Change]:
    """Yield the change of the subject's compatibility level, and then the registration of the schema, unless a version
    of the subject has it. Raises `Failed` and `RegistryError`."""
    subject = schema.subject
    source = _read(schema)
    keeps_level = True
    if schema.compatibility and (level := registry.level(subject)) != schema.compatibility:
        keeps_level = False
        difference = Difference(f"subject {subject}", "compatibility", level, schema.compatibility)
        yield Change([difference], partial(registry.set_level, subject, schema.compatibility))

    # The registry cannot judge a schema whose references an earlier line has yet to register.
    subjects = [subject, *(used.subject for used in source.references)]
    can_compare = all(_exists(registry, name) for name in subjects)
    if not can_compare or registry.find(subject, source) is None:
        difference = Difference(f"subject {subject}", "schema", None, schema.path)
        validate = partial(_check_compatibility, registry, subject, source) if can_compare and keeps_level else None
        yield Change([difference], partial(registry.register, subject, source), validate)


def _exists(registry: RegistryClient, subject: str) -> bool:
    try:
        return bool(registry.versions(subject))
    except RegistryError as error:
        if error.code != Code.NO_SUBJECT:
            raise
        return False


def _read(schema: DeclaredSchema) -> Source:
    try:
        return read_source(os.path.abspath(schema.path), schema.type, map(reference, schema.references))
    except OSError as error:
        raise Failed(f"cannot read {schema.path}: {error.strerror}") from None
    except (ValueError, argparse.ArgumentTypeError) as error:
        raise Failed(str(error)) from None


def _check_compatibility(registry: RegistryClient, subject: str, source: Source) -> None:
    if objections := registry.objections(subject, source):
        raise Failed(f"the schema is incompatible with subject {subject}: {'; '.join(objections)}")
