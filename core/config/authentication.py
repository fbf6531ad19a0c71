"""This module defines the settings of TLS, SASL and delegation tokens, and how a listener prefix overrides them.

Nodes and clients both use these settings.  `config.secured` checks that they agree with the listeners.

Invariant: none of these settings can be changed while a node runs, so no client can make a node read a file or an
address (CVE-2025-27817).
"""

from collections.abc import Mapping
from typing import Any, Final

from odradek.core.config.access import CONNECTION_RATE, MAX_CONNECTIONS, limited_listener
from odradek.core.config.setting import (
    ConfigError,
    ConfigType,
    ReadBy,
    Setting,
    default,
    read,
)

PLAIN: Final = "PLAIN"
SCRAM_256: Final = "SCRAM-SHA-256"
SCRAM_512: Final = "SCRAM-SHA-512"
SCRAM_CODES: Final = {SCRAM_256: 1, SCRAM_512: 2}
"""The number of each SCRAM mechanism in Kafka's protocol and metadata."""
OAUTHBEARER: Final = "OAUTHBEARER"
MECHANISMS: Final = (PLAIN, SCRAM_256, SCRAM_512, OAUTHBEARER)

PREFIX: Final = "listener.name."
PASSWORD_FILE: Final = "sasl.password.file"
HOST_CHECK: Final = "ssl.endpoint.identification.algorithm"
"""The setting that checks a server's host name. It is the only one for which an empty value differs from no value."""

KEYS_URL: Final = "sasl.oauthbearer.jwks.endpoint.url"
TOKEN_URL: Final = "sasl.oauthbearer.token.endpoint.url"
UNSIGNED: Final = "sasl.oauthbearer.unsigned.tokens.for.tests"
URLENCODE: Final = "sasl.oauthbearer.header.urlencode"
RETRIEVER: Final = "sasl.oauthbearer.jwt.retriever.class"
ASSERTION: Final = "sasl.oauthbearer.assertion."
EXPECTED: Final = "sasl.oauthbearer.expected."
UNVERIFIED: Final = "sasl.oauthbearer.allow.unverified."
"""The prefix of the settings that allow OAuth tokens whose issuer or audience is not checked. Like `EXPECTED`, it is
followed by `issuer` or `audience`."""


def _text(name: str, value: str | None, doc: str, *choices: str) -> Setting:
    return Setting(name, ConfigType.STRING, value, doc, choices=choices)


def _secret(name: str, doc: str) -> Setting:
    return Setting(name, ConfigType.PASSWORD, None, doc, sensitive=True)


def _handler(name: str, kind: str) -> Setting:
    classes = (
        f"org.apache.kafka.common.security.oauthbearer.{old}OAuthBearer{kind}CallbackHandler"
        for old in ("", "secured.")
    )
    return _text(name, None, "Only Kafka's own handler of OAUTHBEARER is accepted; it is built in.", *classes)


def _built_in(name: str, doc: str, ending: str, *kinds: str) -> Setting:
    return _text(name, None, doc, *(f"org.apache.kafka.common.security.oauthbearer.{kind}{ending}" for kind in kinds))


_BOOLEAN, _INT, _LONG, _LIST = ConfigType.BOOLEAN, ConfigType.INT, ConfigType.LONG, ConfigType.LIST

_TLS = (
    _text("ssl.keystore.location", None, "A PEM or PKCS#12 file with the private key and its certificate chain."),
    _secret("ssl.keystore.password", "The password of a PKCS#12 key store."),
    _secret("ssl.keystore.key", "The private key, as PEM text."),
    _secret("ssl.keystore.certificate.chain", "The certificate chain, as PEM text."),
    _text("ssl.key.location", None, "A PEM file with the private key. The name is librdkafka's."),
    _text("ssl.certificate.location", None, "A PEM file with the certificate chain. The name is librdkafka's."),
    _secret("ssl.key.password", "The password of an encrypted private key."),
    _text("ssl.truststore.location", None, "A PEM or PKCS#12 file with the certificates that are trusted."),
    _secret("ssl.truststore.password", "The password of a PKCS#12 trust store."),
    _secret("ssl.truststore.certificates", "The certificates that are trusted, as PEM text."),
    _text("ssl.client.auth", "none", "Whether clients show a certificate.", "none", "requested", "required"),
    Setting("ssl.enabled.protocols", _LIST, "TLSv1.2,TLSv1.3", "The versions of TLS; none before 1.2 is ever used."),
    Setting("ssl.cipher.suites", _LIST, None, "The cipher suites, by their standard names or those of OpenSSL."),
    _text(HOST_CHECK, "https", "Empty: the host name of a server is not compared with its certificate."),
    _text("ssl.principal.mapping.rules", "DEFAULT", "How the subject of a certificate becomes a user name."),
    Setting("ssl.allow.dn.changes", _BOOLEAN, "false", "Whether a renewed certificate may have another subject."),
    Setting("ssl.allow.san.changes", _BOOLEAN, "false", "Whether a renewed certificate may drop alternative names."),
)

