"""This module gets what OAUTHBEARER needs from an identity provider: its signing keys, or a token for this client.

It reads file: and http(s): addresses, and supports the grants `client_credentials` (RFC 6749 §4.4) and `jwt-bearer`
(RFC 7523).

Invariant: only the address in the settings is read; no redirection is followed (CVE-2025-27817).  Content that is not a
token is never sent on or shown.
"""

import json
import re
import ssl
import urllib.request
from base64 import b64encode
from http.client import HTTPException
from time import monotonic
from urllib.parse import quote_plus, urlencode, urlsplit

from odradek.core.config.authentication import ASSERTION, RETRIEVER, TOKEN_URL, URLENCODE, ListenerSettings
from odradek.core.config.jaas import options
from odradek.core.config.setting import ConfigError
from odradek.io.base.encodings import text_of
from odradek.io.base.program import user_agent

BYTES_MAX = 1 << 20
TIMEOUT_S = 10.0
LIFETIME_S = 60.0
"""The assumed lifetime of a token whose provider does not send `expires_in`."""

JWT_GRANT = "urn:ietf:params:oauth:grant-type:jwt-bearer"
JWT_CLIENT = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"
BAD_CLIENT = (400, 401, 403)
"""The HTTP statuses with which providers reject the id and the secret of a client."""

_TOKEN = re.compile(r"[\w=-]+\.[\w=-]+\.[\w=-]*", re.ASCII)


def is_file(url: str) -> bool:
    """Whether `url` is a `file:` URL."""
    return url.lower().startswith("file:")


class UnexpectedStatus(ValueError):
    """A server has responded with another HTTP status than 200.  It is the cause of a `ConfigError`."""

    def __init__(self, status: int) -> None:
        super().__init__(f"HTTP status {status}")
        self.status = status


def download(settings: ListenerSettings, name: str, form: bytes | None = None, login: str = "") -> str:
    """Return the text at the URL in the setting `name`; with `form`, the response to posting that form. `login` is the
    Authorization header. Raises `ConfigError`."""
    url = settings[name]
    try:
        parts = urlsplit(url)
        if parts.scheme not in ("file", "http", "https") or "@" in parts.netloc:
            raise settings.error(name, "it must begin with https:, http: or file:, and contain no password")
        if is_file(url):
            with open(urllib.request.url2pathname(parts.path), "rb") as file:
                data = file.read(BYTES_MAX + 1)
        else:
            headers = {"Accept": "application/json", "User-Agent": user_agent()}
            headers |= {"Authorization": login} if login else {}
            data = _read_response(settings, urllib.request.Request(url, form, headers))
        if len(data) > BYTES_MAX:
            raise ValueError(f"it has more than {BYTES_MAX} bytes")
        return text_of(data)
    except (OSError, ValueError, HTTPException) as error:
        why = "the answer is not HTTP" if isinstance(error, HTTPException) else getattr(error, "strerror", None)
        cause = error if isinstance(error, UnexpectedStatus) else None
        raise settings.error(name, f"cannot read {url}: {why or error}") from cause


def _read_response(settings: ListenerSettings, request: urllib.request.Request) -> bytes:
    opener = urllib.request.OpenerDirector()
    opener.add_handler(urllib.request.ProxyHandler())
    opener.add_handler(urllib.request.HTTPHandler())
    if request.type == "https":
        opener.add_handler(urllib.request.HTTPSHandler(context=_context(settings)))
    data, deadline = b"", monotonic() + TIMEOUT_S
    with opener.open(request, timeout=TIMEOUT_S) as response:
        if response.status != 200:
            raise UnexpectedStatus(response.status)
        while len(data) <= BYTES_MAX and (more := response.read1(1 << 16)):
            if monotonic() > deadline:
                raise TimeoutError("timed out")
            data += more
    return data


