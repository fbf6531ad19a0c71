"""This module turns the result of a handler, or an error, into an HTTP response of either API of the registry."""

from collections.abc import Mapping
from typing import NamedTuple

from odradek.io.web.registry.errors import RegistryError
from odradek.io.web.registry.rules.apicurio import SchemaText
from odradek.io.web.registry.rules.artifacts import is_apicurio, problem_details
from odradek.io.web.registry.rules.records import encoded
from odradek.io.web.registry.source import PROTOBUF

JSON_MEDIA_TYPE = "application/json"
PROTOBUF_MEDIA_TYPE = "application/x-protobuf"


class HttpResponse(NamedTuple):
    status: int
    body: bytes
    headers: Mapping[str, str] = {}
    """Headers with names in lower case. Without `content-type`, the response has the media type of its API."""


def success(result: object) -> HttpResponse:
    """Return the HTTP response for the result of a handler that has succeeded (`Change.answer`)."""
    if result is None:
        return HttpResponse(204, b"")
    if isinstance(result, SchemaText):
        media_type = PROTOBUF_MEDIA_TYPE if result.kind == PROTOBUF else JSON_MEDIA_TYPE
        headers = {"content-type": media_type}
        if result.kind.isascii() and result.kind.isalnum():  # The topic may name any format.
            headers["x-registry-artifacttype"] = result.kind
        return HttpResponse(200, result.text.encode(errors="replace"), headers)
    return HttpResponse(200, result.encode(errors="replace") if isinstance(result, str) else encoded(result))


def failure(error: RegistryError, target: str = "") -> HttpResponse:
    """Return the response for an error, in the form of the API that the path `target` belongs to."""
    if is_apicurio(target):
        problem = problem_details(error)
        return HttpResponse(problem["status"], encoded(problem))
    return HttpResponse(error.status, encoded({"error_code": error.code, "message": str(error)}))
