"""What one team can learn and change of another's subjects. The registry's rules run on a list, without a cluster."""

import json
from itertools import product

import pytest

from odradek.core.security.acl import Operation
from odradek.io.web.registry.errors import RegistryError
from odradek.io.web.registry.jsontext import INT_MAX
from odradek.io.web.registry.responses import failure, success
from odradek.io.web.registry.rules import registering
from odradek.io.web.registry.rules.artifacts import API_PATH, content_hash
from odradek.io.web.registry.rules.permissions import CLUSTER, Permissions, governing_topic
from odradek.io.web.registry.rules.routes import APICURIO_ROUTES, ROUTES, route
from tests.io.web.registry.schema_kit import Machine, field, record

ALL = "DESCRIBE WRITE DELETE ALTER_CONFIGS"
GRANTS = {
    "pay": {"pay.": ALL},
    "shop": {"shop.": ALL, "com.shop.": "DESCRIBE WRITE"},
    "consumer": {"shop.orders": "DESCRIBE"},
    "producer": {"shop.orders": "DESCRIBE WRITE"},
    "operator": {CLUSTER: "DESCRIBE ALTER_CONFIGS"},
}
"""The operations of each user, by the prefix of topics."""
ORDERS, BILLS = "shop.orders-value", "pay.bills-value"
ORDER, BILL = record(field("margin"), name="Order"), record(name="Bill")
INCOMPATIBLE = record(field("margin", "string"), name="Order")


class Registry(Machine):
    def respond(self, user, request, schema=None, **fields):
        """Return the status and the text of the response, and apply the change."""

        def operations(topic):
            granted = [
                names
                for prefix, names in GRANTS[user].items()
                if topic.startswith(prefix) and (topic == CLUSTER) == (prefix == CLUSTER)
            ]
            return sum(1 << Operation[name] for name in " ".join(granted).split())

        self.library.about = {"id": {}, "version": {"version": "0"}}
        method, target = request.split()
        body = json.dumps(fields | ({"schema": json.dumps(schema)} if schema else {})).encode()
        try:
            routed = route(self.library, method, target, body)
            routed.call.permissions = Permissions(self.state, operations)
            change = routed.decide()
        except RegistryError as error:
            response = failure(error, target)
        else:
            assert all(self.state.apply(*entry, 7) is None for entry in change.entries)
            self.log += change.entries
            response = success(change.answer)
        return response.status, response.body.decode()

    def status(self, *arguments, **fields):
        return self.respond(*arguments, **fields)[0]

    def read(self, user, target):
        status, text = self.respond(user, f"GET {target}")
        assert status == 200, text
        return json.loads(text)


@pytest.fixture
def api():
    registry = Registry()
    assert [registry.add(ORDERS, ORDER), registry.add(BILLS, BILL)] == [1, 2]
    return registry


def reference(subject, name="Order", version=1):
    return {"references": [{"name": name, "subject": subject, "version": version}]}


def holder(of="Order", name="Box"):
    return record(field("inner", of), name=name)


@pytest.mark.parametrize(
    ("subject", "topic", "is_shared"),
    [
        ("web-orders-key", "web-orders", False),
        ("orders-com.shop.Order", "orders", False),
        (":.staging:orders-value", "orders", False),
        ("group:orders-value", "orders", False),
        ("com.shop.Order", "com.shop.Order", True),
        ("common/money-types.proto", "common/money-types.proto", True),
        ("\ud800" + "x" * 1000, "?" + "x" * 254, True),
        (":.staging:", CLUSTER, True),
    ],
    ids=lambda value: ascii(value)[:30],
)
def test_a_subject_follows_the_topic_before_its_last_hyphen(subject, topic, is_shared):
    assert governing_topic(subject) == (topic, is_shared)


@pytest.mark.parametrize(
    ("request_line", "body", "users"),
    [
        (f"GET /subjects/{ORDERS}/versions/1", {}, "shop consumer producer"),
        ("GET /schemas/ids/1", {}, "shop consumer producer"),
        (f"POST /subjects/{ORDERS}/versions", {"schema": ORDER}, "shop consumer producer"),
        (f"POST /subjects/{ORDERS}/versions", {"schema": record(name="Order")}, "shop producer"),
        (f"POST /subjects/{ORDERS}/versions?force=true", {"schema": INCOMPATIBLE}, "shop"),
        (f"POST /subjects/:.new:{ORDERS}/versions", {"schema": ORDER}, "shop producer"),
        (f"DELETE /subjects/{ORDERS}", {}, "shop"),
        (f"DELETE /subjects/{ORDERS}/versions/1", {}, "shop"),
        (f"PUT /config/{ORDERS}", {"compatibility": "NONE"}, "shop"),
        (f"PUT /mode/{ORDERS}", {"mode": "READONLY"}, "shop"),
        (f"PUT /mode/{ORDERS}?force=true", {"mode": "IMPORT"}, ""),
        ("POST /subjects/com.shop.Order/versions", {"schema": ORDER}, "shop"),
        ("GET /config", {}, " ".join(GRANTS)),
        *((f"PUT /config{scope}", {"compatibility": "NONE"}, "operator") for scope in ("", "/:.:", "/:.__GLOBAL:")),
        ("PUT /contexts/.new/mode", {"mode": "READONLY"}, "operator"),
    ],
)
def test_only_these_users_may_send_a_request(api, request_line, body, users):
    statuses = {user: Registry(api.log).status(user, request_line, **body) for user in GRANTS}

    assert statuses == {user: 200 if user in users.split() else 403 for user in GRANTS}


