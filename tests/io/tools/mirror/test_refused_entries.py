"""One entry that the target refuses blocks no other, and a promotion ends only the mirror's own mode IMPORT."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from odradek.core.security.acl import Acl, Operation, PatternType, Permission, ResourceType
from odradek.io.cli.recover import mirror_options
from odradek.io.client import Client
from odradek.io.client.errors import ClientError
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import Broker
from odradek.io.tools.mirror.access import AccessCopier
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.source import Source
from tests.support.applying import AUTHORIZER
from tests.support.mirroring import MirrorProcess
from tests.support.waiting import wait_until

READER = Acl(ResourceType.GROUP, "pay", PatternType.PREFIXED, "User:a", "*", Operation.READ, Permission.ALLOW)
OTHER_READER = READER._replace(principal="User:b")
DENIAL = READER._replace(name="payroll", permission=Permission.DENY)
TOO_LONG_DENIAL = DENIAL._replace(name="payroll" + "x" * 5000)


@pytest.fixture
def target(request):
    with (
        Broker(config=AUTHORIZER | getattr(request, "param", {})) as broker,
        Client(broker.bootstrap_servers) as client,
    ):
        yield client


def copied(target, *rounds):
    """Copy from a source that has these ACLs in its successive rounds, and return the last report."""
    copier = AccessCopier(SimpleNamespace(list_acls=iter(rounds).__next__), target)
    return [copier.acls() for _ in rounds][-1]


@pytest.mark.parametrize("void", [READER._replace(host="a-server"), DENIAL._replace(host="a-server")])
def test_an_acl_with_a_host_name_is_a_warning_and_revocations_go_on(target, void):
    report = copied(target, [void, READER, OTHER_READER], [void, READER])

    assert (target.list_acls(), report.errors) == ([READER], [])
    assert "a-server" in report.warnings[0]


def test_a_refused_denial_holds_back_only_the_rights_that_it_restricts(target):
    report = copied(target, [TOO_LONG_DENIAL, READER, OTHER_READER])

    assert target.list_acls() == [OTHER_READER]
    assert ["is held back" in error for error in report.errors] == [False, True]


@pytest.mark.parametrize(("later", "expected"), [([], {READER, DENIAL}), ([[READER]], {READER})])
def test_a_denial_stays_for_as_long_as_its_replacement_is_refused(target, later, expected):
    copied(target, [READER, DENIAL], [READER, TOO_LONG_DENIAL], *later)

    assert set(target.list_acls()) == expected


@pytest.mark.parametrize("target", [{"allow.everyone.if.no.acl.found": "true"}], indirect=True)
@pytest.mark.parametrize(("others", "errors"), [([], 1), ([OTHER_READER], 0)])
def test_a_host_name_is_an_error_if_only_its_acl_has_closed_the_resource(target, others, errors):
    assert len(copied(target, [READER._replace(host="a-server"), *others]).errors) == errors


def test_a_refused_quota_leaves_the_others_of_its_user(target):
    shop = (("user", "shop"),)
    source = SimpleNamespace(list_quotas=lambda: {shop: {"unknown_rate": 1.0, "producer_byte_rate": 1000.0}})

    report = AccessCopier(source, target).quotas()

    assert (len(report.errors), target.list_quotas()) == (1, {shop: {"producer_byte_rate": 1000.0}})


def test_a_quota_is_removed_although_its_last_change_was_refused_and_one_set_by_hand_stays(target):
    shop = (("user", "shop"),)
    quota = {"producer_byte_rate": 1000.0}
    rounds = [{shop: quota}, {shop: {"producer_byte_rate": -1.0}}, {}, {}]
    copier = AccessCopier(SimpleNamespace(list_quotas=iter(rounds).__next__), target)

    assert [len(copier.quotas().errors) for _ in range(3)] == [0, 1, 0]
    assert target.list_quotas() == {}

    target.alter_quotas(shop, quota)
    copier.quotas()
    assert target.list_quotas() == {shop: quota}


@pytest.mark.parametrize("is_set_by_hand", [False, True])
def test_a_forced_promotion_ends_the_mode_import_unless_an_operator_has_set_it(odradek, tmp_path, is_set_by_hand):
    with (
        Broker() as old,
        Broker() as new,
        SchemaRegistry(lambda: Client(old.bootstrap_servers)) as old_registry,
        SchemaRegistry(lambda: Client(new.bootstrap_servers)) as new_registry,
    ):
        odradek.ok("topic", "create", "orders", "-b", old.bootstrap_servers)
        RegistryClient(old_registry.url).register("orders-value", Source("AVRO", '"int"'))
        registry = RegistryClient(new_registry.url)
        registries = ("--from-registry", old_registry.url, "--registry", new_registry.url)
        with MirrorProcess(tmp_path, "--from", old.bootstrap_servers, "-b", new.bootstrap_servers, *registries):
            wait_until(registry.subjects, "the schema")
        if is_set_by_hand:
            registry.ask(dict, "PUT", "/mode?force=true", {"mode": "IMPORT"})

        promoted = odradek.ok("mirror", "promote", "--force", "-b", new.bootstrap_servers)

        expected = "IMPORT" if is_set_by_hand else "READWRITE"
        wait_until(lambda: registry.ask(dict, "GET", "/mode")["mode"] == expected, "the mode")
        assert ("mode IMPORT" in promoted.err) == is_set_by_hand


def test_a_promotion_outlives_a_failed_forecast_and_a_second_one_names_what_it_replaces(odradek, tmp_path, monkeypatch):
    monkeypatch.setattr(mirror_options, "sampled_forecast", Mock(side_effect=ClientError("no response")))
    with Broker() as old, Broker() as new:
        odradek.ok("topic", "create", "orders", "-b", old.bootstrap_servers)
        both = ("--from", old.bootstrap_servers, "-b", new.bootstrap_servers)
        with MirrorProcess(tmp_path, *both, "--interval", "0.2"):
            odradek.ok("mirror", "status", "--wait", "100", "-b", new.bootstrap_servers)
            first, second = (odradek("mirror", "promote", "--quotas", "--quiet", "0.1", *both) for _ in range(2))

    assert (first.code, "it was not checked" in first.err, "Promoted 1 topic" in first.out) == (1, True, True)
    assert ["since the earlier promotion" in outcome.err for outcome in (first, second)] == [False, True]
