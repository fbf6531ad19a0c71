"""The trust, the client certificate and the login for an HTTP endpoint, from the properties of Confluent's clients.

Invariant: the `ssl.*` properties mean what they mean to the Kafka client, because the same code reads them. So they do
not depend on the defaults of a Python version.
"""

import re
import ssl
from collections.abc import Callable, Mapping
from urllib.parse import SplitResult

from odradek.core.config.authentication import ListenerSettings
from odradek.core.config.setting import ConfigError
from odradek.io.base.http.urls import basic_login, login_of
from odradek.io.base.reloading import Reloading

CREDENTIALS_SOURCE = "basic.auth.credentials.source"
USER_INFO = "basic.auth.user.info"
BEARER_TOKEN = "bearer.auth.token"
LOGIN_PROPERTIES = (CREDENTIALS_SOURCE, USER_INFO, BEARER_TOKEN)


class HttpSecurity:
    """How a client proves itself to an HTTP server, and which servers it trusts. Threads may share it.

    `properties` has `ssl.*` and `LOGIN_PROPERTIES`. Without any, the system's authorities are trusted. `spelled` turns
    the name of a property into the setting, variable or option that the user knows, for errors.
    """

    def __init__(self, properties: Mapping[str, str] | None = None, spelled: Callable[[str], str] = str) -> None:
        self._properties = properties or {}
        self.spelled = spelled
        self._contexts: Reloading[ssl.SSLContext] | None = None

    @property
    def has_certificate(self) -> bool:
        """Whether the client proves itself with a certificate."""
        return any(name.startswith(("ssl.keystore.", "ssl.certificate.")) for name in self._properties)

    def tls_context(self) -> ssl.SSLContext:
        """The context for a new connection. It follows the files when they are renewed. Raises `ConfigError` if they
        have never been usable."""
        if self._contexts is None:
            from odradek.io.base.tls.stores import FILES  # noqa: PLC0415 - only https needs it

            self._contexts = Reloading(map(self._properties.get, FILES), self._load, ConfigError)
        return self._contexts.current()

    def _load(self) -> ssl.SSLContext:
        from odradek.io.base.tls.contexts import client_context  # noqa: PLC0415 - only https needs them
        from odradek.io.base.tls.stores import key_pair  # noqa: PLC0415

        settings = ListenerSettings(self._properties)
        try:
            return client_context(settings, key_pair(settings))
        except ConfigError as error:
            raise ConfigError(self.spelled(error.name), error.message) from None

    def authorization(self, url: SplitResult) -> str:
        """The value of the Authorization header for a server, or "" without a login. Raises `ConfigError`."""
        source, user_info, token = (self._properties.get(name, "").strip() for name in LOGIN_PROPERTIES)
        if source not in ("", "URL", "USER_INFO"):
            raise ConfigError(self.spelled(CREDENTIALS_SOURCE), "it must be URL or USER_INFO")
        if source == "URL":
            user_info = ""
        if (user_info or source == "USER_INFO") and ":" not in user_info:
            raise ConfigError(self.spelled(USER_INFO), "it must have the form USER:PASSWORD")
        login = basic_login(user_info) if user_info else login_of(url)
        if not token:
            return login
        if login:
            raise ConfigError(self.spelled(BEARER_TOKEN), "a user and a password are set too: remove one of the logins")
        if not re.fullmatch(r"[!-~]+", token):
            raise ConfigError(self.spelled(BEARER_TOKEN), "a token consists of ASCII characters, without spaces")
        return f"Bearer {token}"
