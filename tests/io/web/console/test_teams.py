"""The visitors of a console log in as users of the cluster, and two teams cannot see each other on any page.

All that belongs to the team `shop` has "shop" in its name or its contents. The console mostly runs as a super user, so
that nothing is hidden only because the console cannot read it.
"""

import json
import re
from base64 import b64encode
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import NamedTuple
from urllib.parse import quote, urlencode
from uuid import UUID

import pytest
from confluent_kafka import Consumer, Producer

from odradek.core.config.access import STANDARD_AUTHORIZER
from odradek.core.security.acl import CLUSTER_NAME, Acl, AclFilter, Operation, PatternType, Permission, ResourceType
from odradek.io.cli.services import web_options
from odradek.io.cli.shared import profile_files
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin import trash
from odradek.io.client.admin.acls import delete_acls, list_acls
from odradek.io.client.admin.groups import list_groups
from odradek.io.client.admin.topics import delete_topics
from odradek.io.client.admin.users import delete_user, users
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import Broker
from odradek.io.web import visitors
from odradek.io.web.console import logins, views
from odradek.io.web.console.app import PAGES, STATIC, Needs, console
from odradek.io.web.console.connect_client import ConnectClient
from odradek.io.web.console.options import Options
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.source import Source
from odradek.io.web.site import Site, bound
from tests.io.web.console.browsing import follow, look, submit
from tests.io.web.console.connect_mock import ConnectMock
from tests.io.web.console.console_scene import WAIT_S, ask, record, topic, write
from tests.io.web.console.test_commands import running, stop
from tests.support.chromium import chromium
from tests.support.pki import Authority
from tests.support.waiting import wait_until

CONFIG = {
    "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
    "authorizer.class.name": STANDARD_AUTHORIZER,
    "super.users": "User:admin",
    "audit.log.enable": "true",
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
}
BILLS, ORDERS = TopicPartition("pay.bills", 0), TopicPartition("shop.orders", 0)
FORGED = TopicPartition("pay.forged", 0)
"""Its record has the id of a schema of `shop`."""


def sasl(user):
    return {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": user,
        "sasl.password": f"{user}-secret",
    }


def login(user, password=""):
    return {"Authorization": "Basic " + b64encode(f"{user}:{password or f'{user}-secret'}".encode()).decode()}


def grants(user, kind, name, *operations):
    """The ACLs for a name, or for a prefix if the name ends with a dot."""
    pattern = PatternType.PREFIXED if name.endswith(".") else PatternType.LITERAL
    return [Acl(kind, name, pattern, f"User:{user}", "*", operation, Permission.ALLOW) for operation in operations]


def team_grants(user, prefix):
    kinds = (ResourceType.TOPIC, ResourceType.GROUP, ResourceType.TRANSACTIONAL_ID)
    return [acl for kind in kinds for acl in grants(user, kind, prefix, Operation.ALL)]


def secured_broker():
    broker = Broker(config=CONFIG)
    broker.command += ("--add-scram", "SCRAM-SHA-512=[name=admin,password=admin-secret]")
    return broker


class Scene(NamedTuple):
    broker: Broker
    admin: Client
    registry: str
    connect: ConnectMock
    schema_ids: dict
    trash_ids: dict

    def client(self, user):
        return Client(self.broker.bootstrap_servers, security=sasl(user), patience_s=WAIT_S)

    def registry_as(self, user):
        return RegistryClient(self.registry.replace("//", f"//{user}:{user}-secret@"))

    def add_user(self, user, *acls):
        self.admin.set_password(user, f"{user}-secret")
        self.admin.create_acls(list(acls))

    @contextmanager
    def console(self, user="admin", registry=None, tls=None, **options):
        site = Site(bound("127.0.0.1:0"), tls, cluster_logins=True)
        chosen = Options(**{"writable": True, "interval_s": 0.5} | options)
        workers = {"local": ConnectClient(self.connect.url)}
        registry = registry or RegistryClient(self.registry)
        with console(partial(self.client, user), site, chosen, registry, (), workers) as server:
            yield server.url

    def audit(self):
        return [json.loads(line) for line in self.broker.log().splitlines() if '"message": "audit"' in line]


