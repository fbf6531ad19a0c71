"""This module provides what a service talks to in one run, and reads the service's effects back from there.

Effects are read where they end: committed records from their topics, rows and keys from the databases, and calls from
the HTTP stand-ins. So it does not matter whether a row came from INSERT, COPY or a stored function, and reads, aborted
transactions and rollbacks leave no effect.
"""

import json
import re
from collections.abc import AsyncIterator
from functools import partial
from typing import Final
from urllib.parse import parse_qsl, unquote

from odradek.sim.testing.command.setup.registry import registry_with
from odradek.sim.testing.command.trial.databases import Databases
from odradek.sim.testing.judging.fields import Fields, flattened
from odradek.sim.testing.judging.model import SETUP, Role, ServiceTest, Target
from odradek.sim.testing.judging.roles import matches
from odradek.sim.testing.observing.following import records_in
from odradek.sim.testing.observing.observed import ACK, SEND, SOURCE, Partition
from odradek.sim.testing.real.relayed_stage import RelayedStage
from odradek.sim.testing.scenarios.client import KafkaRefused, ScenarioClient
from odradek.sim.testing.scenarios.http_stand_in import (
    READING_METHODS,
    HttpRequest,
    address_of,
    idempotency_key,
    route_of,
)
from odradek.sim.testing.scenarios.smtp_stand_in import Mail, SmtpStandIn, mail_target
from odradek.sim.testing.scenarios.world import PromiseBroken, World
from odradek.sim.testing.services.stage import Stage

FORM: Final = re.compile(rb"[\w.%+\[\]-]+=")
"""How the body of a form begins. Some clients give any body the media type of a form."""
TOPIC_NAME: Final = re.compile(r"(?:(?:the )?topic )?([A-Za-z0-9._-]{1,249})")
"""A name in the option of a role that may be that of a topic."""


