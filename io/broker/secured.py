"""This module reads the certificates, signing keys and tokens that a node needs for TLS and SASL, and keeps them
current.

Invariant: what cannot be read at the start stops the node, unless an identity provider is merely unavailable.
Later, the last good version stays in force, and the node reports that it could not start again.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from time import monotonic
from typing import TYPE_CHECKING, Any, Protocol

import attrs
import trio

from odradek.core.base.notes import LOGGED_IN, NOT_ALONE, RELOAD_REQUESTED
from odradek.core.config.authentication import (
    EXPECTED,
    KEYS_URL,
    OAUTHBEARER,
    PASSWORD_FILE,
    PREFIX,
    TOKEN_URL,
    UNSIGNED,
    ListenerSettings,
    definition_of,
)
from odradek.core.config.secured import accepting, dialled, mechanisms, own_logins, unverified
from odradek.core.config.setting import ConfigError
from odradek.core.config.values import BrokerConfig
from odradek.core.events import Event, Provided, StoresReloaded
from odradek.core.limits import Limits
from odradek.core.security.sasl.bearer import KEY_WANTED
from odradek.io.base.errors import Failed
from odradek.io.base.oauth import Provider, ProviderUnavailable, TokenSource, is_file
from odradek.io.base.secret_files import read_secret
from odradek.io.broker.driver import Hub
from odradek.io.broker.network.inbox import Receiver
from odradek.io.broker.network.listening import Entrance
from odradek.io.broker.network.load_failures import LoadFailures

if TYPE_CHECKING:
    from odradek.io.broker.network.tls.certificates import Certificates

LOOK_S = 1.0
RELOADS_QUEUED_MAX = 100
"""Further requests to reload certificates time out."""
DOWNLOAD_S_MIN = 10.0
"""The minimum time between two downloads of an OAuth issuer's signing keys. It holds even if many tokens name keys that
this node does not know."""

NOT_RENEWED = "not renewed, the last version stays"
UNFIT_FOR_PEERS = "this node has peers, but cannot connect to them securely: correct the setting, and restart it"
PROVIDER_UNAVAILABLE = "the identity provider is unavailable, and is tried again"

UNVERIFIED_NOTES = {
    "issuer": "INSECURE: the issuer of tokens is not checked, so every tenant of the identity provider can log in",
    "audience": "INSECURE: no audience is expected, so tokens that were issued for other services may log in",
}


class Source(Protocol):
    """A `Source` is a file or an endpoint whose content may change, so that it must be read again."""

    def is_due(self) -> bool:
        """Whether the source should be read again now."""

    def load(self) -> Provided | None:
        """Read the source, and return the event for the node, if any. Blocks, and raises `ConfigError`."""


class IssuerKeys:
    """`IssuerKeys` is the `Source` of the keys that sign the OAuth tokens of one listener."""

    def __init__(self, settings: ListenerSettings) -> None:
        self._settings = settings
        self._provider = Provider(settings, KEYS_URL)
        self._text = ""
        self._requested_at = 0.0
        self.wanted = False
        """Whether to download again soon, because a token has named an unknown key or a download has failed."""

    def is_due(self) -> bool:
        pause = self._settings["sasl.oauthbearer.jwks.endpoint.refresh.ms"] / 1000
        pause = min(pause, DOWNLOAD_S_MIN) if self.wanted else pause
        return not self._text or is_file(self._settings[KEYS_URL]) or monotonic() >= self._requested_at + pause

    def load(self) -> Provided | None:
        from odradek.core.security.sasl.web_tokens import signing_keys  # noqa: PLC0415 - costs time and memory

        self._requested_at, self.wanted = monotonic(), True
        text = self._provider.download()
        try:
            is_new = (not text or text != self._text) and signing_keys(text)
        except ValueError as error:
            raise self._settings.error(KEYS_URL, str(error)) from None
        self._text, self.wanted = text, False
        return Provided(self._settings.listener, keys=text) if is_new else None


class OwnToken:
    """`OwnToken` is the `Source` of the token with which this node authenticates to a listener of other nodes."""

    def __init__(self, settings: ListenerSettings) -> None:
        self._listener = settings.listener
        self._source = TokenSource(settings)
        self._token = ""

    def is_due(self) -> bool:
        return True

    def load(self) -> Provided | None:
        before, self._token = self._token, self._source.renewed_token()
        return None if self._token == before else Provided(self._listener, token=self._token)


class OwnPassword:
    """`OwnPassword` is the `Source` of the password in `sasl.password.file`."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._password = ""

    def is_due(self) -> bool:
        return True

    def load(self) -> Provided | None:
        before = self._password
        try:
            self._password = read_secret(self._path)
        except Failed as error:
            raise ConfigError(PASSWORD_FILE, str(error)) from None
        return None if self._password == before else Provided("", password=self._password)


