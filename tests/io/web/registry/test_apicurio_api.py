"""Apicurio's API on the subjects of the registry. `tests/jvm/apicurio` runs Apicurio's own clients."""

import hashlib
import json
from types import SimpleNamespace

import pytest
from jsonschema import Draft7Validator

from odradek.io.base.http.exchange import send_request
from odradek.io.client import Client
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import Broker
from odradek.io.web.registry.memory import InMemoryRegistry
from tests.io.web.registry.schema_kit import field, numbered, record

V3 = "/apis/registry/v3"
ARTIFACTS = f"{V3}/groups/default/artifacts"
FIND = "?ifExists=FIND_OR_CREATE_VERSION"
ONE, TWO = numbered(1).text, numbered(2).text
MONEY = json.dumps(record(field("cents"), name="Money"))
ORDER = json.dumps(record(field("total", "Money"), name="Order"))
TO_MONEY = [{"groupId": "shop", "artifactId": "money", "version": "1", "name": "Money"}]


def artifact(name, text, kind="AVRO", references=(), **version_fields):
    content = {"content": text, "contentType": "application/json", "references": references}
    return {"artifactId": name, "artifactType": kind, "firstVersion": {"content": content, **version_fields}}


class Api:
    """Sends requests to a registry in memory. A body that is not text is sent as JSON."""

    def __init__(self):
        self._registry = InMemoryRegistry()

    def send(self, method, target, body=""):
        data = (body if isinstance(body, str) else json.dumps(body)).encode()
        return self._registry(SimpleNamespace(method=method, target=target, body=data))

    def __call__(self, *request):
        status, body, _ = self.send(*request)
        assert status == 200, body
        return json.loads(body)

    def problem(self, *request):
        status, body, _ = self.send(*request)
        assert json.loads(body)["status"] == status
        return status, json.loads(body)["name"]


@pytest.fixture
def api():
    """The artifacts `s` (id 1), `money` in the group `shop` (id 2), and `order`, which refers to `money` (id 3)."""
    api = Api()
    api("POST", ARTIFACTS, artifact("s", ONE))
    api("POST", f"{V3}/groups/shop/artifacts", artifact("money", MONEY))
    api("POST", ARTIFACTS, artifact("order", ORDER, references=TO_MONEY))
    return api


def test_artifacts_are_subjects_with_the_same_ids(api):
    assert api("GET", "/subjects") == ["order", "s", "shop:money"]
    assert api("GET", "/schemas/ids/3")["references"] == [{"name": "Money", "subject": "shop:money", "version": 1}]
    assert api("POST", "/subjects/s/versions", {"schema": TWO})["id"] == 4

    latest = api("GET", f"{ARTIFACTS}/s/versions/branch%3Dlatest")
    assert latest.items() >= {"artifactId": "s", "version": "2", "globalId": 4, "contentId": 4}.items()
    assert api("GET", f"{ARTIFACTS}/s/versions?order=desc&limit=1") == {"count": 2, "versions": [latest]}
    assert [found["artifactId"] for found in api("GET", ARTIFACTS)["artifacts"]] == ["order", "s"]
    assert api("GET", f"{V3}/groups/shop/artifacts/money")["groupId"] == "shop"


def test_each_way_to_name_a_schema_gives_its_text_and_references(api):
    text = api.send("GET", f"{ARTIFACTS}/order/versions/1/content")[1]
    sha256 = hashlib.sha256(text + json.dumps(TO_MONEY, separators=(",", ":")).encode()).hexdigest()

    for path in ("contentIds/3", "globalIds/3", f"contentHashes/{sha256}"):
        assert api("GET", f"{V3}/ids/{path}/") == json.loads(ORDER)
        assert api("GET", f"{V3}/ids/{path}/references") == TO_MONEY
    inbound = api("GET", f"{V3}/ids/globalIds/2/references?refType=INBOUND")
    assert inbound == [{"artifactId": "order", "version": "1", "name": "Money"}]


def test_a_search_finds_a_text_that_needs_references(api):
    assert api("POST", f"{V3}/search/versions?artifactId=order", ORDER)["versions"][0]["contentId"] == 3
    assert api("POST", f"{V3}/search/versions?artifactId=s", ORDER) == {"count": 0, "versions": []}


def test_a_text_that_stands_for_several_schemas_is_not_found(api):
    money = json.dumps(record(field("cents"), field("tip", default=0), name="Money"))
    api("POST", f"{V3}/groups/shop/artifacts{FIND}", artifact("money", money))
    api("POST", ARTIFACTS + FIND, artifact("order", ORDER, references=[TO_MONEY[0] | {"version": "2"}]))

    assert api("POST", f"{V3}/search/versions?artifactId=order&limit=1", ORDER) == {"count": 0, "versions": []}


def test_the_other_paths_of_apicurio_lead_to_confluents_api_or_are_explained(api):
    assert api("POST", "/apis/ccompat/v7/subjects/s/versions", {"schema": ONE})["id"] == 1
    assert api("GET", "/apis/ccompat/v7/subjects") == api("GET", "/subjects")
    assert b"/apis/registry/v3" in api.send("POST", "/apis/registry/v2/groups/default/artifacts", ONE)[1]


def test_if_exists_chooses_between_an_old_version_and_a_new_one(api):
    api("POST", f"{ARTIFACTS}/s/versions", artifact("s", TWO)["firstVersion"])

    assert api("POST", ARTIFACTS + FIND, artifact("s", ONE))["version"]["version"] == "1"
    assert api("POST", f"{ARTIFACTS}?ifExists=CREATE_VERSION", artifact("s", ONE))["version"]["version"] == "3"