_SASL = (
    Setting(
        "sasl.enabled.mechanisms",
        _LIST,
        f"{SCRAM_512},{SCRAM_256}",
        "The mechanisms of a SASL listener. Default SCRAM (an Odradek difference: Kafka has GSSAPI).",
    ),
    _secret("sasl.jaas.config", "The users of PLAIN, and this node's login to others, in the syntax of JAAS."),
    _text("sasl.username", None, "The user as which this node logs in to others. The name is librdkafka's."),
    _secret("sasl.password", "The password of sasl.username."),
    Setting("sasl.server.max.receive.size", _INT, "524288", "The largest request before a login, in bytes.", 1),
    Setting("connections.max.reauth.ms", _LONG, "0", "Milliseconds after which a client logs in again; 0: never.", 0),
    Setting("connection.failed.authentication.delay.ms", _INT, "100", "Milliseconds that a refusal is delayed.", 0),
    _handler("sasl.server.callback.handler.class", "Validator"),
    _handler("sasl.login.callback.handler.class", "Login"),
    _text(KEYS_URL, None, "The https: or file: address of the keys that sign tokens, as a JSON Web Key Set."),
    Setting("sasl.oauthbearer.jwks.endpoint.refresh.ms", _LONG, "3600000", "Milliseconds between two downloads.", 1),
    Setting("sasl.oauthbearer.expected.audience", _LIST, None, "A token must name one of these in 'aud'."),
    _text("sasl.oauthbearer.expected.issuer", None, "A token must name this in 'iss'."),
    *(
        Setting(
            f"{UNVERIFIED}{claim}",
            _BOOLEAN,
            "false",
            f"Whether a node starts without an expected {claim}, and then accepts signed tokens of every {claim}.",
        )
        for claim in ("audience", "issuer")
    ),
    _built_in(
        "sasl.oauthbearer.jwt.validator.class",
        "Only Kafka's own classes are accepted. With each of them a node checks signatures.",
        "JwtValidator",
        *("Default", "Broker", "Client"),
    ),
    _text("sasl.oauthbearer.sub.claim.name", "sub", "The claim of a token with the name of the user."),
    Setting("sasl.oauthbearer.clock.skew.seconds", _INT, "30", "Seconds by which the issuer's clock may differ.", 0),
    Setting(UNSIGNED, _BOOLEAN, "false", "Accept unsigned tokens: every client can then be any user. Of Odradek."),
    _text(TOKEN_URL, None, "The https: or file: address of the token with which this node logs in to others."),
    _text("sasl.oauthbearer.client.credentials.client.id", None, "The client id at the token endpoint."),
    _secret("sasl.oauthbearer.client.credentials.client.secret", "The client secret at the token endpoint."),
    _text("sasl.oauthbearer.scope", None, "The scope that is requested at the token endpoint."),
    Setting(URLENCODE, _BOOLEAN, "false", "Whether client id and secret are URL-encoded. Not set: both are tried."),
    _built_in(
        RETRIEVER,
        "Only Kafka's own classes are accepted. JwtBearerJwtRetriever exchanges an assertion for the token.",
        "JwtRetriever",
        *("Default", "ClientCredentials", "File", "JwtBearer"),
    ),
    _text(f"{ASSERTION}file", None, "A file with a signed assertion, which replaces the client secret."),
    _text(f"{ASSERTION}private.key.file", None, "A PEM file with the key that signs assertions."),
    _secret(f"{ASSERTION}private.key.passphrase", "The password of that key."),
    _text(f"{ASSERTION}algorithm", "RS256", "The algorithm that signs assertions.", "RS256", "ES256"),
    _text(f"{ASSERTION}template.file", None, "A JSON file with more 'header' fields and 'payload' claims."),
    *(
        _text(f"{ASSERTION}claim.{claim}", None, f"The claim '{claim}' of assertions.")
        for claim in ("aud", "iss", "sub")
    ),
    Setting(f"{ASSERTION}claim.exp.seconds", _INT, "300", "Seconds for which an assertion is valid.", 0, 86_400),
    Setting(f"{ASSERTION}claim.nbf.seconds", _INT, "60", "Seconds since which an assertion is valid.", 0, 3600),
    Setting(f"{ASSERTION}claim.jti.include", _BOOLEAN, "false", "Whether each assertion has a unique id."),
)

