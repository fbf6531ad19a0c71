"""Schemas are copied from one registry's rules to another's, with their ids."""

import json

import pytest

from odradek.io.base.errors import Failed
from odradek.io.web.registry.client import NoAnswer, RegistryClient
from odradek.io.web.registry.errors import Code
from odradek.io.web.registry.importing import CONFIGS_EVERY, SchemaCopier, open_registry
from tests.io.web.registry.schema_kit import Machine

PART = {"type": "record", "name": "Part", "fields": []}
WHOLE = {"type": "record", "name": "Whole", "fields": [{"name": "part", "type": "Part"}]}
EVERYTHING = "GET /schemas?subjectPrefix=:*:&deleted="


def asking(machine):
    client = RegistryClient("http://127.0.0.1:1")
    client.ask = lambda kind, method, path, body=None: machine(f"{method} {path}", raw=json.dumps(body or {}).encode())
    return client


@pytest.fixture
def pair():
    source, target = Machine(), Machine()
    return source, target, SchemaCopier(asking(source), asking(target))


def test_ids_references_contexts_deletions_and_levels_are_copied_once(pair):
    source, target, copier = pair
    source.add("gone", '"int"')
    source.add("z-part", PART)
    source.add("a-whole", WHOLE, references=[{"name": "Part", "subject": "z-part", "version": 1}])
    source.add(":.other:thing", '"long"')
    source("DELETE /subjects/gone")
    source("PUT /config/z-part", compatibility="NONE")
    source("PUT /config", compatibility="FULL")

    assert copier.schemas() == []
    written = len(target.log)
    assert copier.schemas() == []

    for request in (f"{EVERYTHING}true", f"{EVERYTHING}false", "GET /config", "GET /config/z-part"):
        assert target(request) == source(request)
    assert len(target.log) == written


def test_the_target_gives_out_no_id_until_it_is_opened(pair):
    source, target, copier = pair
    for subject in ("a", ":.other:a"):
        source.add(subject, '"int"')
    copier.schemas()
    assert target.error("POST /subjects/b/versions", '"long"') == Code.NOT_PERMITTED

    open_registry(asking(target))

    assert [target.add(subject, '"long"') for subject in ("b", ":.other:b")] == [2, 2]


def test_an_id_that_the_target_uses_for_another_schema_is_named(pair):
    source, target, copier = pair
    source.add("a", '"int"')
    target.add("own", '"long"')

    (warning,) = copier.schemas()

    assert warning.startswith("version 1 of subject a is not copied: Overwrite new schema with id 1")
    assert target("GET /schemas/ids/1")["schema"] == '"long"'


@pytest.mark.parametrize("count", [4, 5])
def test_the_schemas_of_all_pages_are_copied(pair, monkeypatch, count):
    source, target, copier = pair
    monkeypatch.setattr("odradek.io.web.registry.importing.PAGE", 2)
    for number in range(count):
        source.add(f"s{number}", PART | {"name": f"Part{number}"})

    assert copier.schemas() == []
    assert target(f"{EVERYTHING}true") == source(f"{EVERYTHING}true")


def test_a_level_that_is_removed_at_the_source_is_removed_at_the_target(pair):
    source, target, copier = pair
    source.add("a", '"int"')
    source("PUT /config/a", compatibility="NONE")
    copier.schemas()
    source("DELETE /config/a")

    for _ in range(CONFIGS_EVERY):
        assert copier.schemas() == []

    assert target.error("GET /config/a") == Code.NO_CONFIG


def test_a_version_that_is_deleted_at_the_source_stays_while_the_target_refers_to_it(pair):
    source, target, copier = pair
    for registry in (source, target):
        registry.add("part", PART)
    target.add("whole", WHOLE, references=[{"name": "Part", "subject": "part", "version": 1}])
    source("DELETE /subjects/part")

    (warning,) = copier.schemas()

    assert "it is deleted at the source" in warning
    assert target("GET /subjects") == ["part", "whole"]


@pytest.mark.parametrize("unanswered", ["POST /subjects", "DELETE /subjects", "PUT /config"])
def test_the_next_round_completes_one_that_an_outage_has_ended(pair, unanswered):
    source, target, _ = pair
    source.add("gone", '"int"')
    source.add("kept", '"long"')
    source("DELETE /subjects/gone")
    source("PUT /config/kept", compatibility="NONE")
    outages = [NoAnswer("the target is down", sent=False, passing=True)]

    def unreliable(request, raw):
        if outages and request.startswith(unanswered):
            raise outages.pop()
        return target(request, raw=raw)

    copier = SchemaCopier(asking(source), asking(unreliable))
    with pytest.raises(Failed, match="the target is down"):
        copier.schemas()

    assert copier.schemas() == []
    for request in (f"{EVERYTHING}true", f"{EVERYTHING}false", "GET /config/kept"):
        assert target(request) == source(request)
