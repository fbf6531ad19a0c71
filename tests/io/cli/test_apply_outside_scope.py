"""`odradek apply` refuses a declaration that would change something outside the scope of its file."""

import json

import pytest

from odradek.io.tools.apply.declared import read_declared
from odradek.io.tools.apply.outside_scope import outside_scope

SCOPE = {"topics": ["shop."], "groups": ["shop-"], "users": ["shop"], "clients": ["shop"]}
ONLY_TOPICS = {"topics": ["shop."]}
RATE = {"producer_byte_rate": 1}


def written(path, **sections):
    path.write_text("".join(f"{section}: {json.dumps(content)}\n" for section, content in sections.items()))
    return str(path)


def found_in(*paths):
    return [str(outside) for outside in outside_scope(read_declared(paths, {}, registry=True))]


def acl(permission, user, operation, topic="billing.x"):
    return {permission: f"User:{user}", "operations": [operation], "topic": topic}


@pytest.mark.parametrize(
    ("section", "entry", "expected"),
    [
        ("topics", lambda team: {"name": f"{team}.x"}, "topic billing.x"),
        ("schemas", lambda team: {"subject": f"{team}.x-key", "schema": '"int"'}, "subject billing.x-key"),
        ("groups", lambda team: {"name": f"{team}-x", "config": {"share.delivery.count.limit": 3}}, "group billing-x"),
        ("users", lambda team: {"name": team, "password": {"env": "PASSWORD"}}, "user billing"),
        (
            "quotas",
            lambda team: {"user": team, "client": "any", "quota": RATE},
            "quota of user billing with client-id any",
        ),
        ("quotas", lambda team: {"client": team, "quota": RATE}, "quota of client-id billing"),
        ("acls", lambda team: acl("deny", "x", "Read", f"{team}.x"), "ACL of User:x for READ on topic billing.x"),
    ],
)
def test_each_kind_is_outside_only_if_the_scope_has_other_prefixes_for_it(tmp_path, section, entry, expected):
    path, entries = tmp_path / "shop.yaml", {section: [entry("shop"), entry("billing")]}

    assert found_in(written(path, scope=SCOPE, **entries)) == [expected]
    assert found_in(written(path, scope={"transactional_ids": ["shop"]}, **entries)) == []
    assert found_in(written(path, **entries)) == []


@pytest.mark.parametrize(
    ("scope", "entry", "is_outside"),
    [
        (SCOPE, acl("allow", "shop", "Read"), False),
        (ONLY_TOPICS, acl("allow", "shop", "Read"), False),
        (SCOPE, acl("allow", "shop", "Write"), False),
        (SCOPE, acl("deny", "shop", "Write"), False),
        (SCOPE, acl("allow", "billing", "Read", "shop.x"), False),
        (SCOPE, acl("allow", "shop", "Delete"), True),
        (SCOPE, acl("allow", "audit", "Read"), True),
        (ONLY_TOPICS, acl("allow", "*", "Read"), True),
        (ONLY_TOPICS, acl("deny", "billing", "Read"), True),
        (SCOPE, acl("deny", "billing", "Read", "*"), True),
    ],
)
def test_a_team_may_let_its_own_user_use_another_teams_topic(tmp_path, scope, entry, is_outside):
    assert bool(found_in(written(tmp_path / "shop.yaml", scope=scope, acls=[entry]))) == is_outside


def test_the_scope_of_another_file_does_not_cover_a_declaration(tmp_path):
    written(tmp_path / "billing.yaml", scope={"topics": ["billing."]}, topics=[{"name": "billing.own"}])
    written(tmp_path / "shop.yaml", scope=ONLY_TOPICS, topics=[{"name": "billing.copied"}])
    written(tmp_path / "platform.yaml", topics=[{"name": "logs"}])

    assert found_in(str(tmp_path)) == ["topic billing.copied"]


@pytest.mark.parametrize("options", [(), ("--execute",), ("--execute", "--json")])
def test_a_change_outside_the_scope_is_refused_before_any_other(odradek, client, name, tmp_path, options):
    own, foreign = f"{name}.shop.orders", f"{name}.billing"
    odradek.ok("topic", "create", foreign)
    topics = [{"name": own}, {"name": foreign, "partitions": 3}]
    path = written(tmp_path / "shop.yaml", scope={"topics": [f"{name}.shop."]}, topics=topics)

    refused = odradek("apply", path, *options)

    assert (refused.code, f"line 2: topic {foreign} is outside scope.topics" in refused.err) == (1, True)
    existing = client.metadata().topics
    assert (own in existing, len(existing[foreign].partitions)) == (False, 1)


def test_a_declaration_outside_the_scope_that_changes_nothing_passes(odradek, client, name, tmp_path):
    own, foreign = f"{name}.shop.orders", f"{name}.billing"
    odradek.ok("topic", "create", foreign)
    topics = [{"name": own}, {"name": foreign, "partitions": 1}]
    path = written(tmp_path / "shop.yaml", scope={"topics": [f"{name}.shop."]}, topics=topics)

    assert "outside" not in odradek.ok("apply", path, "--execute").err
    assert own in client.metadata().topics
