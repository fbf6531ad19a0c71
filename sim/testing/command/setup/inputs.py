"""This module turns samples into the inputs of a run: records for topics, HTTP requests for URLs, and rows for tables.

Its functions raise ValueError for samples and options that cannot work.
"""

import os
import struct
import time
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Final
from urllib.parse import parse_qsl, urlsplit

from odradek.sim.service_options import NUMBER_FORMATS, Url
from odradek.sim.testing.command.journeys.http_client import FORM
from odradek.sim.testing.command.setup.registry import registry_with
from odradek.sim.testing.command.setup.samples import PLACEHOLDER, numbered, read_text
from odradek.sim.testing.command.setup.steps import numbered_step, step_to, texts_in
from odradek.sim.testing.command.setup.system import Source, System, assignments
from odradek.sim.testing.judging.fields import Fields, flattened, parsed
from odradek.sim.testing.judging.model import Headers, Input, Schema, Step, main_step
from odradek.sim.testing.observing.observed import is_table
from odradek.sim.testing.reporting.redaction import without_secret_fields
from odradek.sim.world.host import EPOCH_WALL_MS

COUNT_MAX: Final = 100_000
SPARE_REQUESTS: Final = 40
SCHEMA_KINDS: Final = {".avsc": "AVRO", ".proto": "PROTOBUF", ".json": "JSON"}
CHARS_SHOWN: Final = 70


def inputs_of(system: System, schemas: list[Schema]) -> list[Input]:
    """Return the inputs of all sources, merged so that each source is spread over the whole run. Their event times are
    spread likewise, so the inputs that have one number in sources of equal length have one event time."""
    positioned = []
    for source in system.sources:
        count = _count(source)
        positioned += [(record.number / count, record) for record in _inputs(system, source, range(count), schemas)]
    first_ms = int(time.time() * 1000) if system.options.real else EPOCH_WALL_MS
    return [
        record._replace(timestamp_ms=first_ms + int(position * system.options.seconds * 1000))
        for position, record in sorted(positioned, key=lambda entry: entry[0])
    ]


def spare_requests_of(system: System) -> list[Input]:
    """Return further requests for each URL, whose running numbers follow those of the inputs."""
    spare: list[Input] = []
    for source in system.sources:
        if isinstance(source.destination, Url):
            count = _count(source)
            spare += _inputs(system, source, range(count, count + SPARE_REQUESTS), [])
    return spare


def before_of(system: System) -> dict[str, list[Step]]:
    """Return the value of `ServiceTest.before`."""
    lists = {"": system.before}
    lists |= {next(_inputs(system, own, range(1), [])).topic: own.before for own in system.sources if own.before}
    # The suffix keeps the events of these steps apart from those of the inputs.
    return {
        route: [numbered_step(step, 0)._replace(route=f"{step.route} (before)") for step in steps]
        for route, steps in lists.items()
        if steps
    }


def schemas_of(system: System) -> list[Schema]:
    """Read the files of `--key-schema` and `--value-schema`. A file without a topic serves each input topic."""
    schemas: dict[Schema, None] = {}
    for part in ("key", "value"):
        for source in system.sources:
            for setting in getattr(source.options, f"{part}_schema"):
                has_topic = "=" in setting and not os.path.exists(setting)
                topic, path = setting.split("=", 1) if has_topic else (source.destination, setting)
                if (kind := SCHEMA_KINDS.get(Path(path).suffix.lower())) is None:
                    endings = ", ".join(SCHEMA_KINDS)
                    raise ValueError(f"--{part}-schema takes a file that ends with {endings}, not {path!r}")
                if not (isinstance(topic, Url) or is_table(topic)):
                    schemas[Schema(f"{topic}-{part}", kind, read_text(path))] = None
    return list(schemas)


def _count(source: Source) -> int:
    """By default, samples with a placeholder are repeated, and others are used once."""
    texts = [
        *source.samples,
        os.fsencode(source.destination),
        *(text for step in source.steps for text in texts_in(step)),
    ]
    is_repeated = any(map(PLACEHOLDER.search, texts))
    count: int = source.options.count or max(1, len(source.samples), source.options.default_count * is_repeated)
    if count > COUNT_MAX:
        raise ValueError(f"a run takes at most {COUNT_MAX:,} records of a topic, not {count:,}: lower --count")
    return count


