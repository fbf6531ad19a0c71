"""Faults follow a service into its error handling, the service must recover from them, and a report names them."""

import re
import shlex
from pathlib import Path

import pytest

from odradek.sim.main import main
from odradek.sim.testing.stores.installation import find_redis
from tests.sim.testing.databases.cases import require
from tests.sim.testing.verdict.table import SERVICES

pytestmark = pytest.mark.usefixtures("one_core")

SMALL = "--count 18 --partitions 1 --seconds 2 --quiet-seconds 3 --untraced --minutes 0"
CHARGE = "HTTP call (POST pay:80/charges)"
UNAVAILABLE = f"the status 503 for {CHARGE}"
KEEPS_ITS_CONNECTION = """
import asyncio, json, os
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

async def main():
    consumer = AIOKafkaConsumer("orders", group_id="shop", enable_auto_commit=False, fetch_max_wait_ms=10_000)
    async with consumer, AIOKafkaProducer(acks="all") as producer:
        connection = None
        async for order in consumer:
            key = json.loads(order.value)["id"].encode()
            try:
                reader, writer = connection = connection or await asyncio.open_connection("db", 6379)
                writer.write(b"*3\\r\\n$4\\r\\nSADD\\r\\n$6\\r\\norders\\r\\n$%d\\r\\n%s\\r\\n" % (len(key), key))
                await reader.readuntil()
            except (OSError, EOFError):
                connection = connection if "BUG" in os.environ else None
                await producer.send_and_wait("orders.DLT", order.value)
            await consumer.commit()

asyncio.run(main())
"""


@pytest.fixture
def sim(tmp_path, monkeypatch, capsys):
    """This function returns the exit code and the output of `sim service`."""
    monkeypatch.chdir(tmp_path)

    def run(*words):
        code = main(["service", *words])
        output = capsys.readouterr()
        return code, output.out + output.err

    return run


def shop(handling, *options, has_bug=False):
    words = [str(SERVICES / "error_handling.py"), "--topic", "orders", "--records", str(SERVICES / "orders.jsonl")]
    words += [
        "--http",
        "http://crm" if handling in ("looks_up", "gives_up") else "http://pay",
        f"--env=HANDLING={handling}",
    ]
    return [*words, *SMALL.split(), *options, *["--env=BUG=1"] * has_bug]


def check(result, code, pattern):
    assert (result[0], bool(re.search(pattern, result[1], re.DOTALL))) == (code, True), result[1]


def test_the_send_of_a_dead_letter_gets_faults_and_its_repeat_passes_after_the_fix(sim):
    result = sim(*shop("commits_last", "--faults", "call-refused", has_bug=True))
    check(result, 2, r"^Data was lost.*It has a refusal of send \(orders.DLT\), after the status 503")
    repeat = shlex.split(re.search("repeat: +sim service (.*)", result[1])[1])
    repeat.remove("--env=BUG=1")

    check(sim(*repeat), 0, r"after the status 503[^\n]*\n +send \(orders.DLT\) +not tried +not tried +ok")


def test_a_kill_separates_a_commit_from_the_dead_letter_after_it(sim):
    result = sim(*shop("commits_last", "--aim", f"a kill at commit sent, after {UNAVAILABLE}", has_bug=True))

    check(result, 2, "^Data was lost.*It has a kill at commit sent, after")


def test_a_correct_service_survives_each_fault_on_its_error_path(sim):
    result = sim(*shop("commits_last", "--faults", "kill,stop,calls"))

    check(result, 0, r"after the status 503[^\n]*\n +send \(orders.DLT\)( +(ok|duplicates)){6}\n")


@pytest.mark.parametrize(
    ("handling", "fault", "report", "row"),
    [
        ("looks_up", "a refusal of HTTP call (GET crm:80/customers/…)", "Data was lost", r"GET crm.* not tried"),
        ("retries", UNAVAILABLE, "Data was lost", "1 seeds passed"),
        (
            "reads_again",
            f"a refusal of {CHARGE}",
            "Data was lost.*Cause: [^\n]*an error handler that skips",
            "1 seeds passed",
        ),
        ("backs_off", UNAVAILABLE, "Data was lost", "1 seeds passed"),
        (
            "reconnects",
            f"a slow reply to {CHARGE}",
            "The service does not recover: .*'topic orders.DLT'",
            r"\)[^\n]* ok +not tried\n",
        ),
        ("breaks_circuit", f"no reply to {CHARGE}", "The service does not recover", r"\)[^\n]* ok( +not tried){2}\n"),
    ],
)
@pytest.mark.parametrize("has_bug", [True, False])
def test_a_wrong_handling_of_errors_fails_and_its_corrected_twin_passes(sim, handling, fault, report, row, has_bug):
    result = sim(*shop(handling, "--aim", fault, has_bug=has_bug))

    check(result, 2 * has_bug, f"^{report}" if has_bug else row)
    assert "no aimed fault called" not in result[1]


def test_a_sweep_leaves_a_doubt_about_the_recovery_to_a_run_of_its_own(sim):
    result = sim(*shop("reconnects", "--faults", "call-slow", has_bug=True))

    check(result, 2, "^The service does not recover.*after [1-9] that passed.*It has a slow reply")
    assert "aimed faults in turn: FAILED" not in result[1]


