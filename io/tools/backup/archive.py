"""This module defines the files of a backup: a manifest, and the batches of each partition as the broker stored them.

Invariant: the manifest is written last, and has the checksum of every file: a backup with a manifest is complete.
"""

import hashlib
import json
import re
from collections.abc import Mapping
from pathlib import Path
from types import MappingProxyType
from typing import Any, NamedTuple

from odradek.core.records.batch import CODEC_NAMES
from odradek.io.base.errors import Failed
from odradek.io.base.paths import exists, is_file
from odradek.io.base.syncing import publish, sync_folders
from odradek.io.client import TopicPartition
from odradek.io.client.admin.groups import Committed
from odradek.io.tools.backup.rules import SavedRules, as_rows, of_rows
from odradek.io.tools.formats.json_files import json_file

MANIFEST = "manifest.json"
DRAFT = f"{MANIFEST}.part"
"""The first file of a backup, which becomes its manifest at the end."""
FORMAT, WITH_PARTS = 1, 2
"""The second is written only where it is needed: earlier releases read the first."""

RECORD_BYTES_MAX = 1 << 31
"""The maximum size of a record that is read from a backup. It is above the limit of other readers, so that no record
that Kafka can store makes a backup unusable."""


class SavedPart(NamedTuple):
    """A `SavedPart` describes one file of a partition in a backup. The file holds the record batches from offset
    `start` up to, but not including, `end`."""

    start: int
    end: int
    bytes: int
    sha256: str


class SavedLog(NamedTuple):
    """The saved records of one partition, from offset `start` up to `end`."""

    start: int
    end: int
    bytes: int = 0
    """The size of the file that this backup itself wrote for the partition, without the files reused from earlier
    backups (`parts`). If it is 0, there is no such file."""
    largest: int = 0
    """No batch is larger than this, in the files or as the broker stored it."""
    codec: int = 0
    """The compression codec of the largest batch."""
    sha256: str = ""
    last_offset: int = -1
    """The last offset of the last batch."""
    last_crc: int = 0
    """The checksum of the last batch."""
    parts: tuple[SavedPart, ...] = ()
    """The files that an incremental backup has reused, or that end at an open transaction. The file that this
    backup itself wrote holds the offsets after them."""
    stable_last_batch: tuple[int, int] | None = None
    """None unless a transaction was open in the offsets of the file that this backup itself wrote. That file is then
    provisional, and this is the last offset and the checksum of the last batch in `parts`."""
    erasures: str = ""
    """The partition's `erasure_marks` from before its records were read; empty if it never had an erasure."""

    @property
    def stable(self) -> SavedLog:
        """The log without its provisional file: what an incremental backup may take over."""
        if self.stable_last_batch is None:
            return self
        last_offset, last_crc = self.stable_last_batch
        return self._replace(
            end=self.own_start, bytes=0, sha256="", last_offset=last_offset, last_crc=last_crc, stable_last_batch=None
        )

    @property
    def own_start(self) -> int:
        """The first offset of the file that this backup itself wrote, which follows the files reused from earlier
        backups (`parts`)."""
        return self.parts[-1].end if self.parts else self.start


class SavedTopic(NamedTuple):
    """A topic in a backup, with one log for each partition."""

    folder: str
    """The directory of its files. The name is unique even on a file system that ignores case."""
    replicas: int
    configs: dict[str, str]
    logs: list[SavedLog]
    id: str = ""
    """The topic id in hex; empty if it is unknown."""

    @property
    def is_compacted(self) -> bool:
        return "compact" in self.configs.get("cleanup.policy", "")