def _inputs(system: System, source: Source, numbers: range, schemas: list[Schema]) -> Iterator[Input]:
    destination = source.destination
    subjects = {schema.subject for schema in schemas}
    encoded_parts = [part for part in ("key", "value") if f"{destination}-{part}" in subjects]
    registry = registry_with(schemas) if encoded_parts else None
    partitions = system.topics[destination].partitions if destination in system.topics else system.options.partitions

    def encode(part: str, text: bytes | None) -> bytes | None:
        if registry is None or text is None or part not in encoded_parts:
            return text
        return registry.encode(f"{destination}-{part}", text)

    for number in numbers:
        if source.steps:
            yield _journey(source, number, number % partitions)
            continue
        try:
            key, value, headers = _parts(source, number, encoded_parts)
            named_headers = {os.fsdecode(name): content for name, content in headers}
            fields = flattened(value=value, key=key, headers=named_headers)
            text = _shown(value or key or b"")
            key = _serialized("--key-type", source.options.key_type, key)
            value = _serialized("--value-type", source.options.value_type, value)
            if is_table(destination) and not (isinstance(row := parsed(value), dict) and row):
                raise ValueError(f"a sample for {destination} is a JSON object with its columns, and not {text}")
        except ValueError as error:
            raise ValueError(f"{source.origin}: {error}") from None
        partition = (number if key is None else zlib.crc32(key)) % partitions
        record = Input(
            destination, partition, number, encode("key", key), encode("value", value), headers, fields, text
        )
        yield _as_request(record, source) if isinstance(destination, Url) else record


def _parts(source: Source, number: int, encoded_parts: list[str]) -> tuple[bytes | None, bytes | None, Headers]:
    """Return the key, the value and the headers of the input with this running number."""
    options = source.options
    if options.key_separator is not None and (options.key_field is not None or options.envelope):
        raise ValueError(f"give either --{'envelope' if options.envelope else 'key-field'} or --key-separator")
    sample = numbered(source.samples[number % len(source.samples)], number)
    key: bytes | None = None
    value: bytes | None = sample
    headers: Headers = ()
    if options.envelope:
        from odradek.sim.testing.command.setup.envelopes import opened  # noqa: PLC0415 - start-up time

        try:
            key, value, headers = opened(sample, encoded_parts)
        except ValueError as error:
            raise ValueError(f"the sample {sample[:80]!r} is no envelope: {error}") from None
    if options.key_field is not None:
        keys = flattened(value=value).get(f"value.{options.key_field}", ())
        if len(keys) != 1:
            raise ValueError(f"the record {sample[:80]!r} has no single value in the field {options.key_field!r}")
        key = keys[0].encode(errors="surrogateescape")
    if options.key_separator is not None:
        key, separator, value = sample.partition(os.fsencode(options.key_separator))
        if not separator:
            raise ValueError(f"the record {sample[:80]!r} has no key separator {options.key_separator!r}")
    for name, template in assignments("--header", options.header):
        headers += ((os.fsencode(name), numbered(os.fsencode(template), number)),)
    return key, value, headers


def _serialized(option: str, type_name: str, text: bytes | None) -> bytes | None:
    """Return a number as Kafka's serializer for this Java type writes it. A string stays as it is."""
    if text is None or type_name not in NUMBER_FORMATS:
        return text
    try:
        return struct.pack(NUMBER_FORMATS[type_name], float(text) if type_name in ("float", "double") else int(text))
    except ValueError, OverflowError, struct.error:
        raise ValueError(f"{option} {type_name} cannot write {text[:80]!r}: it is no such number") from None


def _as_request(record: Input, source: Source) -> Input:
    """Turn a record for the URL of `--post` into a journey of one step."""
    step = step_to(source.options.method, source.destination, record.value or b"", record.headers)
    step = step._replace(url=numbered_step(step, record.number).url)
    return record._replace(
        topic=step.route,
        fields=record.fields | _fields_of_url(step.url),
        text=_shown(without_secret_fields(step.body)) or record.text,
        url=step.url,
        steps=(step,),
        retries=source.options.retries,
    )


def _journey(source: Source, number: int, client: int) -> Input:
    """Return the journey with this running number. The fields of all steps but the main one have a prefix."""
    steps = tuple(numbered_step(step, number) for step in source.steps)
    main = main_step(steps)
    fields: Fields = {}
    for position, step in reversed(list(enumerate(steps, 1))):
        headers = {os.fsdecode(name): value for name, value in step.headers}
        body = dict(parse_qsl(step.body.decode(errors="replace"))) if FORM in headers.values() else step.body
        own = flattened(value=body or None, headers=headers) | _fields_of_url(step.url)
        fields |= {f"step {position}." * (step is not main) + path: values for path, values in own.items()}
    # Reports show the last body by which this journey differs from the others.
    bodies = [step.body for step, template in zip(steps, source.steps, strict=True) if step.body != template.body]
    text = _shown(without_secret_fields(bodies[-1] if bodies else main.body or main.url.encode()))
    journey = Input(main.route, client, number, None, main.body, main.headers, fields, text, main.url)
    return journey._replace(steps=steps, retries=source.options.retries)


def _fields_of_url(url: str) -> Fields:
    parts = urlsplit(url)
    return flattened(path=parts.path, query=dict(parse_qsl(parts.query)))


def _shown(content: bytes) -> str:
    text = content[:CHARS_SHOWN].decode(errors="backslashreplace") + "…" * (len(content) > CHARS_SHOWN)
    return text if text.isprintable() else repr(text)
