"""This module decodes the keys and values that Confluent's serializers write, with the schemas of a registry.

A record names its schema by an id or a guid, either in a prefix of the data or in a header. Parsed schemas are cached,
and failed look-ups are remembered for a short time.

Invariant: data that only looks like such a record costs the registry a bounded number of requests each second. The work
for a page is in proportion to its bytes.
"""

import json
import math
import threading
import time
from collections import OrderedDict
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, NamedTuple
from uuid import UUID

from avro.errors import AvroException
from google.protobuf import json_format, message

from odradek.io.web.registry.budget import Budget, OverBudget
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.errors import RegistryError, brief
from odradek.io.web.registry.formats.avro_schema import AvroSchema
from odradek.io.web.registry.formats.avro_values import avro_value
from odradek.io.web.registry.formats.parsing import parse
from odradek.io.web.registry.formats.proto_schema import OWN_NAME, ProtoSchema
from odradek.io.web.registry.formats.proto_values import proto_value
from odradek.io.web.registry.rules.names import context_of, qualified
from odradek.io.web.registry.source import JSON, Imports, Reference, Source, has_maps, imports_of

SCHEMAS_MAX = 256
KEPT_STEPS_MAX = 8_000_000
PAGE_STEPS = 1_500_000
STEPS_PER_BYTE = 4
MISSES_MAX = 50
MISS_S = 5.0
"""For this long a failure is remembered, and `MISSES_MAX` of them stop all further requests."""

TOO_MUCH = "it has too many values for one page"
BAD_DATA = (ValueError, TypeError, LookupError, OverflowError, RecursionError, RegistryError)


class Reader(NamedTuple):
    """A schema, with the function that decodes its data."""

    kind: str
    read: Callable[[bytes], Any]
    steps: int
    """The work of parsing the schema, which also serves as a measure of its memory."""
    source: Source
    parsed: AvroSchema | ProtoSchema | None
    """The parsed schema, or None for JSON Schema."""


class PageBudget:
    """The work budget for decoding the records that one request shows. Each record adds `STEPS_PER_BYTE` for each of
    its bytes, so a long search can go on."""

    def __init__(self) -> None:
        self.steps_left = PAGE_STEPS


class Decoded(NamedTuple):
    """A decoded key or value."""

    id: int | str
    """The id of the schema, or its guid as a string."""
    kind: str
    value: Any
    """The data, in a form that can be written as JSON."""


class Undecodable(Exception):
    """The record names a schema that is not available, or does not fit its schema. The text is one line."""


class RegistryDown(Undecodable):
    """The registry does not respond, or rejects the request. The record itself may be valid."""


Failure = tuple[type[Undecodable], str]


