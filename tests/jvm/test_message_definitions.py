"""Every declared request and response against the definition in Apache Kafka's jar, version by version."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from zipfile import ZipFile

import pytest

from odradek.core.wire.registry import APIS, OWN_KEYS, OWN_TAGS
from odradek.core.wire.schema import shape
from tests.support.jvm import jars

STREAMS = (93,)
"""The API that stores the description of a topology (KIP-1331), which is not served."""

KINDS = {"bool": "boolean", "bytes": "bytes_"}


@pytest.fixture(scope="module")
def definitions() -> dict[str, Any]:
    (jar,) = Path(jars()).parent.glob("kafka-clients-*[0-9].jar")
    with ZipFile(jar) as archive:
        texts = [archive.read(name).decode() for name in archive.namelist() if re.match(r"common/message/.*json", name)]
    return {
        definition["name"]: definition
        for definition in (json.loads(re.sub(r"(?m)^\s*//.*$", "", text)) for text in texts)
    }


def has(versions: str, version: int) -> bool:
    if versions == "none":
        return False
    low, _, high = versions.replace("+", "-32767").partition("-")
    return int(low) <= version <= int(high or low)


def theirs(fields: list[Any], version: int, shared: dict[str, Any]) -> Iterator[Any]:
    """Type, tag and nullability of each field on the wire."""
    for field in fields:
        if has(field["versions"], version):
            name = field["type"].removeprefix("[]")
            inner = field.get("fields") or shared.get(name)
            kind = KINDS.get(name, name) if inner is None else list(theirs(inner, version, shared))
            tag = int(field["tag"]) if has(field.get("taggedVersions", "none"), version) else None
            yield field["type"] != name, kind, tag, has(field.get("nullableVersions", "none"), version)


def ours(cls: type, version: int) -> Iterator[Any]:
    for field in shape(cls).fields:
        if field.carried(version) and (field.tag or 0) < OWN_TAGS:
            if isinstance(field.of, type):
                kind: Any = list(ours(field.of, version))
            else:
                kind = field.kind if field.of is None else field.of().kind
            tag = field.tag if field.is_tagged(version) else None
            yield field.kind == "array", kind, tag, field.is_nullable(version)


def test_every_api_is_declared_up_to_its_newest_version(definitions: dict[str, Any]) -> None:
    requests = [
        definition
        for definition in definitions.values()
        if definition["type"] == "request" and definition["validVersions"] != "none"
    ]
    newest = {definition["apiKey"]: int(definition["validVersions"].rpartition("-")[2]) for definition in requests}
    assert {key: api.highest for key, api in APIS.items() if key not in STREAMS and key < OWN_KEYS} == {
        key: version for key, version in newest.items() if key not in STREAMS
    }


@pytest.mark.parametrize("key", [key for key in APIS if key < OWN_KEYS])
def test_each_version_has_the_fields_of_its_definition(key: int, definitions: dict[str, Any]) -> None:
    api = APIS[key]
    for cls in (api.request, api.response):
        defined = definitions[cls.__name__]
        shared = {struct["name"]: struct["fields"] for struct in defined.get("commonStructs", ())}
        for version in range(max(api.lowest, int(defined["validVersions"].partition("-")[0])), api.highest + 1):
            assert list(ours(cls, version)) == list(theirs(defined["fields"], version, shared)), (cls.__name__, version)
            assert api.is_flexible(version) == has(defined["flexibleVersions"], version)