class Manifest(NamedTuple):
    """The table of contents of a backup."""

    cluster_id: str
    at_ms: int
    topics: dict[str, SavedTopic]
    groups: dict[str, dict[TopicPartition, Committed]]
    omitted: tuple[str, ...] = ()
    """A sentence for each topic, setting or group that could not be saved."""
    shares: Mapping[str, dict[str, str]] = MappingProxyType({})
    """The names of the share groups among `groups`, each with its settings. The manifest file stores share groups under
    a separate key, so that earlier releases do not mistake them for consumer groups."""
    rules: SavedRules = SavedRules()
    group_configs: Mapping[str, dict[str, str]] = MappingProxyType({})
    """The settings of each group that has any, and is no share group."""
    inconsistent: Mapping[str, str] = MappingProxyType({})
    """The groups of the Kafka Streams applications whose state may not match their offsets, each with the reason."""
    why_no_cut: str = ""
    """Why the backup may have only a part of some transactions; "" if it ends at a consistent cut."""
    schemas: tuple[dict[str, Any], ...] = ()
    """The versions of schemas that the records use, as a registry's API shows them."""
    gaps: Mapping[str, str] = MappingProxyType({})
    """The sentences of `omitted` that make a restore incomplete, each with its topic, or with "" if it is about groups.
    Releases before 0.12 did not record this."""


def folder_for(number: int, topic: str) -> str:
    return f"{re.sub(r'[^A-Za-z0-9_-]', '_', topic)[:100]}-{number}"


def log_path(home: Path, folder: str, partition: int) -> Path:
    return home / folder / f"{partition}.log"


def part_path(path: Path, part: SavedPart) -> Path:
    """Return the path of a part's file, which is in the same directory as the log's main file `path`."""
    return path.with_name(f"{path.stem}.{part.start}.log")


def files_of(path: Path, log: SavedLog) -> list[tuple[Path, SavedPart]]:
    """Return all files of a saved log in offset order, each with its description: the parts, followed by the log's main
    file `path`."""
    own = [(path, SavedPart(log.own_start, log.end, log.bytes, log.sha256))] if log.bytes else []
    return [*((part_path(path, part), part) for part in log.parts), *own]


def require_unused(home: Path, own_file: str = "") -> None:
    """Raise `Failed` unless a new backup may be written into `home`."""
    names = {entry.name for entry in home.iterdir()} - {"lost+found", own_file} if exists(home) else set()
    if DRAFT in names:
        raise Failed(f"{home} is not empty, because another backup runs there or was interrupted: name a new directory")
    if names:
        raise Failed(f"{home} is not empty: name a new directory")


def claim(home: Path) -> None:
    """Reserve an empty directory for one backup. Of two backups that begin at once, one gets `Failed`."""
    try:
        (home / DRAFT).touch(exist_ok=False)
    except FileExistsError:
        raise Failed(f"another backup is writing into {home}: name a new directory") from None
    try:
        require_unused(home, DRAFT)
    except Failed:
        (home / DRAFT).unlink()
        raise


def write_manifest(home: Path, manifest: Manifest) -> None:
    """Write the manifest, which completes a backup. All other files of the backup must already be synced."""
    groups = {
        name: [{**partition._asdict(), **committed._asdict()} for partition, committed in sorted(offsets.items())]
        for name, offsets in manifest.groups.items()
    }
    shares = {name: {"configs": configs, "offsets": groups.pop(name)} for name, configs in manifest.shares.items()}
    content = {
        "format": WITH_PARTS
        if any(log.parts for saved_topic in manifest.topics.values() for log in saved_topic.logs)
        else FORMAT,
        **manifest._asdict(),
        "topics": {
            name: {**topic._asdict(), "logs": [_log_row(log) for log in topic.logs]}
            for name, topic in manifest.topics.items()
        },
        "groups": groups,
        "shares": shares,
        "group_configs": dict(manifest.group_configs),
        "inconsistent": dict(manifest.inconsistent),
        "gaps": dict(manifest.gaps),
        **as_rows(manifest.rules),
    }
    del content["rules"]
    for optional in ("omitted", "shares", "group_configs", "inconsistent", "why_no_cut", "schemas", "gaps"):
        if not content[optional]:
            del content[optional]
    draft = home / DRAFT
    draft.write_text(json.dumps(content, indent=1), "ascii")
    sync_folders(*(home / topic.folder for topic in manifest.topics.values()), home, home.resolve().parent)
    publish(draft, home / MANIFEST)


def _log_row(log: SavedLog) -> dict[str, Any]:
    entry = log._asdict() | {"parts": [part._asdict() for part in log.parts]}
    optional = ("parts", "stable_last_batch", "erasures")
    return {name: value for name, value in entry.items() if name not in optional or value}


