"""This module sets up a client's TLS and SASL from properties, under the names that Java's client and librdkafka use.

Invariant: a password is sent without TLS only if `security.protocol` says so.
"""

import os
import re
import socket
import ssl
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from odradek.core.config.authentication import (
    AUTHENTICATION,
    LISTENER_SETTINGS,
    OAUTHBEARER,
    SCRAM_512,
    TOKEN_URL,
    ListenerSettings,
)
from odradek.core.config.foreign import has_no_effect
from odradek.core.config.jaas import known_mechanism, module_of, options
from odradek.core.config.node import PROTOCOLS
from odradek.core.config.secured import missing_for_login
from odradek.core.config.setting import ConfigError, shown
from odradek.core.security.sasl.entropy import Entropy
from odradek.core.security.sasl.exchange import LoginFailed, MechanismDisabled
from odradek.core.security.sasl.proving import OwnCredentials
from odradek.io.base.http.urls import basic_login
from odradek.io.base.installer import install_command
from odradek.io.base.oauth import ProviderUnavailable, TokenSource
from odradek.io.base.reloading import Reloading
from odradek.io.base.runtime import time
from odradek.io.base.tls.contexts import client_context, reason
from odradek.io.base.tls.stores import FILES, key_pair
from odradek.io.client.errors import ClientError, MechanismNotOffered, NotAuthenticated, TlsFailed, Unreachable
from odradek.io.client.link import ANONYMOUS, Address
from odradek.io.client.msk import MECHANISM, IamIdentity, as_oauthbearer, iam_identity

if TYPE_CHECKING:
    from odradek.io.client.msk_signer import IamSigner

PROTOCOL = "security.protocol"
EXTENSIONS = "sasl.oauthbearer.extensions"

ALIASES = {
    "sasl.mechanisms": MECHANISM,
    "ssl.ca.location": "ssl.truststore.location",
    "ssl.ca.pem": "ssl.truststore.certificates",
    "ssl.key.pem": "ssl.keystore.key",
    "ssl.certificate.pem": "ssl.keystore.certificate.chain",
    "sasl.oauthbearer.client.id": "sasl.oauthbearer.client.credentials.client.id",
    "sasl.oauthbearer.client.secret": "sasl.oauthbearer.client.credentials.client.secret",
}
"""librdkafka's names of properties, each with the name in Java's client."""

_OWN_KEY = ("ssl.keystore.location", "ssl.key.location", "ssl.keystore.key", "ssl.certificate.location")
"""With one of these properties, a client presents a certificate."""

_KNOWN = frozenset({PROTOCOL, MECHANISM, EXTENSIONS, "sasl.oauthbearer.method", *LISTENER_SETTINGS})

_ONLY_OF_BROKERS = (
    *(name for name in AUTHENTICATION if name not in LISTENER_SETTINGS),
    *("sasl.enabled.mechanisms", "sasl.kerberos.principal.to.local.rules"),
    *("sasl.server.callback.handler.class", "sasl.server.max.receive.size"),
    *("ssl.client.auth", "ssl.principal.mapping.rules", "ssl.allow.dn.changes", "ssl.allow.san.changes"),
)
"""The security settings that only brokers use. As in Kafka, one file may serve brokers and clients, so
a client ignores these settings, and they imply no protocol."""