def _context(settings: ListenerSettings) -> ssl.SSLContext:
    """Make the TLS context for connecting to the identity provider. As in Kafka, its settings are the `ssl.*` options
    of the JAAS module."""
    from odradek.io.base.tls.contexts import client_context  # noqa: PLC0415 - only https needs them
    from odradek.io.base.tls.stores import key_pair  # noqa: PLC0415

    own = ListenerSettings(options(settings))
    return client_context(own, key_pair(own))


class TokenSource:
    """A `TokenSource` provides the token of a client. A file is read each time; a new token is requested from a
    provider after half the lifetime of the last one."""

    def __init__(self, settings: ListenerSettings) -> None:
        self._settings = settings
        self._token = ""
        self._renew_at = 0.0
        self._encodes: list[bool] = [settings[URLENCODE]] if settings.source(URLENCODE) else [False, True]
        """Whether to URL-encode the client id and secret, with one entry for each attempt to get a token. Unless a
        setting decides, both ways are tried: Kafka does not encode them by default, but RFC 6749 and earlier releases
        of Odradek do."""

    def token(self) -> str:
        """A current token.  Raises `ConfigError`."""
        settings = self._settings
        if is_file(settings[TOKEN_URL]):
            return self._checked(download(settings, TOKEN_URL).strip())
        if monotonic() >= self._renew_at:
            self._renew()
        return self._token

    def _renew(self) -> None:
        settings, text = self._settings, self._post_grant()
        try:
            response = json.loads(text)
            self._token = self._checked(response["access_token"])
            self._renew_at = monotonic() + min(86_400.0, float(response.get("expires_in", LIFETIME_S))) / 2
        except (ValueError, TypeError, KeyError, OverflowError, RecursionError):
            raise settings.error(TOKEN_URL, "its answer is not JSON with an access_token") from None

    def _post_grant(self) -> str:
        settings, jaas_options = self._settings, options(self._settings)
        form = {
            "grant_type": "client_credentials",
            **({"scope": jaas_options["scope"]} if "scope" in jaas_options else {}),
        }
        as_grant = (settings[RETRIEVER] or "").endswith(".JwtBearerJwtRetriever")
        if not (as_grant or settings[f"{ASSERTION}file"] or settings[f"{ASSERTION}claim.iss"]):
            return self._post_with_secret(urlencode(form).encode(), jaas_options)
        from odradek.io.base.tls.assertions import assertion  # noqa: PLC0415 - costs time and memory

        signed = assertion(settings)
        if not _TOKEN.fullmatch(signed):
            raise settings.error(f"{ASSERTION}file", "its content is not a JSON Web Token")
        if as_grant:
            form |= {"grant_type": JWT_GRANT, "assertion": signed}
        else:
            form |= {"client_assertion_type": JWT_CLIENT, "client_assertion": signed}
            form |= {"client_id": jaas_options["clientId"]} if "clientId" in jaas_options else {}
        return download(settings, TOKEN_URL, urlencode(form).encode())

    def _post_with_secret(self, form: bytes, jaas_options: dict[str, str]) -> str:
        settings = self._settings
        if "clientId" not in jaas_options or "clientSecret" not in jaas_options:
            raise settings.error(TOKEN_URL, "it needs sasl.oauthbearer.client.credentials.client.id and .client.secret")
        first, *other = dict.fromkeys(
            _basic_authorization(jaas_options["clientId"], jaas_options["clientSecret"], encoded)
            for encoded in self._encodes
        )
        try:
            return download(settings, TOKEN_URL, form, first)
        except ConfigError as error:
            cause = error.__cause__
            if not other or not isinstance(cause, UnexpectedStatus) or cause.status not in BAD_CLIENT:
                raise
        text = download(settings, TOKEN_URL, form, other[0])
        self._encodes.reverse()
        return text

    def _checked(self, text: str) -> str:
        if not _TOKEN.fullmatch(text):
            raise self._settings.error(TOKEN_URL, "what it gives is not a JSON Web Token")
        return text


def _basic_authorization(client_id: str, secret: str, encoded: bool) -> str:
    pair = ":".join(quote_plus(part, errors="replace") if encoded else part for part in (client_id, secret))
    return f"Basic {b64encode(pair.encode(errors='replace')).decode()}"
