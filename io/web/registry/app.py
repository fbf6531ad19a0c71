"""This module is the HTTP layer of the schema registry: an ASGI application that negotiates media types and turns
errors into responses.

Invariant: every response is JSON or the text of a schema, with a media type that no browser shows as a page.
"""

import re
from collections.abc import Callable

from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from odradek.io.web.registry.client import MEDIA_TYPE
from odradek.io.web.registry.dispatch import Asked, Dispatcher
from odradek.io.web.registry.errors import Code, RegistryError, brief
from odradek.io.web.registry.rules.records import encoded

ANSWERED = (MEDIA_TYPE, "application/vnd.schemaregistry+json", "application/json")
"""The media types of responses, in the order of preference."""
READ = (*ANSWERED, "application/octet-stream", "")
"""The media types that the body of a request may have."""
HEADERS = {"X-Content-Type-Options": "nosniff"}
UNWANTED = re.compile(r";\s*q=0(\.0*)?\s*$")


class RegistryApp:
    """The ASGI application of the registry. It passes each request to the dispatcher, unless `failure` returns a reason
    why the instance cannot go on."""

    def __init__(self, dispatcher: Dispatcher, failure: Callable[[], str]) -> None:
        self._failure = failure
        self._dispatcher = dispatcher

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            return
        request = Request(scope, receive)
        media_type = MEDIA_TYPE
        try:
            media_type = _negotiated(request.headers.get("accept") or "*/*")
            if reason := self._failure():
                raise RegistryError(Code.STORE, f"The registry has stopped: {reason}")
            reply = await self._dispatcher.answer(await _asked(request))
            response = Response(reply.body, reply.status, HEADERS, media_type)
        except RegistryError as error:
            response = refusal(error.code, str(error), media_type)
        except Exception:
            await refusal(Code.INTERNAL, "Internal error: the registry's log has the details")(scope, receive, send)
            raise
        await response(scope, receive, send)


def refusal(code: int, text: str, media_type: str = MEDIA_TYPE) -> Response:
    """The response for an error."""
    error = RegistryError(code, text)
    return Response(encoded({"error_code": error.code, "message": text}), error.status, HEADERS, media_type)


async def _asked(request: Request) -> Asked:
    body, sent_as = await request.body(), _bare(request.headers.get("content-type", ""))
    if body and sent_as not in READ:
        raise RegistryError(Code.MEDIA_TYPE, f"The Content-Type {brief(sent_as)} is not supported: use {MEDIA_TYPE}")
    target = (request.scope["raw_path"] + b"?" + request.scope["query_string"]).decode("latin-1")
    return Asked("GET" if request.method == "HEAD" else request.method, target, request.headers, body)


def _negotiated(accept: str) -> str:
    wanted = {_bare(part) for part in accept.split(",") if not UNWANTED.search(part)}
    for media_type in ANSWERED:
        if media_type in wanted:
            return media_type
    if wanted & {"*/*", "application/*"}:
        return MEDIA_TYPE
    raise RegistryError(Code.NOT_ACCEPTABLE, f"The header Accept must allow one of {', '.join(ANSWERED)}")


def _bare(media_type: str) -> str:
    return media_type.partition(";")[0].strip().lower()