class Decoder:
    """A decoder of keys and values, with a cache of the registry's schemas. Threads may share it."""

    def __init__(self, client: RegistryClient) -> None:
        self.client = client
        self._lock, self._fetching = threading.Lock(), threading.Lock()
        self._readers: OrderedDict[int | str, Reader] = OrderedDict()
        self._misses: dict[int | str, Failure] = {}
        """The schemas whose look-up has failed recently, with the error to raise again."""
        self._outage: Failure | None = None
        """While this is set, no schema is looked up, and this error is raised instead."""
        self._forget_at = 0.0

    def decode(
        self,
        data: bytes | None,
        headers: Iterable[tuple[bytes, bytes | None]] = (),
        key: bool = False,
        page: PageBudget | None = None,
    ) -> Decoded | None:
        """Decode a record's value or, with `key`, its key. Return None if it names no schema. Raises `Undecodable`."""
        if data is None:
            return None
        data = (dict(headers).get(b"__key_schema_id" if key else b"__value_schema_id") or b"") + data
        schema_id: int | str
        if len(data) >= 5 and data[0] == 0 and (number := int.from_bytes(data[1:5], "big", signed=True)) > 0:
            schema_id, payload = number, data[5:]
        elif len(data) >= 17 and data[0] == 1:
            schema_id, payload = str(UUID(bytes=data[1:17])), data[17:]
        else:
            return None
        return self._decoded(schema_id, payload, page or PageBudget())

    def schema(self, schema_id: int | str) -> Reader:
        """The schema with an id, or with a guid.  Raises `Undecodable`."""
        return self._reader(schema_id, PageBudget())

    def imports(self, source: Source) -> Imports:
        """Return the schemas that `source` refers to. Raises `RegistryError`."""
        return imports_of(source, "", self._referenced)

    def _decoded(self, schema_id: int | str, payload: bytes, page: PageBudget) -> Decoded:
        page.steps_left = min(PAGE_STEPS, page.steps_left + STEPS_PER_BYTE * (len(payload) + 5))
        if page.steps_left <= 0:
            raise Undecodable(TOO_MUCH)
        kind, read, *_ = self._reader(schema_id, page)
        budget = Budget(page.steps_left)
        try:
            with budget.active():
                return Decoded(schema_id, kind, read(payload))
        except OverBudget:
            raise Undecodable(TOO_MUCH) from None
        except (*BAD_DATA, AvroException, message.Error, json_format.Error) as error:
            raise Undecodable(f"the data does not fit the {kind} schema {schema_id}: {brief(error, 200)}") from None
        finally:
            page.steps_left -= min(budget.spent, budget.steps_max)

    def _reader(self, schema_id: int | str, page: PageBudget) -> Reader:
        """Return the reader of a schema, and fetch the schema if necessary. A cached schema does not wait for the fetch
        of another."""
        if (reader := self._known(schema_id)) is None:
            with self._fetching:
                reader = self._known(schema_id) or self._learned(schema_id, page)
        return reader

    def _known(self, schema_id: int | str) -> Reader | None:
        with self._lock:
            if schema_id in self._readers:
                self._readers.move_to_end(schema_id)
            return self._readers.get(schema_id)

    def _learned(self, schema_id: int | str, page: PageBudget) -> Reader:
        if time.monotonic() > self._forget_at:
            self._misses, self._outage = {}, None
        if failure := self._misses.get(schema_id, self._outage):
            raise failure[0](failure[1])
        budget = Budget()
        try:
            with budget.active():
                reader = self._fetched(schema_id)._replace(steps=budget.spent)
        except RegistryError as error:
            raise self._missed(schema_id, error) from None
        finally:
            page.steps_left -= budget.spent
        with self._lock:
            self._readers[schema_id] = reader
            while (
                len(self._readers) > SCHEMAS_MAX
                or sum(cached.steps for cached in self._readers.values()) > KEPT_STEPS_MAX
            ):
                self._readers.popitem(last=False)
        return reader

    def _missed(self, schema_id: int | str, error: RegistryError) -> Undecodable:
        kind = Undecodable if error.status in (404, 422) else RegistryDown
        self._misses[schema_id] = kind, str(error)
        self._forget_at = time.monotonic() + MISS_S
        if kind is RegistryDown:
            self._outage = kind, str(error)
        elif len(self._misses) >= MISSES_MAX:
            self._outage = kind, "the schema was not looked up: many records name schemas that do not exist"
        return kind(str(error))

    def _fetched(self, schema_id: int | str) -> Reader:
        source = self.client.source(schema_id)
        if source.kind == JSON:
            return Reader(JSON, partial(json.loads, parse_constant=str, parse_float=_finite), 0, source, None)
        if has_maps(source):  # Only the registry knows where the entries stand.
            source = self.client.source(schema_id, serialized=True)
        parsed = parse(source.kind, source.text, self.imports(source))
        if isinstance(parsed, AvroSchema):
            return Reader(source.kind, partial(avro_value, parsed.root), 0, source, parsed)
        assert isinstance(parsed, ProtoSchema)
        parsed.pool.FindFileByName(OWN_NAME)
        return Reader(source.kind, partial(proto_value, parsed), 0, source, parsed)

    def _referenced(self, reference: Reference, holder: str) -> tuple[str, Source]:
        version = self.client.version(qualified(reference.subject, context_of(holder)), reference.version, deleted=True)
        return version.subject, version.source


def _finite(text: str) -> float | str:
    return float(text) if math.isfinite(float(text)) else text
