"""This module performs the effect `LookUpSchema`: it sends requests to the schema registry, in threads.

Invariant: only the addresses in the node's own settings are used, and no redirection is followed. No message contains a
password. Every lookup ends with one event, after at most LOOKUP_S_MAX for each instance of the registry. A failed
lookup is not retried here: its producer gets a retriable error, and sends the batch again.
"""

import math
import re
from collections.abc import Mapping
from typing import Final
from urllib.parse import SplitResult

import trio

from odradek.core.config.schemas import PREFIX, REGISTRY, REGISTRY_URL
from odradek.core.config.setting import ConfigError
from odradek.core.effects import LookUpSchema
from odradek.core.events import SchemaLookedUp
from odradek.core.features.schema_validation.lookups import IN_FLIGHT_MAX
from odradek.core.features.schema_validation.registry import RegistryFailure, SchemaQuery, look_up
from odradek.io.base.http.endpoint import HttpEndpoint, Policy
from odradek.io.base.http.exchange import NoResponse
from odradek.io.base.http.security import HttpSecurity
from odradek.io.base.http.urls import address_of, split_url
from odradek.io.broker.driver import Hub

POLICY: Final = Policy(
    timeout_s=4.0,
    # X-Odradek-Current makes an instance of Odradek's registry first read what the others have registered.
    headers={"Accept": "application/json", "X-Odradek-Current": "true"},
    response_bytes_max=8 << 20,
)
LOOKUP_S_MAX: Final = 120.0

AVOIDED_S: Final = 30.0
"""For this long after a failure, an instance of the registry is used only if no other one responds."""


class RegistryInstance:
    """One URL of the schema registry. The constructor raises `ConfigError`."""

    def __init__(self, url: str, properties: Mapping[str, str]) -> None:
        parts = _split(url)
        self.address = address_of(parts)
        path, _, context = parts.path.rstrip("/").partition("/contexts/")
        self._context = context.strip(":").removeprefix(".")
        """The context that the URL selects, as in the URLs of clients. It replaces the default context."""
        own = {name.removeprefix(PREFIX): properties[name] for name in REGISTRY if name in properties}
        self._endpoint = HttpEndpoint(
            [parts._replace(path=path)], POLICY, HttpSecurity(own, lambda name: PREFIX + name)
        )
        self._has_acls = bool(properties.get("authorizer.class.name", "").strip())
        self._threads = trio.CapacityLimiter(2 * IN_FLIGHT_MAX)
        """Bounds the threads, including those that still run after their lookups have timed out."""
        self.avoided_until = -math.inf

    async def look_up(self, query: SchemaQuery) -> str:
        """Return the result of `registry.look_up` at this instance. Raises `RegistryFailure`."""
        query = query._replace(rule=query.rule._replace(context=query.rule.context or self._context))
        with trio.move_on_after(LOOKUP_S_MAX):
            return await trio.to_thread.run_sync(self._look_up, query, abandon_on_cancel=True, limiter=self._threads)
        raise RegistryFailure(f"no response within {LOOKUP_S_MAX:.0f} s")

    def _look_up(self, query: SchemaQuery) -> str:
        replies = []
        # Odradek's registry denies the request if it hides this topic's subjects. It would otherwise leave them out.
        headers = {"X-Odradek-Subject": f"{query.rule.topic}-{query.rule.part}"}

        def get(path: str) -> tuple[int, bytes]:
            replies.append(reply := self._endpoint.request("GET", path, headers=headers, retries=False))
            return reply.status, reply.body

        try:
            return look_up(query, get, has_acls=self._has_acls)
        except NoResponse as error:
            raise RegistryFailure(str(error)) from None
        except RegistryFailure as failure:
            remarks = self._endpoint.remarks(replies[-1]) if replies[-1].status != 200 else ""
            raise RegistryFailure(f"{failure}{remarks}") from None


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
        parts = split_url(url, "a registry")
    except ValueError as error:
        raise ConfigError(REGISTRY_URL, str(error)) from None
    if not re.fullmatch(r"[\w/.:%~-]*", parts.path, re.ASCII) or re.search(r"[\s?#]", url):
        raise ConfigError(REGISTRY_URL, "use http://HOST:PORT or https://HOST:PORT, and commas between several URLs")
    return parts
