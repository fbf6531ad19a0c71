"""Under an authorizer, a team that may only READ its groups and their topic sees why they suffer, in the commands and
in the console. Another team sees nothing of that, and nothing fails for either."""

import re
from contextlib import ExitStack
from functools import partial

import pytest
from confluent_kafka import Consumer, Producer, ShareConsumer

from odradek.core.config.access import STANDARD_AUTHORIZER
from odradek.io.client import Client, TopicPartition
from odradek.io.main import main
from odradek.io.testing import Broker
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.console.pages import groups as groups_page
from odradek.io.web.console.pages import topics as topics_page
from odradek.io.web.site import Site, bound
from tests.io.web.console.console_scene import WAIT_S, ask, record, topic
from tests.support.waiting import wait_until

CONFIG = {
    "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.jaas.config": 'PlainLoginModule required user_admin="secret" user_shop="secret" user_audit="secret";',
    "authorizer.class.name": STANDARD_AUTHORIZER,
    "super.users": "User:admin",
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
}
ORDERS = TopicPartition("orders", 0)
LOSSES = {
    "shop-classic": "4 records of orders-0 were deleted before client shop-classic (User:shop at 127.0.0.1) had read",
    "shop-consumer": "4 records of orders-0 were deleted before client shop-consumer (User:shop at 127.0.0.1) had read",
    "shop-share": "4 records of orders-0 were deleted before the group had read them",
}
"""The sentence of a group of each type. The group's name ends in its type."""
HIDDEN_ID = "payout-7"
"""A transactional id that neither team may describe."""


def login(user):
    return {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.username": user,
        "sasl.password": "secret",
    }


def options(broker, user):
    return ["-b", broker.bootstrap_servers, *(f"-X{name}={value}" for name, value in login(user).items())]


@pytest.fixture(scope="module")
def broker():
    """Each group of `shop` has jumped over deleted orders. `audit` reads the same topic in a group of its own."""
    with Broker(config=CONFIG) as running, ExitStack() as stack:
        admin = stack.enter_context(Client(running.bootstrap_servers, security=login("admin"), patience_s=WAIT_S))
        servers = {"bootstrap.servers": running.bootstrap_servers}
        topic(admin, "orders", [record(b"x")] * 10)
        for user, groups in {"shop": list(LOSSES), "audit": ["audit"]}.items():
            grant = ["acl", "add", f"--allow-principal=User:{user}", "--operation=Read", "--topic=orders"]
            assert main([*grant, *(f"--group={name}" for name in groups), *options(running, "admin")]) == 0
        producer = Producer(servers | login("admin") | {"client.id": "till", "transactional.id": HIDDEN_ID})
        producer.init_transactions(WAIT_S)
        producer.begin_transaction()
        producer.produce("orders", b"x")
        producer.commit_transaction(WAIT_S)
        producer.close()
        admin.commit("audit", {ORDERS: 11})
        admin.commit("shop-classic", {ORDERS: 1})
        admin.commit("shop-consumer", {ORDERS: 1})
        admin.set_share_offsets("shop-share", {ORDERS: 1})
        admin.delete_records({ORDERS: 5}).checked()

        for name in LOSSES:
            settings = servers | login("shop") | {"group.id": name, "client.id": name}
            kind = name.removeprefix("shop-")
            if kind == "share":
                consumer = ShareConsumer(settings)
            else:
                consumer = Consumer(settings | {"group.protocol": kind, "auto.offset.reset": "earliest"})
            stack.callback(consumer.close)
            consumer.subscribe(["orders"])
            wait_until(partial(consumer.poll, 0.5), f"a record for {name}", 0)
            if kind != "share":
                consumer.commit(asynchronous=False)
        yield running


@pytest.fixture
def run(broker, capfd):
    def command(user, line, code=0):
        capfd.readouterr()
        found = main([*line.split(), *options(broker, user), "--timeout", str(WAIT_S)])
        output = "".join(capfd.readouterr())
        assert found == code, output
        return output

    return command


@pytest.fixture
def serve(broker, monkeypatch):
    """The function that starts a console for a user, and returns its address."""
    monkeypatch.setattr(groups_page, "CAUSES_WAIT_S", WAIT_S)  # A slow machine gets the same pages.
    monkeypatch.setattr(topics_page, "OBSERVE_WAIT_S", WAIT_S)
    with ExitStack() as stack:

        def start(user):
            connect = partial(Client, broker.bootstrap_servers, security=login(user))
            return stack.enter_context(console(connect, Site(bound("127.0.0.1:0")), Options(writable=True))).url

        yield start


def text_of(url, form=None):
    answer = ask(url, form)
    assert answer.status == 200, answer.text
    return answer.text


@pytest.mark.parametrize("group", LOSSES)
def test_the_commands_show_a_team_the_causes_of_its_group(run, group):
    output = run("shop", f"group describe --status --watch 0.01 {group}")

    assert f"Observed: group {group}: {LOSSES[group]}" in output
    assert not re.search("Warning|denied|AUTHORIZATION", output)
    assert LOSSES[group] in run("shop", "group list --status --watch 0.01")


def test_a_topic_shows_both_teams_its_writers_and_only_its_own_team_a_consumer(run):
    own, other = (run(user, "topic describe orders") for user in ("shop", "audit"))

    assert "client shop-classic (User:shop at 127.0.0.1) found 4 records" in own
    assert "group shop-share: 4 records" in own
    assert "shop" not in other
    for output in (own, other):
        assert "Writer: topic orders: client till (User:admin" in output
        assert not re.search(f"{HIDDEN_ID}|was denied", output)


def test_the_commands_show_another_team_nothing(run):
    assert "shop" not in run("audit", "group list --status --watch 0.01")
    assert "Observed" not in run("audit", "group describe --status --watch 0.01 audit")
    assert "Observed" not in run("audit", "group describe --status --watch 0.01 shop-classic", code=1)
    assert "Warning" not in run("audit", "group reset-offsets audit --topic orders --to earliest")


def test_the_console_shows_a_team_the_causes_of_each_type_of_group(serve):
    url = serve("shop")

    for group, loss in LOSSES.items():
        text = text_of(f"{url}/group?group={group}")
        assert text.index(loss) < text.index("member joined")
        assert "keeps up" not in text.lower()
    assert "shop-share" in text_of(url)
    for page in ("partitions", "consumers", "messages"):
        text = text_of(f"{url}/{page}?topic=orders")
        assert ("found 4 records" in text, "till" in text, HIDDEN_ID in text) == (True, True, False)


def test_the_console_shows_another_team_nothing(serve):
    url = serve("audit")
    pages = ["", "groups", "group?group=audit", "metrics"]
    pages += [f"{page}?topic=orders" for page in ("partitions", "consumers", "messages")]

    for page in pages:
        assert not re.search(f"shop|{HIDDEN_ID}|records of orders-0", text_of(f"{url}/{page}")), page
    refusal = ask(f"{url}/group?group=shop-classic")
    assert (refusal.status, "deleted" in refusal.text) == (403, False)


def test_each_reset_in_the_console_is_noted_although_it_goes_forwards(broker, serve):
    with Client(broker.bootstrap_servers, security=login("admin")) as admin:
        admin.commit("replay", {ORDERS: 5})
    url = serve("admin")

    for offset in (6, 8):
        assert ask(f"{url}/reset-offsets?group=replay", {"offsets": f"orders:0:{offset}"}).status == 303

    assert "orders-0 from 6 to 8" in text_of(f"{url}/group?group=replay")