@pytest.mark.parametrize("has_bug", [True, False])
def test_a_random_seed_that_ends_with_dead_letters_is_repeated_with_fresh_inputs(sim, has_bug):
    require(find_redis)
    Path("shop.py").write_text(KEEPS_ITS_CONNECTION)
    words = ["shop.py", "--topic", "orders", "--records", str(SERVICES / "orders.jsonl"), "--redis", "redis://db"]
    options = "--count 30 --seconds 8 --quiet-seconds 3 --nodes 1 --instances 1 --untraced --faults db-restart --seed 1"

    result = sim(*words, *options.split(), *["--env=BUG=1"] * has_bug)

    check(result, 2 * has_bug, "^The service does not recover.*after the last fault" if has_bug else "in dead letters")


@pytest.mark.parametrize("fault", ["a refusal of HTTP call (GET crm:80/customers/…)", "a refusal of send (enriched)"])
def test_an_outcome_of_error_handling_must_be_approved(sim, fault):
    Path("error_handling.outcomes").write_text("[topic orders]\nusual:   topic enriched\n")

    check(sim(*shop("gives_up", "--aim", fault)), 2, "^An outcome is not approved")


def test_a_client_that_outlasts_a_refusal_is_still_retrying(sim):
    result = sim(*shop("retries", "--aim", UNAVAILABLE, "--aim", f"a refusal of {CHARGE}", "--seed", "2000000"))

    check(result, 0, r"charges\) +not tried +not tried +still retrying")


def test_the_name_of_a_fault_counts_and_not_the_number_of_its_seed(sim):
    result = sim(*shop("commits_last", "--aim", "a kill at delivery", "--seed", "1000000", "--junit=ci.xml"))

    check(result, 0, "killed at: +delivery\n")
    assert "seed 1000000, a kill at delivery" in Path("ci.xml").read_text()


def test_a_service_that_has_lost_the_named_moment_gets_all_faults(sim):
    result = sim(*shop("looks_up", "--aim", "a kill at send (orders)", "--seed", "1000001", has_bug=True))

    check(result, 2, "^Data was lost.*no aimed fault called")


def test_a_name_that_no_fault_can_have_is_refused(sim):
    with pytest.raises(SystemExit, match="64"):
        sim(*shop("looks_up", "--aim", "kill"))


READS_A_STORE = """
import os, redis
from kafka import KafkaConsumer, KafkaProducer

consumer = KafkaConsumer("orders", group_id="shop", enable_auto_commit=False)
producer = KafkaProducer(acks="all")
blocked = redis.Redis("blocklist", retry=None)
for order in consumer:
    try:
        if not blocked.sismember("orders", order.value):
            producer.send("accepted", order.value).get()
    except redis.RedisError:
        if "BUG" not in os.environ:
            raise
    consumer.commit()
"""


@pytest.mark.parametrize("has_bug", [True, False])
def test_a_store_that_is_only_read_gets_faults(sim, has_bug):
    require(find_redis)
    Path("shop.py").write_text(READS_A_STORE)
    words = [
        "shop.py",
        "--topic",
        "orders",
        "--records",
        str(SERVICES / "orders.jsonl"),
        "--redis",
        "redis://blocklist",
    ]
    fault = "a refusal of statement (sismember in blocklist)"

    result = sim(*words, *SMALL.split(), "--aim", fault, *["--env=BUG=1"] * has_bug)

    check(result, 2 * has_bug, "^Data was lost" if has_bug else r"in blocklist\) +- +- +ok")


HAS_A_LOGIN = """
import itertools, json, os, sqlite3
from http.server import BaseHTTPRequestHandler, HTTPServer

database = sqlite3.connect(os.environ["DATABASE"], isolation_level=None)
database.execute("create table if not exists orders (number integer primary key, id text)")
database.execute("create table if not exists products (name text)")
numbers = itertools.count(1) if "BUG" in os.environ else itertools.repeat(None)
sessions = set()

class Shop(BaseHTTPRequestHandler):
    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["content-length"])))
        status, token = 201, ""
        if self.path == "/login":
            sessions.add(token := os.urandom(8).hex())
        elif self.headers["x-login"] not in sessions:
            status = 403
        elif self.path == "/products":
            database.execute("insert into products values ('tea')")
        else:
            database.execute("insert or ignore into orders values (?, ?)", (next(numbers), body["id"]))
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps({"value": token} if token else {}).encode())

HTTPServer(("", 8080), Shop).serve_forever()
"""
SYSTEM_WITH_A_LOGIN = """
services:
  shop: {command: python shop.py, environment: {DATABASE: "{home}/shop.db"}}
before:
  - {post: "http://shop:8080/login", body: {user: ann}, keep: {login: value}}
  - {post: "http://shop:8080/products", body: {name: tea}, headers: {X-Login: "{login}"}}
inputs:
  - {post: "http://shop:8080/orders", headers: {X-Login: "{login}"}, samples: [{id: "order-{n}"}]}
"""


@pytest.mark.parametrize("has_bug", [True, False])
def test_the_client_logs_in_again_after_a_restart_and_creates_nothing_twice(sim, has_bug):
    Path("shop.py").write_text(HAS_A_LOGIN)
    Path("system.yaml").write_text(SYSTEM_WITH_A_LOGIN)

    result = sim("system.yaml", *SMALL.split(), "--strict", "--faults", "kill", *["--env=BUG=1"] * has_bug)

    check(result, 2 * has_bug, "^Data was lost" if has_bug else r"response +ok")
