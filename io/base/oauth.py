"""This module gets what OAUTHBEARER needs from an identity provider: its signing keys, or a token for this client.

It reads file: and http(s): addresses, and supports the grants `client_credentials` (RFC 6749 §4.4) and `jwt-bearer`
(RFC 7523).

Invariant: only the address in the settings is read; no redirection is followed (CVE-2025-27817).  Content that is not a
token is never sent on, and only the reason in an error response is shown.
"""

import json
import re
import urllib.request
from base64 import b64encode, urlsafe_b64decode
from collections.abc import Callable
from functools import cached_property
from time import monotonic, time
from urllib.parse import SplitResult, quote_plus, urlencode, urlsplit

from odradek.core.config.authentication import ASSERTION, RETRIEVER, TOKEN_URL, URLENCODE, ListenerSettings
from odradek.core.config.jaas import options
from odradek.core.config.setting import ConfigError
from odradek.io.base.encodings import text_of
from odradek.io.base.http.endpoint import HttpEndpoint, Policy
from odradek.io.base.http.exchange import NoResponse
from odradek.io.base.http.replies import RETRIABLE_STATUSES
from odradek.io.base.http.security import HttpSecurity
from odradek.io.base.named_files import read_file
from odradek.io.base.outages import RETRY_S

BYTES_MAX = 1 << 20
TIMEOUT_S = 10.0
LIFETIME_S = 60.0
"""The assumed lifetime of a token whose provider sends no `expires_in`, and that has no claim `exp`."""
USEFUL_S_MIN = 1.0
"""A token that expires sooner than this might not last for a login."""

JWT_GRANT = "urn:ietf:params:oauth:grant-type:jwt-bearer"
JWT_CLIENT = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"
BAD_CLIENT = (400, 401, 403)
"""The HTTP statuses with which providers reject the id and the secret of a client."""

_TOKEN = re.compile(r"[\w=-]+\.[\w=-]+\.[\w=-]*", re.ASCII)


def is_file(url: str) -> bool:
    """Whether `url` is a `file:` URL."""
    return url.lower().startswith("file:")


class ProviderUnavailable(ConfigError):
    """The identity provider has not responded, or is busy. It has refused nothing, so a later attempt may succeed."""


class ClientRejected(ConfigError):
    """The identity provider has responded with one of the statuses in `BAD_CLIENT`."""


class Provider:
    """The identity provider at the URL in the setting `name`. As in Kafka, the `ssl.*` options of the JAAS module are
    its TLS settings. A provider that is down is retried for `RETRY_S`; one that asks for a pause, for `patience_s`."""

    def __init__(self, settings: ListenerSettings, name: str, patience_s: float = RETRY_S) -> None:
        self._settings = settings
        self._name = name
        self._patience_s = max(RETRY_S, patience_s)

    def download(self, form: Callable[[], bytes] | None = None, login: str = "", *, retries: bool = False) -> str:
        """Return the text at the URL; with `form`, the response to posting what that function returns. `login` is the
        Authorization header. Raises `ConfigError` or one of its subclasses above."""
        url = self._settings[self._name]
        secrets = [options(self._settings).get("clientSecret", ""), login.partition(" ")[2]]

        def body() -> bytes:
            content = form() if form else b""
            secrets.extend(_TOKEN.findall(content.decode()))
            return content

        kind = ConfigError
        try:
            parts = urlsplit(url)
            if parts.scheme not in ("file", "http", "https") or "@" in parts.netloc:
                raise self._settings.error(
                    self._name, "it must begin with https:, http: or file:, and contain no password"
                )
            if is_file(url):
                return text_of(_file_content(parts), "the file")
            headers = {"Authorization": login} if login else {}
            if form:
                headers["Content-Type"] = "application/x-www-form-urlencoded"
            target = parts.path + f"?{parts.query}" * bool(parts.query)
            reply = self._endpoint.request("POST" if form else "GET", target, body, headers, retries=retries)
            if reply.status == 200:
                return text_of(reply.body, "the response")
            why = f"HTTP status {reply.status}{reply.remarks(filter(None, secrets))}{reply.via}"
            if reply.status in RETRIABLE_STATUSES:
                kind = ProviderUnavailable
            elif reply.status in BAD_CLIENT:
                kind = ClientRejected
        except NoResponse as error:
            why = str(error)
            kind = ProviderUnavailable if error.retriable else ConfigError
        except (OSError, ValueError) as error:
            why = getattr(error, "strerror", None) or str(error)
        raise kind(self._settings.source(self._name) or self._name, f"cannot read {url}: {why}")

    @cached_property
    def _endpoint(self) -> HttpEndpoint:
        policy = Policy(
            TIMEOUT_S,
            self._patience_s,
            uses_proxy=True,
            is_address_verified=True,
            headers={"Accept": "application/json"},
            response_bytes_max=BYTES_MAX,
        )
        tls = {name: value for name, value in options(self._settings).items() if name.startswith("ssl.")}
        security = HttpSecurity(tls, lambda name: f"{name} in the options of the JAAS module")
        return HttpEndpoint([urlsplit(self._settings[self._name])._replace(path="")], policy, security)


def _file_content(url: SplitResult) -> bytes:
    data = read_file(urllib.request.url2pathname(url.path), BYTES_MAX)
    if len(data) > BYTES_MAX:
        raise ValueError(f"it has more than {BYTES_MAX} bytes")
    return data


