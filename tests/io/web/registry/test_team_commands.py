"""Commands with a registry whose clients log in as users of the cluster."""

import json

import pytest

from odradek.io.base.errors import Failed
from odradek.io.cli.manage.apply_report import DRIFT_EXIT_CODE
from odradek.io.cli.services import console
from odradek.io.cli.shared.registry_options import registry_client
from odradek.io.client import Client
from odradek.io.client.errors import ClientError
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import Broker
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.importing import SchemaCopier
from odradek.io.web.registry.topic_schemas import TopicSchemas
from tests.io.web.registry.schema_kit import numbered
from tests.io.web.registry.team_kit import as_user, running_teams, status_of

SUBJECTS = ["pay.bills-value", "shop.orders-value"]


@pytest.fixture(scope="module")
def teams():
    with running_teams() as running:
        yield running


@pytest.fixture(scope="module")
def url(teams):
    with teams.registry() as registry, teams.client() as admin:
        admin.create_topics(["shop.orders"], configs={}).checked()
        for number, subject in enumerate(SUBJECTS):
            as_user(registry.url, "admin").register(subject, numbered(number))
        yield registry.url


def test_commands_log_in_to_the_registry_as_they_do_to_the_cluster(odradek, teams, url, monkeypatch, tmp_path):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    odradek.ok("profile", "create", "pay", *teams.options("pay"))

    odradek.ok("produce", "shop.orders", "--registry", url, *teams.options("shop"), stdin=b'{"f1": 7}\n')
    consumed = odradek.ok("consume", "shop.orders", "-e", "--registry", url, *teams.options("reader"))
    listed = odradek.ok("schema", "list", "--profile=pay", "--registry", url, "-o", "json")

    assert json.loads(consumed.out) == {"f1": 7}
    assert [version["subject"] for version in json.loads(listed.out)] == ["pay.bills-value"]


def test_a_login_reaches_neither_the_registry_of_another_cluster_nor_one_without_tls(odradek, teams, url, monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    with running_teams() as other:
        of_another = odradek("apply", "--export", "--registry", url, *other.options("admin"))
    with teams.registry("127.0.0.2:0", follower=True) as remote:  # Only 127.0.0.1 counts as this machine.
        plain = odradek("apply", "--export", "--registry", remote.url, *teams.options("admin"))

    assert (of_another.code, plain.code) == (1, 1)
    assert "belongs to another cluster" in of_another.err
    assert "without HTTPS" in plain.err


@pytest.mark.parametrize(("options", "status"), [((), 401), (("--no-login",), 200)])
def test_a_console_asks_with_its_own_login_only_if_its_visitors_share_that(teams, url, options, status):
    args = console.parser().parse_args(["--registry", url, *teams.options("admin"), *options])

    assert status_of(registry_client(args).subjects) == status


def test_apply_does_not_take_a_filtered_list_for_the_whole_registry(odradek, teams, url, tmp_path):
    def compared(prefix):
        file = tmp_path / "pay.yaml"
        schemas = [{"subject": SUBJECTS[0], "schema": numbered(0).text}]
        file.write_text(json.dumps({"scope": {"topics": [prefix]}, "schemas": schemas}, indent=1))
        return odradek("apply", file, "--strict", *hidden)

    hidden = ["--registry", url.replace("//", "//pay:pay-secret@"), *teams.options("admin")]
    whole = odradek.ok("apply", "--export", "--registry", url, *teams.options("admin"))
    exported = odradek("apply", "--export", *hidden)

    assert all(subject in str(whole.out) for subject in SUBJECTS)
    assert (exported.code, "lacks subjects that this user may not read" in exported.err) == (1, True)
    own, wider = compared("pay."), compared("p")
    assert (own.code, "may not read" in own.err) == (DRIFT_EXIT_CODE, False), "the only drift is the ACLs of the prefix"
    assert (wider.code, "cannot compare subjects that this user may not read" in wider.err) == (1, True)


def test_a_mirror_refuses_a_filtered_source_and_copies_a_whole_one(odradek, teams, url):
    with Broker() as new, SchemaRegistry(lambda: Client(new.bootstrap_servers)) as registry:
        target = RegistryClient(registry.url)
        config = {"security.protocol": "SASL_PLAINTEXT", "sasl.username": "shop", "sasl.password": "shop-secret"}
        with pytest.MonkeyPatch.context() as patch:
            for name, value in config.items():
                patch.setenv(f"ODRADEK_FROM_{name.upper().replace('.', '_')}", value)
            sides = ["--from", teams.broker.bootstrap_servers, "-b", new.bootstrap_servers]
            sides += ["--topic", "shop.orders", "--group", "shop"]  # Hidden topics or groups would be refused first.
            refused = odradek("mirror", "run", *sides, "--from-registry", url, "--registry", registry.url)
        assert (refused.code, "hides subjects from this user" in refused.err) == (1, True)
        assert target.ask(dict, "GET", "/mode") == {"mode": "READWRITE"}

        filtered, whole = (SchemaCopier(as_user(url, user), target) for user in ("shop", "admin"))
        for act in (filtered.schemas, filtered.differences):  # A running mirror may lose a permission.
            with pytest.raises(Failed, match="hides subjects"):
                act()
        assert target.subjects() == ["shop.orders-value"]
        assert (whole.schemas(), whole.differences(), target.subjects()) == ([], [], SUBJECTS)


def test_the_cluster_check_does_not_call_a_hidden_subject_missing(url):
    schemas = TopicSchemas(as_user(url, "pay"))

    assert [schemas.has_schema(topic, ()) for topic in ("pay.bills", "pay.other")] == [True, False]
    with pytest.raises(ClientError, match="hides the subject"):
        schemas.has_schema("shop.orders", ())
