"""A check that has examined nothing does not pass. Each test has a twin that passes with good reason."""

import pytest

from odradek.io.client import Client, TopicPartition
from odradek.io.registry.service import SchemaRegistry
from odradek.io.shims import tools as shims
from odradek.io.testing import Broker
from odradek.io.tools.check.report import CHECKS
from tests.support.applying import AUTHORIZER
from tests.support.mirroring import MirrorProcess
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def old():
    """A broker with the id 0, the topics `shop.orders` and `shop.payments`, and the group `billing`."""
    with Broker(config={"offsets.topic.num.partitions": "1"}) as broker, Client(broker.bootstrap_servers) as client:
        client.create_topics(["shop.orders", "shop.payments"], configs={}).checked()
        client.commit("billing", {TopicPartition("shop.orders", 0): 0})
        yield broker.bootstrap_servers


@pytest.fixture(scope="module")
def new(old, tmp_path_factory):
    """A broker into which a mirror copies only `shop.orders`."""
    with Broker(config={"offsets.topic.num.partitions": "1"}) as broker, Client(broker.bootstrap_servers) as client:
        options = ("--from", old, "-b", broker.bootstrap_servers, "--topic", "shop.orders", "--interval", "0.2")
        with MirrorProcess(tmp_path_factory.mktemp("mirror"), *options):
            wait_until(lambda: client.committed_offsets("billing"), "the copy")
            yield broker.bootstrap_servers


@pytest.mark.parametrize(
    "verb", ["status", "status --wait 0.1", "verify --from OLD", "promote --from OLD", "promote --force"]
)
@pytest.mark.parametrize("pattern", ["shop.payments", "shpo.*"])
def test_a_mirror_check_fails_for_a_topic_that_was_never_copied(odradek, old, new, verb, pattern):
    words = verb.replace("OLD", old).split()

    failed = odradek("mirror", *words, "--topic", "shop.orders", "--topic", pattern, "-b", new)

    assert (failed.code, f"no mirrored topic matches '{pattern}'" in failed.err) == (1, True)
    assert "promoted" not in odradek("mirror", "status", "-b", new).out


@pytest.mark.parametrize("verb", ["verify", "promote"])
def test_a_mirror_check_fails_for_a_group_that_the_source_lacks(odradek, old, new, verb):
    failed = odradek("mirror", verb, "--from", old, "--group", "billing", "--group", "biling", "-b", new)

    assert (failed.code, "no group of the source matches 'biling'" in failed.err) == (1, True)


def test_the_exclusions_of_a_mirror_check_need_not_match(odradek, old, new):
    choice = ("--topic", "shop.*", "--exclude-topic", "absent", "-b", new)

    odradek.ok("mirror", "status", "--wait", 60, *choice)
    odradek.ok("mirror", "verify", "--from", old, "--group", "bill*", "--exclude-group", "absent", *choice)


ORDERS = "topics: [{name: shop.orders}, {name: shop.payments}]"


@pytest.mark.parametrize(
    ("files", "options", "code"),
    [
        ([""], (), 1),
        (["# The template has failed.\ntopics:"], (), 1),
        ([""], ("--strict", "--execute"), 1),
        ([ORDERS, ""], (), 1),
        (["topics: []"], (), 0),
        ([""], ("--execute",), 0),
        ([f"scope: {{topics: [shpo.]}}\n{ORDERS}"], ("--strict",), 1),
        ([f"scope: {{topics: [shop., shpo.]}}\n{ORDERS}"], ("--strict",), 1),
        (["scope: {topics: [shpo.]}", ORDERS], ("--strict",), 1),
        ([f"scope: {{groups: [shop.]}}\n{ORDERS}"], ("--strict",), 1),
        ([f"scope: {{topics: [shpo.]}}\n{ORDERS}"], (), 0),
        ([f"scope: {{topics: [shop.], groups: [shop-], exclude: {{topics: [absent]}}}}\n{ORDERS}"], ("--strict",), 0),
        (["scope: {topics: [team.]}\ntopics: []"], ("--strict",), 0),
        (["scope: {topics: [team.]}", f"scope: {{topics: [shop.]}}\n{ORDERS}"], ("--strict",), 0),
        (["scope: {topics: [team.]}\ntopics: [{name: team.first}]"], ("--strict",), 3),
    ],
)
def test_apply_needs_an_input_and_a_scope_that_matches_unless_a_team_is_new(
    odradek, old, tmp_path, files, options, code
):
    paths = [tmp_path / f"{number}.yaml" for number in range(len(files))]
    for path, text in zip(paths, files, strict=True):
        path.write_text(text)

    outcome = odradek("apply", *paths, *options, "-b", old)

    assert outcome.code == code, outcome.err


def test_a_folder_may_have_an_empty_file_but_not_only_that(odradek, old, tmp_path):
    folder = tmp_path / "teams"
    folder.mkdir()
    (folder / "new.yaml").touch()
    assert odradek("apply", folder, "-b", old).code == odradek("apply", "-", "-b", old).code == 1

    (folder / "shop.yaml").write_text(ORDERS)
    odradek.ok("apply", folder, "-b", old)


@pytest.mark.parametrize(
    ("filters", "code"),
    [
        ("--broker-id 7", 1),
        ("--broker-id 7 --topic shop.orders", 1),
        ("--broker-id 7 --topic shop.orders --partition 0", 1),
        ("--topic shop.orders --partition 9", 1),
        ("--broker-id 0 --topic shop.orders --partition 0", 0),
    ],
)
def test_each_filter_of_the_search_for_hanging_transactions_must_match(odradek, old, filters, code):
    assert odradek("txn", "find-hanging", *filters.split(), "-b", old).code == code
    assert shims.main(["kafka-transactions", "find-hanging", *filters.split(), "--bootstrap-server", old]) == code


@pytest.mark.parametrize(("everyone_may_see", "code"), [("false", 1), ("true", 0)])
def test_no_transaction_hangs_in_an_empty_cluster_but_hidden_topics_are_not_examined(odradek, everyone_may_see, code):
    with Broker(config=AUTHORIZER | {"super.users": "", "allow.everyone.if.no.acl.found": everyone_may_see}) as broker:
        assert odradek("txn", "find-hanging", "--broker-id", 0, "-b", broker.bootstrap_servers).code == code


def test_a_cluster_is_not_ready_if_all_checks_are_waived(odradek, old):
    names = [check.name for check in CHECKS]

    assert odradek("cluster", "check", "--waive", ",".join(names), "-b", old).code == 1
    odradek.ok("cluster", "check", "--waive", ",".join(set(names) - {"idle-members"}), "-b", old)


def test_the_first_schema_of_a_subject_passes_but_a_named_version_must_exist(odradek, old, tmp_path):
    (tmp_path / "first.avsc").write_text('"int"')
    with SchemaRegistry(lambda: Client(old)) as registry:
        check = ("schema", "check", "new-value", tmp_path / "first.avsc", "--registry", registry.url)

        assert "no versions yet" in odradek.ok(*check).out
        assert odradek(*check, "--version", 3).code == 1


def test_mirror_status_warns_only_if_no_topic_is_mirrored(odradek, old, new):
    assert "no topic is mirrored" in odradek.ok("mirror", "status", "-b", old).err
    assert "no topic is mirrored" not in odradek("mirror", "status", "-b", new).err
