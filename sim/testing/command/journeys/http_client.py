"""This module is the HTTP client of a journey: it sends one step, and keeps the cookies and values of the response.

A *journey* is an input that consists of HTTP requests, which are its *steps*. In a step, `{name}` stands for a value
that an earlier step has kept. Such a value is escaped for the URL, the JSON or the form in which it stands.
"""

import asyncio
import json
import re
from contextlib import suppress
from typing import Final, NamedTuple
from urllib.parse import quote, urlsplit

import h11

from odradek.sim.testing.command.journeys.cookies import Cookies
from odradek.sim.testing.judging.fields import flattened
from odradek.sim.testing.judging.model import Response, Step
from odradek.sim.testing.reporting.redaction import is_secret_field, secrets_in_message, without_secret_fields

TIMEOUT_S: Final = 30.0
"""A client gives up if it has no response after this time."""
UNNEEDED_BODY_S: Final = 0.5
"""How long a client waits for a body from which it keeps no value."""
READ_BYTES: Final = 1 << 16
BODY_BYTES_MAX: Final = 1 << 20
BODY_BYTES_SHOWN: Final = 200
FIELDS_BYTES_MAX: Final = 16 << 10
"""A larger body is a page or a listing, and gives the judge no fields."""
FORM: Final = b"application/x-www-form-urlencoded"
JSON: Final = b"application/json"
KEPT_NAME: Final = re.compile(rb"\{([A-Za-z_]\w*)\}")
KEPT_NAME_IN_JSON: Final = re.compile(rb'(?<!\\)"\{([A-Za-z_]\w*)\}"|' + KEPT_NAME.pattern)
"""A name that is a whole string is replaced with its quotes, so that a kept number stays a number."""


class Received(NamedTuple):
    """This is a response as it has arrived."""

    status: int
    headers: list[tuple[bytes, bytes]]
    """The names are in lower case."""
    body: bytes


class Session:
    """A session holds what one client has kept. It begins with what `parent` has, and adds the passwords, cookies and
    tokens that it sees to `secrets`."""

    def __init__(self, secrets: set[str], parent: Session | None = None) -> None:
        self.cookies_set = 0
        """How many headers Set-Cookie this session has got."""
        self._secrets = secrets
        self._cookies: Cookies = Cookies(parent._cookies if parent else None)
        self._values: dict[str, object] = dict(parent._values) if parent else {}

    def update(self, other: Session) -> None:
        """Take over what another session has kept."""
        self._cookies.update(other._cookies)
        self._values |= other._values

    def completed(self, step: Step) -> Step:
        """Return a step with the cookies, and with the kept values in place of their names."""
        headers = {name.lower(): KEPT_NAME.sub(self._in_header, value or b"") for name, value in step.headers}
        url = KEPT_NAME.sub(self._in_url, step.url.encode())
        if cookies := self._cookies.pairs(url.decode()):
            headers[b"cookie"] = b"; ".join(filter(None, [headers.get(b"cookie"), *cookies]))
        media_type = headers.get(b"content-type") or _media_type(KEPT_NAME.sub(b"1", step.body))
        if step.body or not step.only_reads:
            headers[b"content-type"] = media_type
        if b"json" in media_type:
            body = KEPT_NAME_IN_JSON.sub(self._in_json, step.body)
        else:
            body = KEPT_NAME.sub(self._in_url if FORM in media_type else self._in_text, step.body)
        self._secrets.update(secrets_in_message(headers.items(), url + b" " + body))
        return step._replace(url=url.decode(), body=body, headers=tuple(headers.items()))

    def accept(self, step: Step, received: Received) -> Response:
        """Keep the cookies and the values of a response, and return what the judge and the reports may see of it."""
        self._secrets.update(secrets_in_message(received.headers, received.body))
        for header, content in received.headers:
            if header == b"set-cookie":
                self._cookies.accept(step.url, content)
                self.cookies_set += 1
        has_its_status = received.status in (step.statuses or range(200, 300))
        kept = {name: _selected(selector, received) for name, selector in step.keep.items() if has_its_status}
        lacks = next((step.keep[name] for name, value in kept.items() if value is None), "")
        self._values |= kept
        self._secrets.update(value for name, value in kept.items() if is_secret_field(name) and isinstance(value, str))
        body = without_secret_fields(received.body)
        fields = flattened(
            body=body if 0 < len(body) <= FIELDS_BYTES_MAX else None,
            location=dict(received.headers).get(b"location"),
        )
        return Response(received.status, body[:BODY_BYTES_SHOWN], has_its_status and not lacks, fields, lacks=lacks)

    def for_report(self, text: str) -> str:
        """Return a text with the kept values in place of their names. A secret or a long value keeps its name."""

        def shown(name: re.Match[bytes]) -> bytes:
            value = self._in_text(name).decode()
            is_secret = is_secret_field(name[1].decode()) or any(secret in value for secret in self._secrets)
            return name[0] if is_secret or len(value) > BODY_BYTES_SHOWN or not value.isprintable() else value.encode()

        return KEPT_NAME.sub(shown, text.encode()).decode()

    def _in_text(self, name: re.Match[bytes]) -> bytes:
        if (value := self._values.get(name[1].decode())) is None:
            return name[0]
        return (value if isinstance(value, str) else json.dumps(value)).encode(errors="replace")

    def _in_header(self, name: re.Match[bytes]) -> bytes:
        return re.sub(rb"[\s\0]+", b" ", self._in_text(name)).strip()

    def _in_url(self, name: re.Match[bytes]) -> bytes:
        return quote(self._in_text(name), safe="").encode() if name[1].decode() in self._values else name[0]

    def _in_json(self, name: re.Match[bytes]) -> bytes:
        whole_string, part = name.groups()
        if (value := self._values.get((whole_string or part).decode())) is None:
            return name[0]
        text = json.dumps(value).encode()
        return text[1:-1] if part and isinstance(value, str) else text


