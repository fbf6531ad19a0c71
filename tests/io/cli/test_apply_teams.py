"""The section `teams` of `odradek apply`. The scenario of the page `secure-cluster.md` tries what a team can reach."""

import pytest
import yaml

from odradek.core.security.acl import Operation, ResourceType
from odradek.io.base.errors import Failed
from odradek.io.testing import Broker
from odradek.io.tools.apply.declarations import Declared
from odradek.io.tools.apply.declared import read_declared
from odradek.io.tools.apply.export import document_of
from odradek.io.tools.apply.teams import PERMISSIONS
from tests.support.applying import AUTHORIZER, Operator

SHOP = "teams: [{name: shop, members: [alice], quota: {producer_byte_rate: 1MiB}, consume: [prices]}]\n"
SCOPE = "scope: {topics: [shop.], groups: [shop.], transactional_ids: [shop.]}\n"


@pytest.fixture
def read(tmp_path):
    def declared_by(text):
        (tmp_path / "teams.yaml").write_text(text)
        return read_declared([str(tmp_path / "teams.yaml")], {})

    return declared_by


@pytest.fixture
def operator(tmp_path, capfd):
    with Broker(config=AUTHORIZER) as broker:
        yield Operator(broker.bootstrap_servers, tmp_path, capfd)


def test_a_team_and_its_members_get_only_the_prefix_and_what_the_entry_lists(read):
    declared = read(SHOP)

    assert {(acl.principal, acl.name) for acl in declared.acls} == {
        (f"User:{user}", name) for user in ("shop", "alice") for name in ("shop.", "prices")
    }
    assert declared.quotas[("user", "shop"),].values == {"producer_byte_rate": 2**20}


def test_a_team_cannot_choose_the_dead_letter_topic_of_a_group(read):
    on_groups = [acl for acl in read(SHOP).acls if acl.resource_type == ResourceType.GROUP]

    assert on_groups
    assert not any(acl.operations >> Operation.ALTER_CONFIGS & 1 for acl in on_groups)


def test_a_json_line_declares_the_same(read):
    line = '{"quota": {"producer_byte_rate": "1MiB"}, "team": "shop", "members": ["alice"], "consume": ["prices"]}'
    from_line, from_yaml = read(line), read(SHOP)

    assert (from_line.acls, from_line.quotas) == (from_yaml.acls, from_yaml.quotas)


@pytest.mark.parametrize(
    ("teams", "message"),
    [
        ("{name: shop, prefix: shop}", "ends with"),
        ("{name: shop, prefix: 'shop.*'}", "ends with"),
        ("{name: shop, prefix: _}", 'not with "_"'),
        ("{name: _confluent}", 'not with "_"'),
        ("{name: dlq}", "dead letters"),
        ("{name: shop, members: ['*']}", 'without "\\*"'),
        ("{name: 'User:shop', prefix: shop.}", 'without "User:"'),
        ("{name: shop}, {name: shop.eu}", 'overlaps "shop." of team shop'),
        ("{name: shop.eu}, {name: shop}", 'overlaps "shop.eu."'),
        ("{name: shop}, {name: pay, prefix: shop.}", "overlaps"),
        ("{name: shop}, {name: pay, prefix: shop_}", "overlaps"),
    ],
)
def test_a_prefix_that_reaches_further_than_its_team_is_refused(read, teams, message):
    with pytest.raises(Failed, match=message):
        read(f"teams: [{teams}]")


def test_names_that_only_begin_alike_do_not_overlap(read):
    assert list(read("teams: [{name: shop}, {name: shopping}, {name: eu, prefix: shop-}]").teams) == [
        "shop.",
        "shopping.",
        "shop-",
    ]


def test_a_team_is_planned_exported_and_pruned(operator):
    operator.execute(SCOPE + SHOP)
    assert operator.apply(SCOPE + SHOP, "--strict")[0] == 0

    exported = operator.run("apply", "--export")[1]
    assert yaml.safe_load(exported)["teams"] == [{"name": "shop", "prefix": "shop.", "members": ["alice"]}]
    assert {entry["topic"] for entry in yaml.safe_load(exported)["acls"]} == {"prices"}
    assert operator.apply(exported, "--strict")[0] == 0

    removed = operator.execute(SCOPE + SHOP.replace("members: [alice], ", ""), "--prune")
    assert [resource for resource, _ in removed] == ["ACL of User:alice"] * len(PERMISSIONS)


def test_a_team_outside_the_scope_of_its_file_is_refused(operator):
    assert operator.apply(SCOPE + "teams: [{name: pay}]", "--execute")[0] == 1
    assert "outside scope.topics" in operator.errors
    assert "User:pay" not in operator.run("acl", "list")[1]


@pytest.mark.parametrize("prefix", ["shop.", "shop.eu.", "shop.eu.north."])
def test_a_prefix_that_another_file_has_given_away_is_refused(operator, prefix):
    operator.execute("teams: [{name: shop.eu}]")

    assert operator.apply(f"teams: [{{name: thief, prefix: {prefix}}}, {{name: pay}}]", "--execute")[0] == 1
    listed = operator.run("acl", "list")[1]
    assert "User:pay" in listed
    assert "User:thief" not in listed


def test_a_team_can_replace_its_members(operator):
    operator.execute("teams: [{name: shop, members: [alice]}]")

    added = operator.execute("teams: [{name: shop, members: [bob]}]")

    assert {resource for resource, _ in added} == {"ACL of User:bob"}


def test_overlapping_owners_are_exported_as_plain_acls(read):
    acls = read("teams: [{name: shop}]").acls | read("teams: [{name: shop.eu}]").acls

    document, warnings = document_of(Declared(acls=acls))

    assert (list(document), warnings) == (["acls"], [])
