"""No part of a scope in `odradek apply` is silently without effect."""

import json

import pytest

from odradek.io.testing import Broker
from odradek.io.tools.apply.exclusions import Exclusion, Reading
from tests.support.applying import AUTHORIZER

PRUNE = ("--prune", "--allow-topic-deletion")


@pytest.fixture(scope="module")
def broker():
    with Broker(config=AUTHORIZER) as running:
        yield running


@pytest.fixture
def apply(odradek, broker, monkeypatch):
    monkeypatch.setenv("ODRADEK_BROKERS", broker.bootstrap_servers)

    def execute(*options, **sections):
        text = "".join(f"{section}: {json.dumps(content)}\n" for section, content in sections.items())
        return odradek.ok("apply", "-", "--execute", *options, stdin=text.encode())

    return execute


@pytest.mark.parametrize(
    ("pattern", "matching", "reading", "other"),
    [
        ("*-log", "a-log", Reading.WHOLE_NAME, "a-login"),
        ("a(", "a(", Reading.WHOLE_NAME, "a"),
        ("a.b", "a.b.c", Reading.PREFIX, "a-b"),
        ("*.b.", "a.b.c", Reading.PREFIX, "a.bc"),
        ("a.v?", "a.v1", Reading.SHELL_PATTERN, "a.v12"),
        (".*-log", "a-log", Reading.REGEX, "a-login"),
        ("-(log|tmp)$", "a-tmp", Reading.REGEX, "a-login"),
        ("User:audit", "audit", Reading.PRINCIPAL, "shop"),
    ],
)
def test_the_readings_of_an_exclusion(pattern, matching, reading, other):
    assert Exclusion("users", pattern).reading_for(matching) is reading
    assert Exclusion("users", pattern).reading_for(other) is None


@pytest.mark.parametrize(("pattern", "warns"), [("{}.ledger.", True), (".*entries", True), ("{}.ledger.*", False)])
def test_a_prune_keeps_what_any_reading_protects_and_says_so(apply, odradek, name, pattern, warns):
    kept = f"{name}.ledger.entries"
    odradek.ok("topic", "create", kept, f"{name}.old")

    outcome = apply(*PRUNE, scope={"topics": [f"{name}."], "exclude": {"topics": [pattern.format(name)]}})

    assert [topic for topic in odradek.ok("topic", "list").lines if topic.startswith(f"{name}.")] == [kept]
    assert (f"protects {kept}" in outcome.err) == (" in scope." in outcome.err) == warns


@pytest.mark.parametrize(
    ("scope", "warning"),
    [
        ({"topics": ["shop", "^shop"]}, '"^shop" in scope.topics matches nothing'),
        ({"topics": ["shop"], "exclude": {"topics": ["ledger"]}}, "scope.exclude.topics matches nothing"),
        ({"topics": ["shop"], "exclude": {"groups": ["shop"]}}, "scope.exclude.groups matches nothing"),
        ({"topics": ["shop"], "exclude": {"topics": ["*"]}}, "matches only names that are excluded"),
        ({"topics": ["shop"], "exclude": {"topics": ["shop"]}}, "does not apply to what the files declare: shop"),
        ({"exclude": {"topics": ["ledger"]}}, "The scope has no prefixes"),
    ],
)
def test_a_part_of_a_scope_without_effect_is_reported(apply, scope, warning):
    assert warning in apply(scope=scope, topics=[{"name": "shop"}]).err


@pytest.mark.parametrize(("within", "excluded"), [("topics", "users"), ("users", "topics")])
def test_an_acl_stays_if_its_user_or_its_resource_is_excluded(apply, odradek, name, within, excluded):
    kept, old = f"{name}.kept", f"{name}.old"
    apply(acls=[{"allow": f"User:{owner}", "operations": ["Read"], "topic": owner} for owner in (kept, old)])

    outcome = apply(*PRUNE, scope={within: [f"{name}."], "exclude": {excluded: [kept]}})

    remaining = odradek.ok("acl", "list").out
    assert kept in remaining
    assert old not in remaining
    assert "the scope excludes" in outcome.out
    assert "matches nothing" not in outcome.err


def test_the_quota_of_a_user_stays_if_its_client_id_is_excluded(apply, odradek):
    apply(
        quotas=[
            {"user": "team", "client": client, "quota": {"producer_byte_rate": 1000}} for client in ("kept", "retired")
        ]
    )

    apply(*PRUNE, scope={"users": ["team"], "exclude": {"clients": ["kept"]}})

    remaining = odradek.ok("quota", "list").out
    assert "kept" in remaining
    assert "retired" not in remaining