def test_a_dry_run_stores_nothing(api):
    assert api("POST", f"{ARTIFACTS}{FIND}&dryRun=true", artifact("s", TWO))["version"]["version"] == "2"
    assert api("GET", "/subjects/s/versions") == [1]


def test_records_of_a_deleted_subject_can_still_be_read(api):
    api("DELETE", "/subjects/order")
    api("DELETE", "/subjects/shop:money")

    assert api("GET", f"{V3}/ids/contentIds/3/references") == TO_MONEY
    assert api("GET", f"{V3}/groups/shop/artifacts/money/versions/1/content") == json.loads(MONEY)
    assert api.problem("GET", f"{ARTIFACTS}/order/versions/branch=latest") == (404, "ArtifactNotFoundException")


@pytest.mark.parametrize("mode", ["READONLY", "IMPORT"])
def test_the_mode_of_the_registry_holds(api, mode):
    api("PUT", "/mode?force=true", {"mode": mode})

    assert api("POST", ARTIFACTS + FIND, artifact("s", ONE))["version"]["contentId"] == 1
    assert api.problem("POST", ARTIFACTS + FIND, artifact("s", TWO)) == (409, "ConflictException")


BAD_REQUEST = (400, "BadRequestException")
PROBLEMS = {
    "exists": (("POST", ARTIFACTS, artifact("s", TWO)), (409, "ArtifactAlreadyExistsException")),
    "incompatible": (
        ("POST", f"{ARTIFACTS}{FIND}&force=true", artifact("s", '"int"')),
        (409, "RuleViolationException"),
    ),
    "invalid": (("POST", ARTIFACTS, artifact("t", "{")), BAD_REQUEST),
    "empty": (("POST", ARTIFACTS + FIND, artifact("s", " ")), BAD_REQUEST),
    "too large": (("POST", ARTIFACTS, artifact("t", ONE + " " * 1_000_000)), BAD_REQUEST),
    "other format": (("POST", ARTIFACTS, artifact("t", "{}", "OPENAPI")), BAD_REQUEST),
    "named version": (("POST", ARTIFACTS, artifact("t", ONE, version="1.0.0")), BAD_REQUEST),
    "labels": (("POST", ARTIFACTS, artifact("t", ONE, labels={"a": "b"})), BAD_REQUEST),
    "other context": (("POST", ARTIFACTS, artifact(":.test:t", ONE)), BAD_REQUEST),
    "ambiguous group": (("POST", f"{V3}/groups/a:b/artifacts", artifact("t", ONE)), BAD_REQUEST),
    "missing reference": (("POST", ARTIFACTS, artifact("t", ORDER)), BAD_REQUEST),
    "rewrite": (("GET", f"{V3}/ids/globalIds/3?references=REWRITE"), BAD_REQUEST),
    "no id": (("GET", f"{V3}/ids/contentIds/99999999999"), (404, "ContentNotFoundException")),
    "no hash": (("GET", f"{V3}/ids/contentHashes/xyz"), (404, "ContentNotFoundException")),
    "no version": (("GET", f"{ARTIFACTS}/s/versions/2"), (404, "VersionNotFoundException")),
    "no route": (("GET", f"{V3}/admin/rules"), (404, "NotFoundException")),
}


@pytest.mark.parametrize(("http_request", "expected"), PROBLEMS.values(), ids=PROBLEMS)
def test_a_bad_request_gets_apicurios_problem_details(api, http_request, expected):
    assert api.problem(*http_request) == expected
    assert len(api("GET", "/schemas")) == 3


def test_a_dereferenced_json_schema_accepts_the_same_values():
    api = Api()
    children = {"type": "array", "items": {"$ref": "#"}}
    node = {"$id": "https://example.test/node", "properties": {"default": children, "a/b": {"const": {"$ref": "x"}}}}
    tree = {"properties": {"root": {"$ref": "node"}, "leaf": {"$ref": "node#/properties/a~1b"}}}
    api("POST", ARTIFACTS, artifact("node", json.dumps(node), "JSON"))
    api("POST", ARTIFACTS, artifact("tree", json.dumps(tree), "JSON", [{"artifactId": "node", "name": "node"}]))

    validator = Draft7Validator(api("GET", f"{V3}/ids/globalIds/2?references=DEREFERENCE"))

    assert validator.is_valid({"root": {"default": [{"default": []}]}, "leaf": {"$ref": "x"}})
    assert not validator.is_valid({"root": {"default": [{"default": 1}]}})
    assert not validator.is_valid({"leaf": 1})


def test_a_follower_forwards_to_the_leader_and_serves_protobuf_as_text():
    text = 'syntax = "proto3";\n\nmessage M {}\n'
    with Broker() as broker:

        def connect():
            return Client(broker.bootstrap_servers)

        with SchemaRegistry(connect), SchemaRegistry(connect, follower=True) as follower:

            def send(method, target, body, media_type):
                return send_request(
                    method, follower.url + target, body.encode(), {"Content-Type": media_type}, None, 60
                )

            created = send("POST", ARTIFACTS, json.dumps(artifact("m", text, "PROTOBUF")), "application/json")
            found = send("POST", f"{V3}/search/versions?artifactId=m", text, "application/x-protobuf")

            assert json.loads(created.body)["version"]["contentId"] == json.loads(found.body)["count"] == 1
            assert send("GET", f"{V3}/ids/contentIds/1", "", "")[:2] == (200, text.encode())