def test_no_route_tells_a_team_about_another_or_changes_anything_of_it(api):
    """Every method of every route gets every name, id and hash of `shop`, directly and through an alias."""
    api.add(f":.vault:{ORDERS}", ORDER)
    api.add("shop.boxes-value", holder("Bill", "ShopBox"), **reference(BILLS, "Bill"))
    api.add("shop.copies-value", BILL)
    api("PUT /config/shop.alias-value", alias=BILLS)
    api(f"PUT /config/{ORDERS}", defaultMetadata={"properties": {"owner": "margin"}})
    api(f"PUT /mode/{ORDERS}", mode="READWRITE")
    api("PUT /config/pay.alias-value", alias=ORDERS)
    order, bill = (api.state.subjects[subject][1] for subject in (ORDERS, BILLS))
    values = {
        ":subject": [ORDERS, BILLS, "shop.alias-value", "pay.alias-value", f":.vault:{ORDERS}", ":.vault:"],
        ":artifact": [ORDERS, BILLS, "shop.alias-value", "pay.alias-value"],
        ":id": [1, 2, 3],
        ":guid": [stored.fields()["guid"] for stored in (order, bill)],
        ":hash": [content_hash(stored).hex() for stored in (order, bill)],
        ":version": [1, "latest"],
        ":context": [".vault"],
    }
    queries = ["", "?deleted=true&aliases=true&subjectPrefix=:*:&refType=INBOUND&recursive=true&defaultToGlobal=true"]
    queries += [f"?subject={ORDERS}&artifactId={ORDERS}&permanent=true&verbose=true"]
    routes = ROUTES | {f"{API_PATH}/{path}": methods for path, methods in APICURIO_ROUTES.items()}
    requests = [
        f"{method} /{'/'.join(map(str, steps))}{query}"
        for path, methods in routes.items()
        for steps in product(*(values.get(step, ["default" if ":" in step[:1] else step]) for step in path.split("/")))
        for method, query in product(methods, queries)
    ]
    statuses = set()
    for request in requests:
        registry = Registry(api.log)
        body = {"compatibility": "NONE"} if "/config" in request else {"mode": "IMPORT"}
        status, text = registry.respond("pay", request, None if "PUT" in request else record(name="X"), **body)
        statuses.add(status)

        is_named = "shop." in request or "pay.alias" in request
        assert not {word for word in ("margin", "ShopBox", "shop.boxes", "shop.copies") if word in text}, request
        assert ("shop." not in text or is_named) and ("vault" not in text or "vault" in request), (request, text)
        assert BILLS not in text or "shop.alias" not in request, (request, text)
        assert all(b"pay." in entry.key for entry in registry.log[len(api.log) :]), request
    assert statuses >= {200, 403, 404, 422}


@pytest.mark.parametrize("path", ["versions", "versions/1", "versions/9", "versions/latest", "metadata"])
def test_a_hidden_subject_looks_like_a_missing_one(api, path):
    assert api.respond("pay", f"GET /subjects/{ORDERS}/{path}") == Registry().respond(
        "pay", f"GET /subjects/{ORDERS}/{path}"
    )


def test_the_parameter_subject_does_not_reveal_a_subject_in_another_context(api):
    api.add(":.vault:shop.other-value", BILL)
    for context, name in product(("", ":.vault:"), ("shop.other-value", "shop.none-value")):
        assert api.status("pay", f"GET /schemas/ids/1?subject={context}{name}") == 403
        assert api.status("pay", f"GET /schemas/ids/2?subject={context}{name}") == (403 if context else 200)


def test_lists_are_filtered_before_they_are_paged(api):
    api.add("shop.a-value", BILL)
    api.add("zone.Shared", ORDER)

    assert api.read("shop", "/subjects?limit=1") == ["shop.a-value"]
    assert api.read("pay", "/subjects?offset=1") == ["zone.Shared"]
    assert [entry["subject"] for entry in api.read("pay", "/schemas?offset=1&limit=1")] == ["zone.Shared"]
    assert api.read("pay", f"/{API_PATH}/groups/default/artifacts")["count"] == 2
    assert api.read("pay", "/schemas/ids/2/subjects") == [BILLS]