@pytest.fixture(scope="module", autouse=True)
def _patient():
    """A slow machine gets the same pages."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(visitors, "ASK_S", WAIT_S)
        patch.setattr(logins, "ASK_S", WAIT_S)
        patch.setattr(views, "ASK_S", WAIT_S)
        yield


@pytest.fixture(scope="module")
def scene():
    """The teams are entangled: a group of each has offsets in a topic of the other, and an open transaction of `shop`
    stops the group of `pay`. `audit` has the permissions of `pay`, and DESCRIBE on the cluster."""
    with secured_broker() as broker, ConnectMock() as mock, ExitStack() as stack:
        connect = partial(Client, broker.bootstrap_servers, security=sasl("admin"), patience_s=WAIT_S)
        admin = stack.enter_context(connect())
        registry = stack.enter_context(SchemaRegistry(connect, Site(bound("127.0.0.1:0"), cluster_logins=True)))
        scene = Scene(broker, admin, registry.url, mock, {}, {})
        for team, partition in (("shop", ORDERS), ("pay", BILLS)):
            scene.add_user(team, *team_grants(team, f"{team}."))
            schema = {"type": "record", "name": "R", "fields": [{"name": f"{team}_field", "type": "string"}]}
            number = scene.registry_as("admin").register(f"{partition.topic}-value", Source("AVRO", json.dumps(schema)))
            scene.schema_ids[team] = number
            topic(admin, partition.topic, [encoded(number, f"{team}-record")] * 3)
            topic(admin, f"{team}.old", [record(f"{team}-record".encode())])
            assert delete_topics(admin, [f"{team}.old"]) == {f"{team}.old": None}
        cluster_grant = grants("audit", ResourceType.CLUSTER, CLUSTER_NAME, Operation.DESCRIBE)
        scene.add_user("audit", *team_grants("audit", "pay."), *cluster_grant)
        topic(admin, FORGED.topic, [encoded(scene.schema_ids["shop"], "forged")])
        admin.commit("shop.app", {ORDERS: 1, BILLS: 0})
        admin.commit("pay.app", {BILLS: 3})
        admin.commit("pay.mixed", {ORDERS: 1, BILLS: 2})
        start_clients(stack, broker)
        wait_until(lambda: len(trash.items_of(trash.describe_trash(admin))) == 2, "both topics in the trash")
        for item in trash.items_of(trash.describe_trash(admin)):
            scene.trash_ids[item.summary.topic.removesuffix(".old")] = item.id
        yield scene


def encoded(schema_id, text):
    return record(b"\0" + schema_id.to_bytes(4, "big") + bytes([2 * len(text)]) + text.encode())


def start_clients(stack, broker):
    servers = {"bootstrap.servers": broker.bootstrap_servers, "log_level": 0}
    for user, client_id, name, target in (
        ("admin", "courier", "shop.txn", BILLS),
        ("shop", "shop-till", "shop.till", ORDERS),
        ("pay", "pay-till", "pay.till", FORGED),
    ):
        identity = {"client.id": client_id, "transactional.id": name, "transaction.timeout.ms": 900_000}
        producer = Producer(servers | sasl(user) | identity)
        stack.callback(producer.close)
        producer.init_transactions(WAIT_S)
        producer.begin_transaction()
        producer.produce(target.topic, b"open")
        assert producer.flush(WAIT_S) == 0
    mixer = {"group.id": "pay.mixed", "enable.auto.commit": False, "max.poll.interval.ms": 900_000}
    consumer = Consumer(servers | sasl("admin") | mixer)
    stack.callback(consumer.close)
    consumer.subscribe([BILLS.topic, ORDERS.topic])
    wait_until(lambda: consumer.poll(0.5), "a record for the mixed group", 0)


@pytest.fixture(scope="module")
def url(scene):
    with scene.console() as address:
        wait_until(lambda: "wait for the open transaction" in page(address, "admin", "groups"), "the stopped group")
        yield address


def page(url, user, path):
    answer = ask(f"{url}/{path}", headers=login(user))
    assert answer.status == 200, (path, answer.text)
    return answer.text


def names_of(scene, team):
    """The parameters with which every page and form refers to what a team owns."""
    name = {"shop": ORDERS, "pay": BILLS}[team].topic
    return {
        **{"topic": name, "partition": 0, "offset": 0, "messages": "0.0", "setting": "retention.ms", "mirrored": name},
        **{"group": f"{team}.app", "subject": f"{name}-value", "connector": f"{team}.app", "sql": f'from "{name}"'},
    }


def requests_about(scene, team):
    """Every route with the names of a team, and the further variants of some routes."""
    names = names_of(scene, team)
    queries = [(path, names) for path in PAGES if "{" not in path and path not in STATIC]
    queries += [
        ("download", names | {"format": "csv", "scope": "all"}),
        ("messages", names | {"q": "record"}),
        ("tail", names | {"cursor": "0.0"}),
        ("broker", {"id": 0}),
        ("schema", {"id": scene.schema_ids[team]}),
        ("restore-topic", {"id": scene.trash_ids[team]}),
        ("no-such-page", names),
    ]
    burrow = [f"topic/{names['topic']}{end}" for end in ("", "/consumers")]
    burrow += [f"consumer/{names['group']}{end}" for end in ("", "/status", "/lag")]
    return [f"{path}?{urlencode(query)}" for path, query in queries] + [f"v3/kafka/local/{path}" for path in burrow]


def requests_without_foreign_names(scene):
    mixed = [f"{path}?group=pay.mixed" for path in ("group", "reset-offsets", "delete-group")]
    mixed += [f"v3/kafka/local/consumer/pay.mixed{end}" for end in ("", "/status", "/lag")]
    forged = [f"{path}?topic={FORGED.topic}&partition=0&offset=0&messages=0.0" for path in PAGES if "{" not in path]
    statements = ("show all tables", "from information_schema.tables", f'from "{FORGED.topic}"', 'from "orders"')
    lists = ["topics?internal=on", "connections?view=each", "?range=day", "schemas", "mirrors", "query", "v3/kafka"]
    lists += [f"v3/kafka/local{end}" for end in ("", "/topic", "/consumer")]
    return [*requests_about(scene, "pay"), *mixed, *forged, *lists, *(f"query?sql={quote(s)}" for s in statements)]


def sweep(url, user, paths):
    """The whole response to each request, both to the first and to an automatic refresh."""
    found = {}
    for path in paths:
        answers = [ask(f"{url}/{path}", headers=login(user) | more) for more in ({}, {"X-Refresh": "1"})]
        assert all(answer.status < 500 for answer in answers), (path, answers[0].text)
        found[path] = "".join(f"{answer.headers}{answer.body.decode(errors='replace')}" for answer in answers)
    return found


def mentions(responses, pattern):
    """The paths whose responses match, each with the context of its first match."""
    matches = {path: re.search(pattern, text) for path, text in responses.items()}
    return {
        path: match.string[max(0, match.start() - 60) : match.end() + 60] for path, match in matches.items() if match
    }


def routes(paths):
    return {path.partition("?")[0] for path in paths}


def test_every_route_needs_a_login_of_the_cluster(url):
    for path in PAGES:
        target = f"{url}/{re.sub('{.*}', '/local' if 'rest' in path else 'x', path)}"
        refusals = [ask(target), ask(target, {}), ask(target, headers=login("pay", "guess"))]
        assert [refusal.status for refusal in refusals] == [401] * 3, path
    assert refusals[0].headers["www-authenticate"] == 'Basic realm="odradek local", charset="UTF-8"'


def test_a_team_finds_its_own_on_every_route_and_nothing_of_the_other(scene, url):
    responses = sweep(url, "pay", requests_without_foreign_names(scene))

    assert mentions(responses, "shop|warehouse") == {}
    with_records = {"messages", "tail", "download", "message", "bytes", "produce", "replay", "query", "query-download"}
    assert routes(mentions(responses, "pay-record")) == with_records
    assert routes(mentions(responses, r"pay\.bills")) >= {"", "topics", "metrics", "schemas", "v3/kafka/local/topic"}
    assert routes(mentions(responses, r"pay\.mixed")) >= {"", "groups", "consumers", "v3/kafka/local/consumer"}
    assert "transactions" in routes(mentions(responses, r"pay\.till"))
    assert "connections" in routes(mentions(responses, "pay-till"))


def test_an_administrator_finds_the_other_team_with_the_same_requests(scene, url):
    found = routes(mentions(sweep(url, "admin", requests_without_foreign_names(scene)), "shop"))

    assert found >= {"", "topics", "consumers", "groups", "group", "metrics", "schemas", "query", "message", "trash"}
    assert found >= {"transactions", "connections", "connectors", "users", "acls", "v3/kafka/local/consumer/pay.mixed"}


def test_a_team_learns_nothing_by_guessing_the_names_of_the_other(scene, url):
    real = sweep(url, "pay", requests_about(scene, "shop"))

    without_echo = {path: re.sub(r"shop\.(orders|app)", "", text) for path, text in real.items()}
    assert mentions(without_echo, "shop") == {}
    for path in ("messages", "partitions", "consumers", "settings", "group", "schema", "download", "delete-topic"):
        assert ask(f"{url}/{path}?{urlencode(names_of(scene, 'shop'))}", headers=login("pay")).status == 403, path


def test_a_team_changes_nothing_of_the_other_with_any_form(scene, url):
    def state():
        admin, registry = scene.admin, scene.registry_as("admin")
        topics = {name: len(found.partitions) for name, found in admin.metadata().topics.items()}
        offsets = re.findall(r'.*_offset\{.*topic="shop.*', ask(f"{url}/metrics", headers=login("admin")).body.decode())
        schemas = registry.latest(), registry.level(f"{ORDERS.topic}-value")
        groups = [group.name for group in list_groups(admin)]
        return (
            topics,
            offsets,
            schemas,
            groups,
            users(admin),
            list_acls(admin),
            page(url, "admin", "trash").count("old"),
        )

    before = state()
    names = names_of(scene, "shop")
    subject = names["subject"]
    acl = grants("pay", ResourceType.TOPIC, "shop.", Operation.ALL)[0]
    own_acl = team_grants("shop", "shop.")[0]
    fields = {"value": "1", "old": "604800000", "partitions": 5, "offsets": "shop.orders:0:0", "action": "pause"}
    fields |= {"level": "NONE", "schema": '"string"', "password": "p", "repeated": "p", "plain": "on"}
    forms = {
        **{path: {"confirm": ORDERS.topic} for path in ("add-partitions", "purge-topic", "delete-topic")},
        **{path: {"confirm": subject} for path in ("register-schema", "delete-subject", "set-compatibility")},
        **{path: {"confirm": "shop.app"} for path in ("reset-offsets", "delete-group")},
        "change-setting": {},
        "produce": {},
        "change-connector": {},
        "create-topic": {"name": "shop.new"},
        "replay": {"topic": BILLS.topic, "to": ORDERS.topic, "previewed_to": ORDERS.topic, "previewed": "0.0"},
        "restore-topic": {"id": scene.trash_ids["shop"], "name": "pay.stolen"},
        "create-user": {"name": "intruder"},
        "delete-user": {"name": "shop", "confirm": "shop"},
        "create-acl": {**acl._asdict(), "confirm": acl.principal},
        "delete-acl": {**own_acl._asdict(), "confirm": own_acl.principal},
    }
    assert forms.keys() == {path for path, (_, needs) in PAGES.items() if Needs.WRITES in needs}

    statuses = {path: ask(f"{url}/{path}", names | fields | form, login("pay")).status for path, form in forms.items()}

    assert statuses == dict.fromkeys(forms, 403) | {"replay": 409, "restore-topic": 404}
    assert state() == before
    assert [request for request in scene.connect.requests if request[0] != "GET"] == []


def test_a_group_that_also_reads_a_foreign_topic_has_no_total_and_is_not_called_ok(url):
    text, metrics = page(url, "pay", "group?group=pay.mixed"), page(url, "pay", "metrics")

    assert "reads 1 topic that this user may not describe" in text
    assert "Lag over time" not in text
    assert 'kafka_consumergroup_lag{consumergroup="pay.mixed",partition="0",topic="pay.bills"} 2' in metrics
    assert 'odradek_group_unreadable{consumergroup="pay.mixed"} 1' in metrics
    assert 'lag_total{cluster="local",consumer_group="pay.mixed"}' not in metrics
    assert "wait for the open transaction at offset 3 of pay.bills-0" in page(url, "pay", "groups")
    assert "2 groups that this user may describe" in page(url, "pay", "delete-topic?topic=pay.bills")


def test_describe_on_the_cluster_shows_health_but_neither_foreign_groups_nor_connect(url):
    assert "need DESCRIBE on the cluster" in page(url, "pay", "")
    assert ask(f"{url}/health/metrics", headers=login("pay")).status == 403
    assert "Fullest disk" in page(url, "audit", "")
    assert "odradek_health_status" in page(url, "audit", "health/metrics")
    assert mentions(sweep(url, "audit", ["", "groups", "topics", "metrics", "v3/kafka/local/consumer"]), "shop") == {}
    assert "pay.app" in page(url, "audit", "groups")
    assert "you need DESCRIBE_CONFIGS on the cluster" in ask(f"{url}/connectors", headers=login("audit")).text


def test_a_change_of_a_connector_needs_alter_on_the_cluster_now(scene, url, monkeypatch):
    monkeypatch.setattr(logins, "FRESH_S", 0)
    monkeypatch.setattr(scene.connect, "requests", [])
    cluster = partial(grants, "ops", ResourceType.CLUSTER, CLUSTER_NAME)
    pause = partial(ask, f"{url}/change-connector?connector=shop", {"action": "pause"}, login("ops"))
    scene.add_user("ops", *cluster(Operation.DESCRIBE, Operation.DESCRIBE_CONFIGS))
    assert "warehouse" in page(url, "ops", "connectors")
    assert pause().status == 403

    scene.admin.create_acls(cluster(Operation.ALTER))
    assert pause().status == 303

    delete_acls(scene.admin, [AclFilter(*acl) for acl in cluster(Operation.ALTER)])
    assert pause().status == 403
    assert [request[0] for request in scene.connect.requests].count("PUT") == 1


def test_a_console_that_may_only_describe_reads_and_changes_as_its_visitor(scene, capsys):
    everything = ((ResourceType.TOPIC, "*"), (ResourceType.GROUP, "*"), (ResourceType.CLUSTER, CLUSTER_NAME))
    operations = Operation.DESCRIBE, Operation.DESCRIBE_CONFIGS
    scene.add_user("viewer", *(acl for kind, name in everything for acl in grants("viewer", kind, name, *operations)))
    with scene.console("viewer", writable=False, writers=("shop",)) as url:
        assert "shop_field" in page(url, "shop", "messages?topic=shop.orders")
        assert ask(f"{url}/create-topic", {"name": "pay.new"}, login("pay")).status == 403
        assert ask(f"{url}/create-topic", {"name": "shop.new"}, login("shop")).status == 303
        wait_until(lambda: "shop.new" in page(url, "shop", "topics"), "the new topic in the list")

    (event,) = wait_until(
        lambda: [e for e in scene.audit() if e.get("resource") == "shop.new" and e["outcome"] == "success"],
        "the audit line",
    )
    assert event["principal"] == "User:shop"
    assert "user='shop' 'Created topic shop.new.'" in capsys.readouterr().out


def test_a_removed_permission_and_a_deleted_user_take_effect(scene, url, monkeypatch):
    acls = grants("guest", ResourceType.TOPIC, BILLS.topic, Operation.READ)
    scene.add_user("guest", *acls)
    assert "pay-record" in page(url, "guest", "messages?topic=pay.bills")
    assert BILLS.topic in page(url, "guest", "topics")

    delete_acls(scene.admin, [AclFilter(*acl) for acl in acls])
    assert ask(f"{url}/messages?topic=pay.bills", headers=login("guest")).status == 403
    monkeypatch.setattr(views, "TRUST_S", 0)
    assert BILLS.topic not in page(url, "guest", "topics")

    delete_user(scene.admin, "guest")
    monkeypatch.setattr(visitors, "TRUST_S", 0)
    assert ask(f"{url}/topics", headers=login("guest")).status == 401


def test_browsing_logs_no_denial_for_what_the_other_team_owns(scene, url):
    scene.add_user("quiet", *team_grants("quiet", "pay."))

    assert "pay.app" in page(url, "quiet", "groups")

    ask(f"{url}/messages?topic=shop.last", headers=login("quiet"))
    denied = wait_until(
        lambda: [e for e in scene.audit() if e["principal"] == "User:quiet" and e["outcome"] == "denied"], "the denial"
    )
    assert {event["resource"] for event in denied} == {"shop.last"}


def test_a_login_of_the_console_for_the_registry_is_not_lent_to_a_team(scene):
    with scene.console(registry=scene.registry_as("admin")) as url:
        paths = [path for path in requests_without_foreign_names(scene) if re.match("mess|schema|query|prod", path)]
        responses = sweep(url, "pay", paths)

        assert mentions(responses, "shop") == {}
        assert routes(mentions(responses, "pay_field")) >= {"messages", "produce", "query"}
        assert ask(f"{url}/schemas", headers=login("pay")).status == 403
        form = {"subject": "shop.orders-value", "confirm": "shop.orders-value"}
        assert ask(f"{url}/delete-subject", form, login("pay")).status == 403
        assert "shop.orders-value" in page(url, "admin", "schemas")
        assert "shop_field" in page(url, "admin", f"messages?topic={FORGED.topic}")


def test_a_guid_reveals_no_foreign_schema_through_the_login_of_the_console(scene):
    registry = scene.registry_as("admin")
    guids = [registry.ask(dict, "GET", f"/subjects/{at.topic}-value/versions/1")["guid"] for at in (BILLS, ORDERS)]
    topic(scene.admin, "pay.guids", [record(b"\1" + UUID(guid).bytes + b"\2x") for guid in guids])

    with scene.console(registry=registry) as url:
        text = page(url, "pay", "messages?topic=pay.guids")

    assert ("pay_field" in text, "shop" in text, "a topic that you may not describe" in text) == (True, False, True)


def test_while_the_cluster_is_down_a_known_visitor_keeps_its_part_and_a_new_one_must_wait(monkeypatch):
    with secured_broker() as broker:
        connect = partial(Client, broker.bootstrap_servers, security=sasl("admin"), patience_s=0.2)
        with Client(broker.bootstrap_servers, security=sasl("admin"), patience_s=WAIT_S) as admin:
            admin.set_password("pay", "pay-secret")
            admin.create_acls(team_grants("pay", "pay."))
            topic(admin, BILLS.topic)
            topic(admin, ORDERS.topic)
        with console(connect, Site(bound("127.0.0.1:0"), cluster_logins=True), Options(interval_s=0.2)) as server:
            wait_until(lambda: BILLS.topic in page(server.url, "pay", "topics"), "the topic in the list")
            broker.kill()
            monkeypatch.setattr(visitors, "TRUST_S", 0)
            monkeypatch.setattr(views, "TRUST_S", 0)
            wait_until(lambda: "The cluster cannot be read" in page(server.url, "pay", "topics"), "the outage")

            text = page(server.url, "pay", "topics")
            assert (BILLS.topic in text, "shop" in text) == (True, False)
            assert ask(f"{server.url}/topics", headers=login("admin")).status == 503


def test_the_target_of_a_replay_is_hidden_from_a_team_that_shares_the_dead_letters(scene, url):
    topic(scene.admin, "pay.dead", [record(b"dead")])
    topic(scene.admin, "shop.retry")
    form = {"to": "shop.retry", "previewed_to": "shop.retry", "previewed": "0.0"}
    assert ask(f"{url}/replay?topic=pay.dead", form, login("admin")).status == 303

    preview = "replay?topic=pay.dead&messages=0.0"
    wait_until(lambda: "sent to shop.retry" in page(url, "admin", preview), "the mark")
    assert "sent to another topic" in page(url, "pay", preview)


def test_a_browser_logs_in_over_https_and_works_within_its_team(scene, tmp_path):
    tls = web_options._renewing_tls(Authority(tmp_path).issue("console"), None)
    with scene.console(tls=tls) as url, chromium(WAIT_S) as browser:
        credentials = {"username": "pay", "password": "pay-secret"}
        tab = browser.new_context(http_credentials=credentials, ignore_https_errors=True).new_page()
        tab.goto(url)
        look(tab, "team-overview", "pay.bills", "need DESCRIBE on the cluster")
        tab.goto(f"{url}/create-topic")
        submit(tab, "Create topic", name="pay.refunds")
        look(tab, "team-topic", "Created topic pay.refunds.")
        follow(tab, "Messages")
        tab.get_by_role("button", name="Live tail").click()
        write(scene.admin, "pay.refunds", [record(b"a-late-refund")])
        look(tab, "team-tail", "a-late-refund")

        assert tab.url.startswith("https://")
        assert tab.goto(f"{url}/messages?topic=shop.orders").status == 403


def command(scene, *words):
    options = [f"-X{name}={value}" for name, value in sasl("admin").items()]
    return "console", "-b", scene.broker.bootstrap_servers, *options, "--listen=127.0.0.1:0", "--timeout=60", *words


def test_each_cluster_checks_its_own_users_by_default(scene, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    with secured_broker() as second:
        profile_files.save("eu", {profile_files.SERVERS: second.bootstrap_servers, **sasl("admin")})
        with running(tmp_path, *command(scene, "--cluster=eu")) as process:
            url = process.stdout.readline().split()[-1]

            assert ask(f"{url}/messages?topic=pay.bills").status == 401
            assert "pay.bills" in page(url, "pay", "messages?topic=pay.bills")
            refusal = ask(f"{url}/clusters/eu/topics", headers=login("pay"))
            assert (refusal.status, 'realm="odradek eu"' in refusal.headers["www-authenticate"]) == (401, True)
            assert "pay.bills" not in page(url, "admin", "clusters/eu/topics")
            assert '"clusters":["eu"]' in page(url, "admin", "clusters/eu/v3/kafka")
            stop(process)


def test_with_a_user_header_all_visitors_share_the_login_of_the_console(scene, tmp_path):
    with running(tmp_path, *command(scene, "--user-header=X-User", "--writable")) as process:
        url = process.stdout.readline().split()[-1]

        assert "shop-record" in ask(f"{url}/messages?topic=shop.orders&view=text", headers={"X-User": "ann"}).text
        assert "all visitors share" in process.stderr.readline()


@pytest.mark.parametrize(
    ("option", "advice"),
    [
        ("--cluster=open", "--cluster open: this cluster has no SASL login"),
        ("--registry=https://127.0.0.1:1,http://registry.invalid", "to http://registry.invalid in plain text"),
        ("--cluster=eu=http://registry.invalid", "to http://registry.invalid in plain text"),
    ],
)
def test_a_console_does_not_start_if_it_would_expose_a_cluster_or_a_password(
    scene, odradek, tmp_path, monkeypatch, option, advice
):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    profile_files.save("open", {profile_files.SERVERS: scene.broker.bootstrap_servers})
    profile_files.save("eu", {profile_files.SERVERS: scene.broker.bootstrap_servers, **sasl("admin")})

    refused = odradek(*command(scene, option))

    assert (refused.code, advice in refused.err) == (2, True), refused.err