class Surroundings:
    """These are the topics, databases and web services of one run."""

    def __init__(self, test: ServiceTest, world: World, client: ScenarioClient, stage: Stage) -> None:
        self.has_open_transaction = False
        """Whether an open transaction may have hidden records from the last call of `effects`."""
        self.databases = Databases(test, world, stage)
        self._test = test
        self._world = world
        self._client = client
        self._observed = stage.observed
        self._calls: dict[Target, dict[object, Fields]] = {}
        """The mails, and the HTTP calls of each route, by their idempotency keys or else by their numbers."""
        self._initial_records: dict[Partition, int] = {}
        """How many records each partition had when the services were ready."""
        self._registry = registry_with(test.schemas) if test.registry_url else None
        world.expose_cluster(*test.cluster_addresses)
        for user, password in test.passwords.items():
            world.add_user(user, password)
        world.refuse_connections(*test.refused_addresses)
        if self._registry is not None and test.registry_url:
            world.serve_http(test.registry_url, self._registry)
        for address in dict.fromkeys(address_of(reply.origin) for reply in test.replies):
            world.serve_http(address, partial(self._reply, address))
        if test.traced or isinstance(stage, RelayedStage):  # Untraced Python makes no handshake.
            stage.credentials.implicit_tls.update(test.implicit_tls)
        for address in test.mail_servers:
            world.run_stand_in(address, SmtpStandIn(stage, address, partial(self._note_mail, address)).serve())

    async def prepare(self) -> None:
        """Start the databases, and create the named topics."""
        await self.databases.start()
        for name, declared in self._test.declared_topics.items():
            try:
                await self._world.create_topic(name, declared.partitions, declared.config)
            except KafkaRefused as error:
                raise PromiseBroken(f"{SETUP}: the cluster refuses the {error}") from None
        for topic in (*self._test.topics, *self._named_topics(Role.OUTPUT), *self._named_topics(Role.DEAD_LETTERS)):
            try:
                await self._world.create_topic(topic, self._test.partitions)
            except KafkaRefused as error:
                raise PromiseBroken(f"{SETUP}: the cluster refuses the {error}") from None

    async def note_initial_state(self) -> None:
        """Remember what the services have written before their first input, such as the history of a migration. That
        is no effect."""
        await self.databases.note_initial_data()
        self._calls.clear()
        for topic in self._written_topics():
            for partition in await self._client.partitions(topic):
                self._initial_records[partition] = len((await self._client.read(partition))[0])

    async def effects(self) -> dict[Target, list[Fields]]:
        """Return all effects that the service has had so far."""
        effects: dict[Target, list[Fields]] = {}
        async for target, fields in self._records():
            effects.setdefault(target, []).append(fields)
        effects |= await self.databases.effects()
        return effects | {target: list(calls.values()) for target, calls in self._calls.items()}

    def queues(self, targets: list[Target]) -> frozenset[Target]:
        """Return those of the targets that the service subscribes to, or has deleted from."""
        names = self.databases.queues() | self._observed.clients.topics_read
        return frozenset(target for target in targets if target.name in names)

    def decoded_records(self) -> dict[bytes, bytes]:
        """Return `Observed.decoded` for all records that were sent, delivered or read."""
        if self._registry is None:
            return {}
        batches = {data for event in self._observed.events for data in event.batches.values()}
        parts = {part for data in batches for _, record in records_in(data) for part in (record.key, record.value)}
        parts.update(
            part for log in self._observed.logs.values() for own in log.messages for part in (own.key, own.value)
        )
        return {
            part: json.dumps(value, ensure_ascii=False, default=str).encode(errors="backslashreplace")
            for part in filter(None, parts)
            if (value := self._decode(part)) is not part
        }

    def _reply(self, address: str, request: HttpRequest) -> tuple[int, bytes, dict[str, str]]:
        replies = [reply for reply in self._test.replies if address_of(reply.origin) == address]
        matching = [reply for reply in replies if request.path.startswith(reply.path)]
        if not matching:
            self._world.warnings.append(f"no --http covers {route_of(address, request)}, so it got the status 404")
            return 404, b"", {}
        reply = max(matching, key=lambda reply: len(reply.path))
        if request.method not in READING_METHODS and reply.status < 400:
            target = Target(
                route_of(address, request), is_append_only=True, allows_duplicates=request.method in ("PUT", "DELETE")
            )
            is_form = "urlencoded" in request.headers.get("content-type", "") and FORM.match(request.body)
            body = dict(parse_qsl(request.body.decode(errors="replace"))) if is_form else request.body
            fields = flattened(path=unquote(request.path), query=request.query, body=body)
            calls = self._calls.setdefault(target, {})
            calls.setdefault(idempotency_key(request) or len(calls), fields)
        return reply.status, reply.body, {"content-type": reply.media_type}

    def _note_mail(self, address: str, mail: Mail) -> None:
        mails = self._calls.setdefault(Target(mail_target(address), is_append_only=True), {})
        parts = {"from": mail.sender, "to": mail.recipients, "subject": mail.subject, "body": mail.text}
        html = flattened(html=mail.html) if mail.html else {}
        mails[len(mails)] = flattened(**parts, attachments=mail.attachments) | html

    def _named_topics(self, role: Role) -> list[str]:
        return [match[1] for name in self._test.demands.names(role) if (match := TOPIC_NAME.fullmatch(name))]

    def _written_topics(self) -> list[str]:
        sends = (event for event in self._observed.events if event.kind == SEND)
        return sorted({topic for event in sends for topic, _ in event.batches})

    async def _records(self) -> AsyncIterator[tuple[Target, Fields]]:
        """Yield the records of the services, including those that they have written to an input topic."""
        outputs = self._test.demands.names(Role.OUTPUT)
        acks = [event for event in self._observed.events if (event.who, event.kind) == (SOURCE, ACK)]
        inputs = {(at, offset) for event in acks for at, offsets in event.offsets.items() for offset in offsets}
        self.has_open_transaction = False
        for topic in self._written_topics():
            is_left_out = bool(outputs) and not any(matches(name, topic) for name in outputs)
            target = Target(topic, is_append_only=True, allows_duplicates=is_left_out)
            found = []
            for partition in await self._client.partitions(topic):
                messages, is_stable = await self._client.read(partition)
                self._observed.add_log(partition, messages)
                self.has_open_transaction |= not is_stable
                later = self._client.records.get(partition, [])[self._initial_records.get(partition, 0) :]
                found += [record for record in later if (partition, record.offset) not in inputs]
            # Records with a key are in order within their partition. Others may be spread over all partitions.
            for record in sorted(found, key=lambda record: record.timestamp if record.key is None else 0):
                headers = {name.decode(errors="replace"): value for name, value in record.headers}
                yield target, flattened(key=self._decode(record.key), value=self._decode(record.value), headers=headers)

    def _decode(self, data: bytes | None) -> object:
        return data if self._registry is None else self._registry.decode(data)