class Secured:
    """`Secured` holds the sources from which a node reloads its TLS certificates, OAuth signing keys and own tokens.
    The constructor reads each source for the first time, and raises `ConfigError` if that fails."""

    def __init__(self, config: BrokerConfig, log: Callable[..., None]) -> None:
        self._config = config
        self._log = log
        self._certificates = _certificates(config)
        self._failures = LoadFailures()
        self._reload_sender, self._reloads = trio.open_memory_channel[dict[str, Any]](RELOADS_QUEUED_MAX)
        bearers = [
            settings.of(OAUTHBEARER) for settings in accepting(config, "SASL") if OAUTHBEARER in mechanisms(settings)
        ]
        self._keys = {oauth.listener: IssuerKeys(oauth) for oauth in bearers if oauth[KEYS_URL]}
        own = [
            own_login for own_login in own_logins(config) if own_login.mechanism == OAUTHBEARER and own_login[TOKEN_URL]
        ]
        self._sources: list[tuple[str, Source]] = [
            *self._keys.items(),
            *((login.listener, OwnToken(login)) for login in own),
        ]
        if password_file := ListenerSettings(config.properties)[PASSWORD_FILE]:
            self._sources.append(("", OwnPassword(password_file)))
        self._first = [self._load_first(listener, source) for listener, source in self._sources]
        for name in config.without_effect:
            if name.startswith(PREFIX) and definition_of(name):
                log("no listener of this node uses a setting: check its name", level="warning", name=name)
        for bearer in bearers:
            if bearer[UNSIGNED]:
                log(
                    "unsigned tokens are accepted: any client can be any user",
                    level="warning",
                    listener=bearer.listener,
                )
            elif bearer[KEYS_URL].lower().startswith("http:"):
                log(
                    "the keys of tokens are downloaded without TLS: use https",
                    level="warning",
                    listener=bearer.listener,
                )
            for claim in unverified(bearer):
                log(UNVERIFIED_NOTES[claim], level="warning", listener=bearer.listener, set=EXPECTED + claim)

    def _load_first(self, listener: str, source: Source) -> Provided | None:
        """An identity provider that is down must not keep the other listeners down.  `run` keeps trying it."""
        try:
            return source.load()
        except ProviderUnavailable as error:
            self._log(PROVIDER_UNAVAILABLE, level="warning", listener=listener, setting=error.name, why=error.message)
            return None

    def attach(self, hub: Hub) -> None:
        """Install the listeners' TLS and SASL handling, and the first keys and tokens, in a hub that does not run
        yet."""
        self._hub, net, config = hub, hub.net, self._config
        receivers = {listener.listener: _receiver(listener, hub.limits) for listener in accepting(config, "SASL")}
        for bound_listener in (*config.listeners, *config.controller_listeners):
            if bound_listener.name in config.secured:
                net.entrances[bound_listener.port] = Entrance(
                    bound_listener.name, receivers.get(bound_listener.name, net.receiver)
                )
        if self._certificates:
            from odradek.io.broker.network.tls.handshakes import Handshakes  # noqa: PLC0415 - costs time and memory

            net.handshakes = Handshakes(net.poller, hub.limits, hub.ring, self._log, self._certificates)
            if not config.alone:
                self._expect_handshakes_of_nodes()
            if config.audit_log_enable:
                net.handshakes.on_failure = self._feed
        hub.on_note[LOGGED_IN] = lambda fields: net.admit(fields["conn"])
        hub.on_note[NOT_ALONE] = self._peers_found
        hub.on_note[KEY_WANTED] = self._key_wanted
        hub.on_note[RELOAD_REQUESTED] = self._reload_requested
        net.events += filter(
            None, (*self._first, *(certificates.loaded for certificates in self._certificates.values()))
        )

    def _expect_handshakes_of_nodes(self) -> None:
        config, handshakes = self._config, self._hub.net.handshakes
        if handshakes is not None:
            handshakes.expect_nodes((config.inter_broker_listener_name, *config.controller_listener_names))

    def _peers_found(self, fields: dict[str, Any]) -> None:
        """Make the checks that a node omits at its start if its settings name no other node. The node runs already, so
        what they find is only logged."""
        self._expect_handshakes_of_nodes()
        checks: list[Callable[[], object]] = [partial(own_logins, self._config._replace(alone=False))]
        checks += [certificates.expect_nodes for certificates in self._certificates.values()]
        for check in checks:
            try:
                check()
            except ConfigError as error:
                self._log(UNFIT_FOR_PEERS, level="warning", setting=error.name, why=error.message)

    def _feed(self, event: Event | None) -> None:
        """Pass an event to the node, unless there is none or the node has halted."""
        if event is not None and self._hub.why is None:
            self._hub.net.events.append(event)
            self._hub.ring()

    def _key_wanted(self, fields: dict[str, Any]) -> None:
        self._keys[fields["listener"]].wanted = True

    def _reload_requested(self, fields: dict[str, Any]) -> None:
        with suppress(trio.WouldBlock):
            self._reload_sender.send_nowait(fields)

    async def _reload_on_request(self) -> None:
        async for fields in self._reloads:
            failure = None
            for listener in filter(self._certificates.__contains__, fields["listeners"]):
                certificates = self._certificates[listener]
                try:
                    if fields["validate_only"]:
                        await trio.to_thread.run_sync(certificates.validate, abandon_on_cancel=True)
                    else:
                        await self._load(listener, certificates)
                except ConfigError as error:
                    failure = f"{error.name}: {error.message}; the last version stays"
                self._feed(certificates.loaded)
            self._feed(StoresReloaded(fields["conn"], fields["request"], failure))

    async def run(self) -> None:
        """Reload certificates, keys and tokens whenever they are due, until the task is cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._reload_on_request)
            for listener, source in self._sources:
                nursery.start_soon(self._keep_current, listener, source)
            for listener, certificates in self._certificates.items():
                nursery.start_soon(self._keep_certificates_current, listener, certificates)
                nursery.start_soon(self._warn_of_expiry, listener, certificates)

    async def _load(self, listener: str, source: Source) -> Provided | None:
        """Load a source in a thread, and record whether that has worked. Raises `ConfigError`."""
        try:
            provided = await trio.to_thread.run_sync(source.load, abandon_on_cancel=True)
        except ConfigError as error:
            self._failures.failed(source, listener, error, monotonic())
            raise
        self._failures.loaded(source)
        return provided

    async def _wait_for_next_look(self) -> None:
        """Report the failures that have begun to count or have ended, and sleep until the sources are checked again."""
        self._feed(self._failures.changed_report(monotonic()))
        await trio.sleep(LOOK_S)

    async def _keep_current(self, listener: str, source: Source) -> None:
        log, failure = partial(self._log, listener=listener), ""
        while True:
            await self._wait_for_next_look()
            if not source.is_due():
                continue
            try:
                provided = await self._load(listener, source)
            except ConfigError as error:
                if error.message != failure and isinstance(error, ProviderUnavailable):
                    log(PROVIDER_UNAVAILABLE, level="warning", setting=error.name, why=error.message)
                elif error.message != failure:
                    log(NOT_RENEWED, level="error", setting=error.name, why=error.message)
                failure = error.message
                continue
            self._feed(provided)
            if provided is not None and provided.password:
                self._log("the node's password has changed", level="warning", setting=PASSWORD_FILE)
            failure = ""

    async def _keep_certificates_current(self, listener: str, certificates: Certificates) -> None:
        """Unlike other sources, certificates have several files. So a failure is logged only when it has lasted."""
        log, logged_failure = partial(self._log, listener=listener), ""
        while True:
            await self._wait_for_next_look()
            if certificates.is_due():
                with suppress(ConfigError):
                    await self._load(listener, certificates)
                    self._feed(certificates.loaded)
                    log("certificates renewed", level="warning" if logged_failure else "info")
            error = self._failures.lasting_error(certificates, monotonic())
            if error is not None and error.message != logged_failure:
                log(NOT_RENEWED, level="error", setting=error.name, why=error.message)
            logged_failure = "" if error is None else error.message

    async def _warn_of_expiry(self, listener: str, certificates: Certificates) -> None:
        while True:
            if ending := certificates.ending:
                fields = {"expires": ending.not_valid_after_utc, "subject": ending.subject.rfc4514_string()}
                self._log("the certificate must be renewed", level="warning", listener=listener, **fields)
            await trio.sleep(86_400 if ending else 60)


def _certificates(config: BrokerConfig) -> dict[str, Certificates]:
    accepted, used = (
        {settings.listener: settings for settings in side(config, "SSL")} for side in (accepting, dialled)
    )
    if not accepted and not used:
        return {}
    from odradek.io.broker.network.tls.certificates import Certificates  # noqa: PLC0415 - costs time and memory

    return {
        name: Certificates(
            settings,
            accepts=name in accepted,
            dials=name in used,
            with_sasl="SASL" in config.secured[name],
            alone=config.alone,
        )
        for name, settings in (accepted | used).items()
    }


def _receiver(settings: ListenerSettings, limits: Limits) -> Receiver:
    """The receiver for the connections of a listener that have not authenticated yet. A SASL message without a request
    header may be as short as one byte."""
    max_bytes = settings["sasl.server.max.receive.size"]
    small = attrs.evolve(
        limits,
        frame_bytes_max=max_bytes,
        partial_bytes_total=limits.login_bytes_total,
        receive_buffer_bytes=2 * limits.partial_bytes_first,
    )
    return Receiver(small, 1)
