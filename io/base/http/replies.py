"""An HTTP response, and what it tells a person: why the server refuses, where it has moved, and when to come back.

Invariant: the text for a person is one bounded line, without control characters and without the request's secrets.
"""

import json
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from datetime import UTC
from email.utils import parsedate_to_datetime
from html import unescape
from time import time
from types import MappingProxyType
from typing import NamedTuple
from urllib.parse import urljoin, urlsplit

from odradek.io.base.http.urls import address_of
from odradek.io.base.masking import Secrets, without_url_credentials
from odradek.io.base.text import lasting, shown

RETRIABLE_STATUSES = frozenset({408, 429, *range(500, 600)} - {501, 505})
"""The statuses of a server or a proxy that is busy or restarting; some proxies have their own, such as 522. Any other
error status is a refusal."""
REDIRECT_STATUSES = (301, 302, 303, 307, 308)

ERROR_FIELDS = ("error", "error_description", "message", "errorSummary", "title", "detail")
"""Where JSON has the reason for an error: in OAuth (RFC 6749 §5.2), Confluent's APIs, Okta and RFC 9457. No other field
is shown, because it might be a token."""

SEARCHED_BYTES_MAX = 16 * 1024
WORDS_CHARS_MAX = 300


class Reply(NamedTuple):
    """An HTTP response."""

    status: int
    body: bytes
    headers: Mapping[str, str] = MappingProxyType({})
    """The names are in lower case."""
    url: str = ""
    """The URL that was requested, without a login."""
    via: str = ""
    """For the end of an error message: the proxy that may have made this response itself. None can inside TLS."""

    def document(self) -> object:
        """The body as JSON, or None if it is not JSON."""
        with suppress(ValueError, RecursionError):
            return json.loads(self.body)
        return None

    @property
    def location(self) -> str:
        """The absolute URL to which the server redirects, or "" if it does not."""
        with suppress(ValueError):
            if self.status in REDIRECT_STATUSES and self.headers.get("location"):
                return urljoin(self.url, self.headers["location"])
        return ""

    @property
    def retry_after_s(self) -> float:
        """For how long a busy server wants no request (RFC 9110 §10.2.3), or 0 if it does not say."""
        text = self.headers.get("retry-after", "").strip()
        if self.status not in RETRIABLE_STATUSES:
            return 0.0
        if re.fullmatch(r"[0-9]{1,12}(\.[0-9]{1,9})?", text):
            return float(text)
        if (retry_at := _moment(text)) is None:
            return 0.0
        return max(0.0, retry_at - (_moment(self.headers.get("date", "")) or time()))  # The clocks may differ.

    def remarks(self, secrets: Iterable[str] = ()) -> str:
        """All that the server says beyond the status, to append to a message: such as ": invalid_scope", or ""."""
        known = Secrets({}, known=secrets)
        words = " ".join(without_url_credentials(known.known_hidden_in(self._words())).split())
        remarks = [words[:WORDS_CHARS_MAX] + "…" * (len(words) > WORDS_CHARS_MAX)] if words else []
        if self.location:
            target = urlsplit(self.location)  # Its query may have a ticket for a login.
            remarks.append(
                f"it redirects to {f'{target.scheme}://{address_of(target)}{target.path}'[:WORDS_CHARS_MAX]}"
            )
        if self.retry_after_s:
            remarks.append(f"it asks to wait {lasting(self.retry_after_s)}")
        return f": {shown('; '.join(remarks))}" if remarks else ""

    def _words(self) -> str:
        """The server's reason, from JSON, from a page or from plain text, or else from its challenge (RFC 6750 §3)."""
        text = self.body[:SEARCHED_BYTES_MAX].decode(errors="replace").strip()
        if text.startswith(("{", "[")) or text == "null":
            text = ": ".join(dict.fromkeys(_reasons(self.document())))[:SEARCHED_BYTES_MAX]
        elif text.startswith("<"):
            text = unescape(re.sub(r"(?is)<(head|script|style)\b.*?(?:</\1>|\Z)|<[^<>]*>", " ", text)).strip()
        if self.location or "\0" in text or "\ufffd" in text[:20]:
            text = ""  # It is the boilerplate of a redirect, or binary.
        challenge = self.headers.get("www-authenticate", "")
        return text or ": ".join(re.findall(r'\berror(?:_description)?="([^"]*)"', challenge))


def _reasons(document: object) -> list[str]:
    if not isinstance(document, dict):
        return []
    nested = document.get("error")  # Gateways of Google and Azure put the fields into an object of this name.
    fields = document | nested if isinstance(nested, dict) else document
    return [text for name in ERROR_FIELDS if isinstance(text := fields.get(name), str) and text]


def _moment(http_date: str) -> float | None:
    """The seconds since 1970 of a date in a header, or None if it is no date."""
    with suppress(ValueError, OverflowError):
        moment = parsedate_to_datetime(http_date)
        return moment.replace(tzinfo=moment.tzinfo or UTC).timestamp()
    return None
