"""This module performs the effect `LookUpSchema`: it sends requests to the schema registry, in threads.

Invariant: only the addresses in the node's own settings are used, and no redirection is followed. No message contains a
password. Every lookup ends with one event, after at most LOOKUP_S_MAX for each instance of the registry. A failed
lookup is not retried here: its producer gets a retriable error, and sends the batch again.
"""

import math
import re
import ssl
from base64 import b64encode
from collections.abc import Mapping
from typing import Final
from urllib.parse import SplitResult, unquote, urlsplit

import trio

from odradek.core.config.authentication import ListenerSettings
from odradek.core.config.schemas import BEARER_TOKEN, CREDENTIALS_SOURCE, PREFIX, REGISTRY, REGISTRY_URL, USER_INFO
from odradek.core.config.setting import ConfigError
from odradek.core.effects import LookUpSchema
from odradek.core.events import SchemaLookedUp
from odradek.core.features.schema_validation.lookups import IN_FLIGHT_MAX
from odradek.core.features.schema_validation.registry import RegistryFailure, SchemaQuery, look_up
from odradek.io.base.exchange import NoResponse, Untrusted, send_request
from odradek.io.broker.driver import Hub

TIMEOUT_S: Final = 4.0
"""A request fails when it has made no progress for this long."""
LOOKUP_S_MAX: Final = 120.0
RESPONSE_BYTES_MAX: Final = 8 << 20

AVOIDED_S: Final = 30.0
"""For this long after a failure, an instance of the registry is used only if no other one responds."""


class RegistryInstance:
    """One URL of the schema registry. The constructor raises `ConfigError`."""

    def __init__(self, url: str, properties: Mapping[str, str]) -> None:
        parts = _split(url)
        self.address = parts.netloc.rpartition("@")[2]
        path, _, context = parts.path.rstrip("/").partition("/contexts/")
        self._url = f"{parts.scheme}://{self.address}{path}"
        self._context = context.strip(":").removeprefix(".")
        """The context that the URL selects, as in the URLs of clients. It replaces the default context."""
        self._tls = _tls_context(properties) if parts.scheme == "https" else None
        # X-Odradek-Current makes an instance of Odradek's registry first read what the others have registered.
        self._headers = {"Accept": "application/json", "X-Odradek-Current": "true"}
        if authorization := _authorization(parts, properties):
            self._headers["Authorization"] = authorization
        self._threads = trio.CapacityLimiter(2 * IN_FLIGHT_MAX)
        """Bounds the threads, including those that still run after their lookups have timed out."""
        self.avoided_until = -math.inf

    async def look_up(self, query: SchemaQuery) -> str:
        """Return the result of `registry.look_up` at this instance. Raises `RegistryFailure`."""
        query = query._replace(rule=query.rule._replace(context=query.rule.context or self._context))
        with trio.move_on_after(LOOKUP_S_MAX):
            return await trio.to_thread.run_sync(
                look_up, query, self._get, abandon_on_cancel=True, limiter=self._threads
            )
        raise RegistryFailure(f"no response within {LOOKUP_S_MAX:.0f} s")

    def _get(self, path: str) -> tuple[int, bytes]:
        try:
            return send_request(
                self._url, "GET", path, b"", self._headers, self._tls, TIMEOUT_S, bytes_max=RESPONSE_BYTES_MAX
            )
        except Untrusted as error:
            raise RegistryFailure(f"{error}: check the URL and {PREFIX}ssl.truststore.location") from None
        except NoResponse as error:
            raise RegistryFailure(str(error)) from None


class SchemaLookups:
    """The lookups of one node. The constructor raises `ConfigError`."""

    def __init__(self, hub: Hub, properties: Mapping[str, str]) -> None:
        self._hub = hub
        urls = properties[REGISTRY_URL].strip(", ").split(",")
        self._instances = [RegistryInstance(url.strip(), properties) for url in urls]
        sender, self._effects = trio.open_memory_channel[LookUpSchema](IN_FLIGHT_MAX)
        hub.acts[LookUpSchema] = sender.send_nowait

    async def run(self) -> None:
        """Perform the node's lookups until this task is cancelled."""
        async with trio.open_nursery() as nursery:
            async for effect in self._effects:
                nursery.start_soon(self._perform, effect.query)

    async def _perform(self, query: SchemaQuery) -> None:
        event = await self._result(query)
        if self._hub.why is None:
            self._hub.net.events.append(event)
            self._hub.ring()

    async def _result(self, query: SchemaQuery) -> SchemaLookedUp:
        """Try the instances until one confirms the id. An instance may lag behind the one at which the schema was just
        registered, so a rejection needs all instances that work."""
        rejection = ""
        failures = []
        for instance in sorted(self._instances, key=lambda instance: instance.avoided_until):
            if rejection and trio.current_time() < instance.avoided_until:
                break
            try:
                rejection = await instance.look_up(query)
            except RegistryFailure as failure:
                instance.avoided_until = trio.current_time() + AVOIDED_S
                failures.append(f"{instance.address}: {failure}")
                continue
            instance.avoided_until = -math.inf
            if not rejection:
                return SchemaLookedUp(query)
        return SchemaLookedUp(query, rejection, "" if rejection else "; ".join(failures))


def _split(url: str) -> SplitResult:
    try:
        parts = urlsplit(url if "://" in url else f"http://{url}")
        has_address = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0
        if has_address and re.fullmatch(r"[\w/.:%~-]*", parts.path, re.ASCII) and not re.search(r"[\s?#]", url):
            return parts
    except ValueError:
        pass
    raise ConfigError(REGISTRY_URL, "use http://HOST:PORT or https://HOST:PORT, and commas between several URLs")


def _authorization(url: SplitResult, properties: Mapping[str, str]) -> str:
    """Return the value of the Authorization header; empty if the settings have no login."""
    source = properties.get(CREDENTIALS_SOURCE, "").strip()
    login = "" if source == "URL" else properties.get(USER_INFO, "").strip()
    if (login or source == "USER_INFO") and ":" not in login:
        raise ConfigError(USER_INFO, "it must have the form USER:PASSWORD")
    if not login and url.username:
        login = unquote(f"{url.username}:{url.password or ''}")
    if token := properties.get(BEARER_TOKEN, "").strip():
        if login:
            raise ConfigError(BEARER_TOKEN, "a user and a password are set too: remove one of the two logins")
        if not re.fullmatch(r"[!-~]+", token):
            raise ConfigError(BEARER_TOKEN, "a token consists of ASCII characters, without spaces")
        return f"Bearer {token}"
    return f"Basic {b64encode(login.encode(errors='surrogateescape')).decode()}" if login else ""


def _tls_context(properties: Mapping[str, str]) -> ssl.SSLContext:
    from odradek.io.base.tls.contexts import client_context  # noqa: PLC0415 - only https needs them
    from odradek.io.base.tls.stores import key_pair  # noqa: PLC0415

    settings = ListenerSettings(
        {name.removeprefix(PREFIX): properties[name] for name in REGISTRY if name in properties}
    )
    try:
        return client_context(settings, key_pair(settings))
    except ConfigError as error:
        raise ConfigError(PREFIX + error.name, error.message) from None