class ClientSecurity:
    """`ClientSecurity` adds TLS and SASL to the connections of a client. It ignores properties that are not about
    security, and raises `ClientError` for invalid ones."""

    def __init__(self, properties: Mapping[str, str], patience_s: float = 0.0) -> None:
        self._patience_s = patience_s
        """For how long an identity provider is waited for, if it asks for a pause."""
        texts = {ALIASES.get(name, name): text for name, text in properties.items() if name not in _ONLY_OF_BROKERS}
        self._context: Reloading[ssl.SSLContext] | None = None
        self._credentials: OwnCredentials | None = None
        self._tokens: TokenSource | None = None
        self._iam_signer: IamSigner | None = None
        self.principal: str | None = ANONYMOUS
        """See `Client.principal`."""
        try:
            identity = iam_identity(texts)
            if identity is not None:
                texts = as_oauthbearer(texts)
            protocol, settings = _protocol(texts), ListenerSettings(texts)
            if "SSL" in protocol:
                files = [settings[name] for name in FILES]
                self._context = Reloading(files, lambda: client_context(settings, key_pair(settings)), ConfigError)
                if any(texts.get(name) for name in _OWN_KEY):
                    self.principal = None
            if "SASL" in protocol:
                self._prepare_login(texts, identity)
        except ConfigError as error:
            raise ClientError(f"{error.name}: {error.message}") from None

    def _prepare_login(self, texts: Mapping[str, str], identity: IamIdentity | None) -> None:
        if identity is not None:
            settings = ListenerSettings(texts).of(OAUTHBEARER)
            self._iam_signer = _iam_signer(identity)
        else:
            settings = _login(ListenerSettings(texts), texts.get(MECHANISM, "").strip())
        if settings.mechanism == OAUTHBEARER and settings[TOKEN_URL]:
            self._tokens = TokenSource(settings, self._patience_s)
        extensions = parse_extensions(texts.get(EXTENSIONS, ""))
        if extensions and settings.mechanism != OAUTHBEARER:
            raise ConfigError(
                EXTENSIONS, f"only {OAUTHBEARER} has extensions, and the mechanism is {settings.mechanism}"
            )
        self._credentials = OwnCredentials(settings, Entropy(os.urandom(32)))
        self._credentials.extensions |= extensions
        is_token = settings.mechanism == OAUTHBEARER or options(settings).get("tokenauth", "").lower() == "true"
        self.principal = None if is_token else f"User:{self._credentials.user}"

    def wrap(self, sock: socket.socket, host: str) -> socket.socket:
        """Perform the TLS handshake on a socket, and return the TLS socket; without TLS, return the socket itself.
        Raises OSError."""
        return sock if self._context is None else self._context.current().wrap_socket(sock, server_hostname=host)

    def validity(self, sock: socket.socket) -> tuple[int, int] | None:
        """Return the start and the end of the validity period of the peer's verified certificate, in seconds since
        1970, or None if there is no such certificate."""
        certificate = sock.getpeercert() if isinstance(sock, ssl.SSLSocket) else None
        if not certificate:
            return None
        return ssl.cert_time_to_seconds(str(certificate["notBefore"])), ssl.cert_time_to_seconds(
            str(certificate["notAfter"])
        )

    def refusal(self, error: OSError, address: object) -> NotAuthenticated | None:
        """Convert a socket's error to `NotAuthenticated` if it is a TLS failure. Returns None if the connection merely
        ended."""
        if not isinstance(error, ssl.SSLError) or isinstance(error, ssl.SSLEOFError | ssl.SSLZeroReturnError):
            return None
        return TlsFailed(f"TLS with {address} failed: {reason(error)}")

    def log_in(self, ask: Callable[[object], Any], address: Address) -> float:
        """Authenticate with SASL, if it is configured, and return the number of seconds after which to re-authenticate.
        Raises `ClientError`."""
        if self._credentials is None:
            return float("inf")
        try:
            if self._tokens is not None:
                self._credentials.token = self._tokens.token()
            elif self._iam_signer is not None:
                self._credentials.token = self._iam_signer.token(address.host)
            attempt = self._credentials.attempt(int(time() * 1000))
            while attempt.request is not None:
                attempt.on_response(ask(attempt.request))
        except ProviderUnavailable as error:
            raise Unreachable(f"{error.name}: {error.message}") from None
        except ConfigError as error:
            raise NotAuthenticated(f"{error.name}: {error.message}") from None
        except LoginFailed as error:
            kind = MechanismNotOffered if isinstance(error, MechanismDisabled) else NotAuthenticated
            raise kind(f"cannot log in to {address}: {error}") from None
        return attempt.renew_ms / 1000 or float("inf")

    @property
    def logs_in(self) -> bool:
        """Whether SASL is used."""
        return self._credentials is not None

    @property
    def mechanism(self) -> str | None:
        """The SASL mechanism. It is None without SASL, and with IAM, whose listeners accept no other login."""
        return None if self._credentials is None or self._iam_signer is not None else self._credentials.mechanism

    @property
    def has_tls(self) -> bool:
        return self._context is not None

    def http_authorization(self) -> str:
        """Return this login as the value of an Authorization header, or "" if it is neither a password nor a token of
        an identity provider. Raises `ClientError`."""
        if self._tokens is not None:
            try:
                return f"Bearer {self._tokens.token()}"
            except ConfigError as error:
                raise NotAuthenticated(f"{error.name}: {error.message}") from None
        if self._credentials is None or self.principal is None:
            return ""
        return basic_login(f"{self._credentials.user}:{self._credentials.password}")

    def with_login(self, mechanism: str, user: str, secret: str) -> ClientSecurity:
        """Return the security of another user: it has the TLS settings of this object, and none of its SASL settings.
        `secret` is the password, or the token for OAUTHBEARER."""
        assert secret, "without a token, the client would make an unsigned one"
        other = ClientSecurity({})
        other._context = self._context  # Loading the trust store again would cost more than a login.
        other._credentials = OwnCredentials(ListenerSettings({}).of(mechanism), Entropy(os.urandom(32)))
        if mechanism == OAUTHBEARER:
            other._credentials.token = secret
            other.principal = None
        else:
            other._credentials.user = user
            other._credentials.use_password(secret)
            other.principal = f"User:{user}"
        return other


