"""This module lets a promotion end the mode IMPORT of the target's registry without knowing that registry's address.

When the mirror has put a context into the mode IMPORT, it appends a *mark* for that context to the registry's topic. A
mark is a record of the type NOOP, which registries ignore. The promotion reads the topic, and appends the mode
READWRITE for each marked context. Every instance of the registry follows the topic, also one that starts later.

Invariant: a mode is changed only if the mirror's mark is newer than the last record that has set this mode.
"""

import json
from collections.abc import Iterable, Iterator
from contextlib import suppress
from time import time

from odradek.core.config.schemas import REGISTRY_TOPIC
from odradek.core.records.read import Record
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import EARLIEST, offsets_at
from odradek.io.client.errors import ClientError
from odradek.io.client.fetcher import Fetcher
from odradek.io.client.producer import Producer
from odradek.io.web.registry.rules.records import Entry, encoded, key_of, subject_entry

PARTITION = TopicPartition(REGISTRY_TOPIC, 0)
MARK = "odradekMirrorImport"
"""The field in the key of a mark."""
READ_S_MAX = 60.0


def mark_import(target: Client, context: str) -> None:
    """Append the mark for a context, which is empty for the default one. There is no mark if the registry uses another
    topic, or if the mirror may not write to it. The promotion then needs the registry's address."""
    with suppress(ClientError):
        if target.find_topic(REGISTRY_TOPIC):
            append_entries(target, [Entry(_mark_key(context), encoded({}))])


def end_marked_imports(target: Client) -> bool:
    """End the mode IMPORT wherever the mirror has set it. Returns whether another context or subject still has that
    mode. Raises `ClientError`."""
    if not target.find_topic(REGISTRY_TOPIC):
        return False
    is_marked: dict[str, bool] = {}  # For each context or subject in the mode IMPORT.
    for record in read_entries(target):
        key = _document(record.key)
        scope = str(key.get("subject") or "")
        if key.get("keytype") == "MODE":
            is_marked.pop(scope, None)
            if _document(record.value).get("mode") == "IMPORT":
                is_marked[scope] = False
        elif MARK in key and scope in is_marked:
            is_marked[scope] = True
    if marked := [scope for scope in is_marked if is_marked[scope]]:
        append_entries(target, [subject_entry("MODE", scope, {"mode": "READWRITE"}) for scope in marked])
    return len(marked) < len(is_marked)


def _mark_key(context: str) -> bytes:
    return key_of("NOOP", subject=context, **{MARK: True})


def read_entries(client: Client) -> Iterator[Entry]:
    """Yield all records of the registry's topic. Raises `ClientError`."""
    fetcher = Fetcher(client, offsets_at(client, {PARTITION: EARLIEST}), wait_ms=0)
    with client.deadline.within(READ_S_MAX):
        while not fetcher.at_end():
            for chunk in fetcher.poll():
                yield from (Entry(record.key or b"", record.value) for record in chunk.records)


def _document(data: bytes | None) -> dict[str, object]:
    with suppress(ValueError, RecursionError):
        if isinstance(document := json.loads(data or b""), dict):
            return document
    return {}


def append_entries(client: Client, entries: Iterable[Entry]) -> None:
    producer = Producer(client, told=lambda delivery: None)
    for entry in entries:
        producer.put(*PARTITION, Record(0, int(time() * 1000), entry.key, entry.value, ()))
    producer.flush()