def pattern_of(selector: str) -> re.Pattern[str] | None:
    """Return the regular expression of a selector between slashes; None for the path of a field. Raises `re.error`."""
    between_slashes = re.fullmatch("/(.+)/", selector)
    return re.compile(between_slashes[1], re.IGNORECASE | re.MULTILINE) if between_slashes else None


def _selected(selector: str, received: Received) -> object:
    """Return the value that a selector names in a response; None if it has none."""
    if pattern := pattern_of(selector):
        lines = [*map(b": ".join, received.headers), b"", received.body]
        found = pattern.search(b"\n".join(lines).decode(errors="replace"))
        return found and found[min(1, pattern.groups)]
    try:
        value = json.loads(received.body)
    except ValueError, RecursionError:
        value = received.body.decode(errors="replace").strip() or None
    for name in filter(None, selector.split(".")):
        members = {str(index): item for index, item in enumerate(value)} if isinstance(value, list) else value
        value = members.get(name) if isinstance(members, dict) else None
    return value


async def exchange(step: Step, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> Received | None:
    """Send a completed step, and read its response. Returns None if none comes in time."""
    url = urlsplit(step.url)
    headers = {b"host": url.netloc.encode(), b"connection": b"close"}
    headers |= {name: (value or b"").strip() for name, value in step.headers if name != b"transfer-encoding"}
    headers[b"content-length"] = b"%d" % len(step.body)
    target = (url.path or "/") + (f"?{url.query}" if url.query else "")
    request = h11.Request(method=step.method, target=target, headers=list(headers.items()))
    protocol = h11.Connection(h11.CLIENT)
    writer.write(b"".join(protocol.send(event) or b"" for event in (request, h11.Data(step.body), h11.EndOfMessage())))
    head = None
    body = bytearray()
    is_complete = False
    with suppress(OSError, h11.RemoteProtocolError):
        async with asyncio.timeout(TIMEOUT_S) as timeout:
            # The client stays until the end of the body, so that no send of the service fails.
            while not isinstance(event := protocol.next_event(), h11.EndOfMessage | h11.ConnectionClosed):
                if isinstance(event, h11.Response):
                    head = event
                    if not step.keep:
                        timeout.reschedule(asyncio.get_running_loop().time() + UNNEEDED_BODY_S)
                elif isinstance(event, h11.Data):
                    body += event.data[: BODY_BYTES_MAX - len(body)]
                elif event is h11.NEED_DATA:
                    protocol.receive_data(await reader.read(READ_BYTES))
                elif event is h11.PAUSED:
                    break
            is_complete = True
    # The status counts without the body, unless the next steps need that.
    if head is None or (step.keep and not is_complete):
        return None
    return Received(head.status_code, list(head.headers), bytes(body))


def _media_type(body: bytes) -> bytes:
    try:
        json.loads(body)
    except ValueError, RecursionError:
        return b"text/plain; charset=utf-8"
    return JSON