_NODE = (
    _text(
        PASSWORD_FILE,
        None,
        "A file with the password of sasl.username, read each second. The node logs in with it, and accepts it for "
        "SCRAM in place of that user's stored password. Odradek's own setting.",
    ),
    _text("security.inter.broker.protocol", None, "Brokers use the listener with this name among themselves."),
    _text("sasl.mechanism.inter.broker.protocol", None, "The mechanism among brokers. Default: the first enabled."),
    _text("sasl.mechanism.controller.protocol", None, "The mechanism to controllers. Default: the first enabled."),
    _secret("delegation.token.secret.key", "Switches delegation tokens on. It must be the same on every node."),
    Setting(
        "delegation.token.max.lifetime.ms",
        _LONG,
        "604800000",
        "Milliseconds for which a token is renewable.",
        1,
        read_by=ReadBy.CONTROLLERS,
    ),
    Setting(
        "delegation.token.expiry.time.ms",
        _LONG,
        "86400000",
        "Milliseconds until a token must be renewed.",
        1,
        read_by=ReadBy.CONTROLLERS,
    ),
)

LISTENER_SETTINGS: Final = {row.name: row for row in (*_TLS, *_SASL)}
AUTHENTICATION: Final = LISTENER_SETTINGS | {row.name: row for row in _NODE}


def unprefixed(name: str) -> str:
    """Return the name of a setting without its prefix `listener.name.NAME.` and without the mechanism that may follow
    the prefix."""
    if not name.startswith(PREFIX):
        return name
    rest = name.removeprefix(PREFIX).partition(".")[2]
    mechanism, _, last = rest.partition(".")
    return last if mechanism.upper() in MECHANISMS else rest


def definition_of(name: str) -> Setting | None:
    """The definition of an authentication setting, with or without a listener prefix, or of a listener's limit on
    connections; None for any other name."""
    for limit in (CONNECTION_RATE, MAX_CONNECTIONS):
        if limited_listener(limit, name):
            return limit._replace(name=name)
    setting = LISTENER_SETTINGS.get(unprefixed(name))
    return AUTHENTICATION.get(name) if setting is None else setting._replace(name=name)


class ListenerSettings:
    """A view of the settings in force for one listener and one SASL mechanism on it.

    The name with the longest prefix wins, and the case of a prefix does not matter.  Without a listener, this is the
    view of a client or of a whole node.
    """

    __slots__ = ("_prefixes", "_texts", "listener", "mechanism")

    def __init__(self, texts: Mapping[str, str], listener: str = "", mechanism: str = "") -> None:
        self._texts = {name.lower(): text for name, text in texts.items() if text.strip() or name.endswith(HOST_CHECK)}
        self.listener = listener
        self.mechanism = mechanism
        own = f"{PREFIX}{listener}.".lower()
        self._prefixes = (f"{own}{mechanism.lower()}.", own, "")

    def of(self, mechanism: str) -> ListenerSettings:
        """The settings of a mechanism on this listener."""
        return ListenerSettings(self._texts, self.listener, mechanism)

    @property
    def user_of_password_file(self) -> str:
        """The user whose password is in `sasl.password.file`, on every listener; "" without that setting."""
        return self._texts.get("sasl.username", "").strip() if PASSWORD_FILE in self._texts else ""

    def source(self, name: str) -> str:
        """Return the full name, with its prefix, under which the setting is set, or "" if it is not set."""
        return next((prefix + name for prefix in self._prefixes if prefix + name in self._texts), "")

    def __getitem__(self, name: str) -> Any:
        """The value of a setting, parsed to its declared type. Raises `ConfigError`."""
        setting, source = AUTHENTICATION[name], self.source(name)
        if not source:
            return default(setting)
        return self._texts[source] if setting.sensitive else read(setting._replace(name=source), self._texts[source])

    def chosen(self, *names: str) -> str:
        """Return which of the alternative settings `names` is set; "" if none is. If several are set, the one with the
        longest listener prefix wins. Raises `ConfigError` if two are set with the same prefix."""
        for prefix in self._prefixes:
            present = [name for name in names if prefix + name in self._texts]
            if len(present) > 1:
                raise self.error(present[0], f"{prefix}{present[1]} is set too: remove one of them")
            if present:
                return present[0]
        return ""

    def error(self, name: str, message: str) -> ConfigError:
        """Build a `ConfigError` about the setting `name`. The error names the setting as the user wrote it, with its
        listener prefix."""
        return ConfigError(self.source(name) or name, message)
