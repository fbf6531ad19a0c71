"""This module translates between the names of Apicurio's API and the subjects, references and errors of the registry.

Apicurio's API names a schema by a *group* and an *artifact*; Confluent's API, and the registry itself, by a *subject*.
An artifact of the group `default` is the subject of the same name. An artifact of another group is the subject
`GROUP:ARTIFACT`.

Confluent's API has namespaces too, called *contexts*, but groups are not mapped to them. Each context counts its own
schema ids, and Apicurio's clients look up an id without naming a group, so the id would be ambiguous. `qualified`
returns a subject as it is stored: with the prefix `:.CONTEXT:`, unless it is in the default context.
"""

import hashlib
import re
from typing import NamedTuple

from odradek.io.web.registry.errors import Code, RegistryError, brief
from odradek.io.web.registry.jsontext import Document
from odradek.io.web.registry.rules.names import context_of, qualified
from odradek.io.web.registry.rules.records import Stored, encoded

API_PATH = "apis/registry/v3"
OLD_API_PATH = re.compile(r"/*apis/registry/v[12]\b")
CONFLUENT_PATH = re.compile(r"^/*apis/ccompat/v[678](?=/|$)")
"""Apicurio's registry has Confluent's API below these paths."""
DEFAULT_GROUP = "default"

EXCEPTIONS: dict[int, tuple[int, str]] = {
    Code.NO_SUBJECT: (404, "ArtifactNotFoundException"),
    Code.NO_VERSION: (404, "VersionNotFoundException"),
    Code.NO_SCHEMA: (404, "ContentNotFoundException"),
    Code.INCOMPATIBLE: (409, "RuleViolationException"),
    Code.ARTIFACT_EXISTS: (409, "ArtifactAlreadyExistsException"),
    Code.NOT_PERMITTED: (409, "ConflictException"),
}
"""The HTTP status and the name that Apicurio's clients expect for an error code."""

STATUS_EXCEPTIONS: dict[int, str] = {
    400: "BadRequestException",
    401: "UnauthorizedException",
    403: "ForbiddenException",
    404: "NotFoundException",
    405: "MethodNotAllowedException",
    409: "ConflictException",
    500: "InternalServerErrorException",
    503: "ServiceUnavailableException",
}
"""The name of the exception for any other error, by its HTTP status."""


class Artifact(NamedTuple):
    """The two names by which Apicurio's API addresses one subject."""

    group: str
    """Apicurio's `groupId`."""
    name: str
    """Apicurio's `artifactId`."""

    @classmethod
    def of(cls, subject: str) -> Artifact:
        group, _, name = subject.partition(":")
        return cls(group, name) if group not in ("", DEFAULT_GROUP) and name else cls(DEFAULT_GROUP, subject)

    def subject(self) -> str:
        """Return the subject of this artifact. Raises `RegistryError`."""
        if ":" in self.group:
            raise RegistryError(Code.BAD_REQUEST, f"The group '{brief(self.group)}' must not contain a colon")
        return qualified(self.name) if self.group == DEFAULT_GROUP else f"{self.group}:{self.name}"

    def fields(self) -> Document:
        """Its fields in a response. As in Apicurio's registry, the default group is left out."""
        return {"artifactId": self.name} | ({} if self.group == DEFAULT_GROUP else {"groupId": self.group})


def references_of(stored: Stored) -> list[Document]:
    """Return the references of a version in Apicurio's form."""
    context = context_of(stored.subject)
    return [
        {"groupId": None, **Artifact.of(qualified(subject, context)).fields(), "version": str(version), "name": name}
        for name, subject, version in stored.content.source.references
    ]


def content_hash(stored: Stored) -> bytes:
    """Return Apicurio's hash of a version: the SHA-256 of its stored text, followed by its references if it has any."""
    references = references_of(stored)
    text = stored.content.source.text.encode(errors="replace")
    return hashlib.sha256(text + (encoded(references) if references else b"")).digest()


def is_apicurio(target: str) -> bool:
    """Return whether the path of a request belongs to Apicurio's API."""
    return f"{target.partition('?')[0].strip('/')}/".startswith(f"{API_PATH}/")


def check_api_version(target: str) -> None:
    """Raise `RegistryError` if the path of a request belongs to an earlier version of Apicurio's API."""
    if OLD_API_PATH.match(target):
        advice = f"use Apicurio's serializers 3 with /{API_PATH}, or Confluent's with /apis/ccompat/v7"
        raise RegistryError(Code.NO_PATH, f"Only version 3 of Apicurio's API is supported: {advice}")


def problem_details(error: RegistryError) -> Document:
    """Return an error in Apicurio's form (RFC 9457).

    The extra field `error_code` has the code of the same error in Confluent's API. If another process of this registry
    has forwarded the request to this one, it needs that code to know which error occurred.
    """
    status = 400 if error.status == 422 else error.status
    status, name = EXCEPTIONS.get(error.code, (status, STATUS_EXCEPTIONS.get(status, "RegistryException")))
    problem: Document = {"status": status, "name": name, "title": str(error), "detail": f"{name}: {error}"}
    if error.code == Code.INCOMPATIBLE:
        problem["causes"] = [{"description": str(error), "context": "/"}]
    return problem | {"error_code": error.code}
