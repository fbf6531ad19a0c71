"""The forms that register a schema, set the compatibility of a subject, and delete a subject.

Invariant: the registry changes only after a confirmation.
"""

import re

from starlette.responses import Response

from odradek.io.tools.destructive import steps
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.pages.schemas import KINDS, registry_of
from odradek.io.web.console.rendering import url
from odradek.io.web.console.visit import Visit
from odradek.io.web.registry.source import Reference, Source, pretty

LEVELS = ("BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE")
REFERENCE = re.compile(r"([^=]+)=(.+):([0-9]{1,9})")


def register(visit: Visit) -> Response:
    """Serve the form that registers a schema. For a subject that exists, the form is filled with its latest version."""
    registry = registry_of(visit)
    if visit.text("subject") and not visit.posted:
        latest = registry.version(visit.text("subject")).source
        references = "\n".join(f"{ref.name}={ref.subject}:{ref.version}" for ref in latest.references)
        visit.given |= {"kind": latest.kind, "schema": pretty(latest), "references": references}

    def act() -> Response:
        visit.given["subject"] = visit.text("subject").strip()
        subject = visit.required("subject")
        references = tuple(map(_reference, filter(str.strip, visit.text("references").split("\n"))))
        source = Source(visit.choice("kind", KINDS), visit.required("schema"), references)
        visit.confirm(subject)
        if same := registry.find(subject, source):
            raise Rejected(f"Nothing was changed: this schema is version {same.version} of {subject}.", 409)
        if subject in registry.subjects() and (reasons := registry.objections(subject, source)):
            raise Rejected(f"The schema is not compatible ({registry.level(subject)}): {'; '.join(reasons[:5])}", 409)
        number = registry.register(subject, source)
        return visit.done(f"Registered schema {number} for {subject}.", url("schema", subject=subject))

    return visit.form("register_schema", act, kinds=KINDS)


def _reference(line: str) -> Reference:
    if not (found := REFERENCE.fullmatch(line.strip()[:2000])):
        raise Rejected(f"The reference “{line[:60]}” is not of the form name=subject:version.")
    return Reference(found[1].strip(), found[2].strip(), int(found[3]))


def compatibility(visit: Visit) -> Response:
    registry = registry_of(visit)
    subject = visit.required("subject")
    registry.versions(subject)  # A registry also accepts a level for a subject that does not exist.
    old = registry.level(subject)
    visit.given.setdefault("level", old)

    def act() -> Response:
        level = visit.choice("level", LEVELS)
        visit.confirm(subject)
        registry.set_level(subject, level)
        return visit.done(f"Set the compatibility of {subject} from {old} to {level}.", url("schema", subject=subject))

    return visit.form("set_compatibility", act, old, subject=subject, old=old, levels=LEVELS)


def delete(visit: Visit) -> Response:
    """Serve the form for the soft deletion of a subject, which keeps its schemas available by their ids."""
    registry = registry_of(visit)
    subject = visit.required("subject")

    def act() -> Response:
        visit.confirm(subject)
        registry.delete(subject)
        return visit.done(f"Deleted subject {subject}.", url("schemas"))

    versions = registry.versions(subject)
    return visit.form("delete_subject", act, versions, step=steps.deleting_schemas(subject, versions), subject=subject)