def read_manifest(home: Path) -> Manifest:
    """Read the manifest of the backup in the directory `home`. Raises `Failed` if it is missing or invalid."""
    path = home / MANIFEST
    if not is_file(path):
        raise Failed(f"{home} has no {MANIFEST}: it is not a backup, or the backup did not finish")
    content = json_file(str(path))
    try:
        if content["format"] not in (FORMAT, WITH_PARTS):
            raise Failed(f"{home} is a backup of an unknown format: restore it with the release that made it")
        topics = {name: _topic(topic_entry) for name, topic_entry in content["topics"].items()}
        groups = {name: dict(map(_offset, rows)) for name, rows in content["groups"].items()}
        shares = {}
        for name, entry in content.get("shares", {}).items():
            groups[name] = dict(map(_offset, entry["offsets"]))
            shares[name] = _texts(entry["configs"])
        omitted = tuple(map(_text, content.get("omitted", ())))
        identity = (_text(content["cluster_id"]), _number(content["at_ms"]))
        group_configs = {name: _texts(configs) for name, configs in content.get("group_configs", {}).items()}
        inconsistent = _texts(content.get("inconsistent", {}))
        marks = (inconsistent, _text(content.get("why_no_cut", "")))
        schemas = tuple(map(dict, content.get("schemas", ())))
        manifest = Manifest(*identity, topics, groups, omitted, shares, of_rows(content), group_configs, *marks)
        return manifest._replace(schemas=schemas, gaps=_texts(content.get("gaps", {})))
    except (ArithmeticError, AttributeError, LookupError, TypeError, ValueError) as error:
        why = f"{error} is missing" if isinstance(error, KeyError) else str(error)
        raise Failed(f"{path} is damaged: {why[:100]}") from None


def _topic(entry: Any) -> SavedTopic:
    logs = []
    for log in entry["logs"]:
        start, end, size, largest, codec = (_number(log[name]) for name in SavedLog._fields[:5])
        last = _last_batch(log.get("last_offset", -1), log.get("last_crc", 0))
        stable_last = _last_batch(*log["stable_last_batch"]) if "stable_last_batch" in log else None
        parts = tuple(map(_part, log.get("parts", ())))
        saved = SavedLog(start, end, size, largest, codec, _text(log["sha256"]), *last, parts, stable_last)
        logs.append(saved._replace(erasures=_text(log.get("erasures", ""))))
    if not re.fullmatch(r"[A-Za-z0-9_-]+", entry["folder"]) or any(log.codec >= len(CODEC_NAMES) for log in logs):
        raise ValueError(f"the entry with the folder {entry['folder']!r} is invalid")
    configs = _texts(entry["configs"])
    return SavedTopic(entry["folder"], _number(entry["replicas"]), configs, logs, _text(entry.get("id", "")))


def _last_batch(last_offset: Any, crc: Any) -> tuple[int, int]:
    """The offset is -1 if there is no batch."""
    return _number(last_offset + 1) - 1, _number(crc)


def _part(entry: Any) -> SavedPart:
    return SavedPart(_number(entry["start"]), _number(entry["end"]), _number(entry["bytes"]), _text(entry["sha256"]))


def _offset(entry: Any) -> tuple[TopicPartition, Committed]:
    partition = TopicPartition(_text(entry["topic"]), _number(entry["partition"]))
    return partition, Committed(_number(entry["offset"]), _text(entry["metadata"]))


def _number(value: object) -> int:
    if not isinstance(value, int) or value < 0:
        raise ValueError(f"{value!r} is not a number from 0 on")
    return value


def _text(value: object) -> str:
    if not isinstance(value, str):
        raise ValueError(f"{value!r} is not a string")
    return value


def _texts(entry: Any) -> dict[str, str]:
    return {name: _text(value) for name, value in entry.items()}


def has_checksum(file: Path, part: SavedPart) -> bool:
    """Whether the file has the SHA-256 that the manifest names.  Raises OSError."""
    with file.open("rb") as opened:
        return hashlib.file_digest(opened, "sha256").hexdigest() == part.sha256