def parse_extensions(text: str) -> dict[str, str]:
    """Parse SASL extensions in librdkafka's form, `NAME=VALUE,…`, where a backslash makes a comma part of a value. The
    names and values must be valid by RFC 7628 §3.1. Raises `ConfigError`, which repeats no value."""
    extensions: dict[str, str] = {}
    entries = [entry.strip() for entry in re.split(r"(?<!\\),", text) if entry.strip()]
    for number, entry in enumerate(entries, 1):
        match = re.fullmatch(r"([A-Za-z]+)=([ -~]+)", entry)
        if match is None:
            raise ConfigError(EXTENSIONS, f"entry {number} must be NAME=VALUE: letters, and printable ASCII characters")
        if match[1] == "auth" or match[1] in extensions:
            raise ConfigError(
                EXTENSIONS, f"the name '{match[1]}' is {'reserved' if match[1] == 'auth' else 'repeated'}"
            )
        extensions[match[1]] = match[2].replace("\\,", ",")
    return extensions


def _iam_signer(identity: IamIdentity) -> IamSigner:
    try:
        from odradek.io.client.msk_signer import IamSigner  # noqa: PLC0415 - needs the extra
    except ModuleNotFoundError:
        raise ConfigError(
            MECHANISM, f"the IAM login needs packages that are not installed: {install_command('msk')}"
        ) from None
    return IamSigner(identity)


def _protocol(texts: Mapping[str, str]) -> str:
    """The security protocol. Without `security.protocol`, a `sasl.*` property implies SASL_SSL, and an `ssl.*` property
    SSL. An unknown property is refused, unless it belongs to a layer that the protocol lacks."""
    layers = {name.partition(".")[0] for name in texts}
    implied = "SASL_SSL" if "sasl" in layers else "SSL" if "ssl" in layers else "PLAINTEXT"
    protocol = texts.get(PROTOCOL, "").strip().upper() or implied
    if protocol not in PROTOCOLS:
        raise ConfigError(PROTOCOL, f"'{shown(protocol)}' is not one of {', '.join(PROTOCOLS)}")
    used = ("security.", *(f"{layer.lower()}." for layer in ("SASL", "SSL") if layer in protocol))
    for name in texts:
        if name.startswith(used) and name not in _KNOWN and not has_no_effect(name):
            raise ConfigError(shown(name), "this client has no such setting")
    return protocol


def _login(settings: ListenerSettings, named: str) -> ListenerSettings:
    implied = (*module_of(settings)[0], OAUTHBEARER if settings[TOKEN_URL] else SCRAM_512)[0]
    settings = settings.of(known_mechanism(MECHANISM, named or implied))
    if missing := missing_for_login(settings):
        raise ConfigError(MECHANISM, missing)
    return settings