def test_a_version_is_readable_through_a_schema_that_imports_it_but_its_subject_is_not(api):
    api.add("shop.boxes-value", holder(), **reference(ORDERS))
    api.add("pay.crates-value", holder("Box", "Crate"), **reference("shop.boxes-value", "Box"))
    api.add(ORDERS, record(name="Order"))
    artifact = f"/{API_PATH}/groups/default/artifacts/{ORDERS}/versions"

    readable = [f"/subjects/{ORDERS}/versions/1", "/schemas/ids/1", f"{artifact}/1", f"{artifact}/1/content"]
    hidden = [f"/subjects/{ORDERS}/versions{rest}" for rest in ("", "/2", "/latest", "/1/referencedby")]
    assert [api.status("pay", f"GET {target}") for target in (*readable, *hidden)] == [200] * 4 + [403] * 4
    registrations = [holder(), reference(ORDERS, version=1)], [holder(), reference(ORDERS, version=2)]
    statuses = [api.status("pay", "POST /subjects/pay.x-value/versions", box, **uses) for box, uses in registrations]
    assert statuses == [200, 403]


@pytest.mark.parametrize("version", [1, -1, 9])
@pytest.mark.parametrize("path", ["subjects/{}/versions", "subjects/{}", "compatibility/subjects/{}/versions"])
def test_a_reference_does_not_open_a_hidden_subject(api, path, version):
    request = f"POST /{path.format(BILLS)}?format=resolved&verbose=true"

    assert api.status("pay", request, holder(), **reference(ORDERS, version=version)) == 403


def test_a_hidden_import_still_protects_a_schema_from_deletion(api):
    api.add("shop.boxes-value", holder("Bill"), **reference(BILLS, "Bill"))

    status, text = api.respond("pay", f"DELETE /subjects/{BILLS}")

    assert (status, "shop" in text) == (422, False)


def test_an_alias_gives_no_permission_on_its_target(api, monkeypatch):
    monkeypatch.setitem(GRANTS, "pay", {"pay.": ALL, "shop.": "DESCRIBE"})

    assert api.status("pay", "PUT /config/pay.x-value", alias=ORDERS) == 200
    assert api.status("pay", "GET /subjects/pay.x-value/versions") == 200
    assert api.status("pay", "DELETE /subjects/pay.x-value") == 403
    assert api.status("pay", "POST /subjects/pay.x-value/versions", record(name="Order")) == 403


def test_a_team_neither_chooses_an_id_nor_leaves_an_import(api):
    api("PUT /mode?force=true", mode="IMPORT")

    assert api.status("pay", "POST /subjects/pay.x-value/versions", record(name="X"), id=INT_MAX) == 403
    assert api.status("pay", "PUT /mode/pay.x-value", mode="READWRITE") == 403


def test_the_records_that_accompany_a_change_need_no_further_permission(api):
    """Registering a soft-deleted schema again erases its twin, and a permanent deletion erases the settings."""
    api(f"DELETE /subjects/{ORDERS}")
    assert api.status("producer", f"POST /subjects/{ORDERS}/versions", ORDER) == 200
    assert list(api.state.subjects[ORDERS]) == [2]

    api(f"PUT /config/{BILLS}", compatibility="FULL")
    assert [api.status("pay", f"DELETE /subjects/{BILLS}{query}") for query in ("", "?permanent=true")] == [200, 200]
    assert BILLS not in api.state.configs


def test_a_team_that_fills_its_share_of_the_memory_stops_only_its_own_registrations(api, monkeypatch):
    versions_max = 20
    monkeypatch.setattr(registering, "STATE_BYTES_MAX", versions_max * api.state.bytes_by_subject[BILLS])

    def register(user, topic):
        return api.respond(user, f"POST /subjects/{topic}-value/versions", BILL)

    responses = [register("pay", f"pay.{number}") for number in range(versions_max)]

    assert [status for status, _ in responses[: versions_max // 3]] == [200] * (versions_max // 3)
    assert "delete some versions permanently" in responses[-1][1]
    assert register("shop", "shop.bills")[0] == 200

    for query in ("", "?permanent=true"):
        assert api.status("pay", f"DELETE /subjects/pay.0-value{query}") == 200
        assert api.status("pay", f"DELETE /subjects/pay.1-value{query}") == 200
    assert register("pay", "pay.again")[0] == 200


@pytest.mark.parametrize(
    ("resource", "fields"),
    [("config", {"defaultMetadata": {"properties": {"note": "long " * 1000}}}), ("mode", {"mode": "READWRITE"})],
)
def test_the_settings_of_subjects_count_towards_the_share_of_a_team(api, monkeypatch, resource, fields):
    monkeypatch.setattr(registering, "STATE_BYTES_MAX", 20 * api.state.bytes_by_subject[BILLS])
    targets = [f"/{resource}/pay.{number}-value" for number in range(40)]

    statuses = [api.status("pay", f"PUT {target}", **fields) for target in targets]

    assert (statuses[0], statuses[-1]) == (200, 422)
    assert api.status("shop", "POST /subjects/shop.bills-value/versions", BILL) == 200
    for target in targets:
        api.status("pay", f"DELETE {target}")
    assert api.state.bytes_by_subject.keys() == {ORDERS, BILLS, "shop.bills-value"}