class TokenSource:
    """A `TokenSource` provides the token of a client. A file is read each time; a new token is requested from a
    provider after half the lifetime of the last one."""

    def __init__(self, settings: ListenerSettings, patience_s: float = RETRY_S) -> None:
        self._settings = settings
        self._provider = Provider(settings, TOKEN_URL, patience_s)
        self._token = ""
        self._renew_at = 0.0
        self._expires_at = 0.0
        self._encodes: list[bool] = [settings[URLENCODE]] if settings.source(URLENCODE) else [False, True]
        """Whether to URL-encode the client id and secret, with one entry for each attempt to get a token. Unless a
        setting decides, both ways are tried: Kafka does not encode them by default, but RFC 6749 and earlier releases
        of Odradek do."""

    def token(self) -> str:
        """Return a valid token. While the provider is unavailable, that is the previous token until it expires; only
        then does this wait for the provider. Raises `ConfigError`."""
        if self._expires_at - monotonic() > USEFUL_S_MIN:
            try:
                return self.renewed_token()
            except ProviderUnavailable:
                if (left_s := self._expires_at - monotonic()) > USEFUL_S_MIN:
                    self._renew_at = monotonic() + min(RETRY_S, left_s / 4)
                    return self._token
        return self.renewed_token(retries=True)

    def renewed_token(self, *, retries: bool = False) -> str:
        """Return the token, after renewing it if that is due. Raises `ConfigError`."""
        if is_file(self._settings[TOKEN_URL]):
            return self._checked(self._provider.download().strip())
        if monotonic() >= self._renew_at:
            self._renew(retries)
        return self._token

    def _renew(self, retries: bool) -> None:
        settings, text = self._settings, self._post_grant(retries)
        try:
            response = json.loads(text)
            token = self._checked(dict(response).get("access_token") or response["id_token"])  # As in Kafka.
            lifetime_s = min(86_400.0, float(response.get("expires_in", _lifetime_s(token))))
        except ValueError, TypeError, KeyError, OverflowError, RecursionError:
            raise settings.error(TOKEN_URL, "its answer is not JSON with an access_token or an id_token") from None
        self._token = token
        self._renew_at = monotonic() + lifetime_s / 2
        self._expires_at = monotonic() + lifetime_s

    def _post_grant(self, retries: bool) -> str:
        settings, jaas_options = self._settings, options(self._settings)
        form = {
            "grant_type": "client_credentials",
            **({"scope": jaas_options["scope"]} if "scope" in jaas_options else {}),
        }
        as_grant = (settings[RETRIEVER] or "").endswith(".JwtBearerJwtRetriever")
        if not (as_grant or settings[f"{ASSERTION}file"] or settings[f"{ASSERTION}claim.iss"]):
            return self._post_with_secret(urlencode(form).encode, jaas_options, retries)
        from odradek.io.base.tls.assertions import assertion  # noqa: PLC0415 - costs time and memory

        def with_new_assertion() -> bytes:  # A provider may accept each assertion only once.
            signed = assertion(settings)
            if not _TOKEN.fullmatch(signed):
                raise settings.error(f"{ASSERTION}file", "its content is not a JSON Web Token")
            if as_grant:
                return urlencode(form | {"grant_type": JWT_GRANT, "assertion": signed}).encode()
            client = {"client_id": jaas_options["clientId"]} if "clientId" in jaas_options else {}
            return urlencode(form | {"client_assertion_type": JWT_CLIENT, "client_assertion": signed} | client).encode()

        return self._provider.download(with_new_assertion, retries=retries)

    def _post_with_secret(self, form: Callable[[], bytes], jaas_options: dict[str, str], retries: bool) -> str:
        settings = self._settings
        if "clientId" not in jaas_options or "clientSecret" not in jaas_options:
            raise settings.error(TOKEN_URL, "it needs sasl.oauthbearer.client.credentials.client.id and .client.secret")
        first, *other = dict.fromkeys(
            _basic_authorization(jaas_options["clientId"], jaas_options["clientSecret"], encoded)
            for encoded in self._encodes
        )
        try:
            return self._provider.download(form, first, retries=retries)
        except ClientRejected as error:
            if not other:
                raise
            rejection = error
        try:
            text = self._provider.download(form, other[0], retries=retries)
        except ClientRejected as error:
            if error.message == rejection.message:
                raise
            both = (
                f"{rejection.message}; with the other encoding of the secret: {error.message}"  # Either may be right.
            )
            raise ClientRejected(error.name, both) from None
        self._encodes.reverse()
        return text

    def _checked(self, text: str) -> str:
        if not _TOKEN.fullmatch(text):
            raise self._settings.error(TOKEN_URL, "what it gives is not a JSON Web Token")
        return text


def _lifetime_s(token: str) -> float:
    """Return the time until the claim `exp` of a token."""
    try:
        return float(json.loads(urlsafe_b64decode(token.split(".")[1] + "=="))["exp"]) - time()
    except ValueError, TypeError, KeyError:
        return LIFETIME_S


def _basic_authorization(client_id: str, secret: str, encoded: bool) -> str:
    pair = ":".join(quote_plus(part, errors="replace") if encoded else part for part in (client_id, secret))
    return f"Basic {b64encode(pair.encode(errors='replace')).decode()}"
