"""`sim service` runs a service traced, untraced or in real time."""

import os
import re
import select
import socket
import sys
from contextlib import ExitStack
from functools import partial

import pytest

from odradek.io.testing import Cluster, held_port
from odradek.sim.main import BAD_COMMAND, main
from odradek.sim.testing import ScenarioFailed, simulate
from odradek.sim.testing.command.setup import mechanism
from odradek.sim.testing.network.security.certificates import issuer
from odradek.sim.testing.real.databases import RealPostgres, RealRedis
from odradek.sim.testing.real.owners import owning_session
from odradek.sim.testing.real.relayed_stage import RelayedStage
from odradek.sim.testing.real.stage import in_real_time
from odradek.sim.testing.scenarios.runs import Run, Setup
from odradek.sim.testing.services.faults import Fault
from odradek.sim.testing.stores.installation import find_postgres, find_redis
from odradek.sim.testing.traced.probe import why_impossible
from tests.sim.testing.databases.cases import require
from tests.sim.testing.languages.examples import COMMITTED_TOO_EARLY
from tests.support.peers import unavailable

SERVICE = """
import os, time
from confluent_kafka import Consumer, Producer

kafka = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "security.protocol": "SSL"}
%s
timeouts = {"session.timeout.ms": 6000, "heartbeat.interval.ms": 2000}
consumer = Consumer({**kafka, **timeouts, "group.id": "invoicing", "enable.auto.commit": False})
producer = Producer(kafka)
consumer.subscribe(["orders"])
while True:
    if orders := [order for order in consumer.consume(10, 0.5) if not order.error()]:
        if "BUG" in os.environ:
            consumer.commit(asynchronous=False)
        for order in orders:
            producer.produce("invoices", order.value())
        producer.flush()
        if "BUG" not in os.environ:
            consumer.commit(asynchronous=False)
"""
REGISTERS_WITH_A_LIBRARY = """
import mimetypes
assert ".order" not in mimetypes.suffix_map, "a library has kept the state of another life"
mimetypes.suffix_map[".order"] = ".json"
"""
USES_ITS_REAL_ID = """
kafka["client.id"] = os.readlink("/proc/self")
"""
PINS_ITS_AUTHORITY = """
import ssl, urllib.request
urllib.request.urlopen("https://settings.example", context=ssl.create_default_context(cadata=os.environ["PINNED"]))
"""
COMMAND = """service --topic orders --records samples --output invoices --count 8 --partitions 1 --nodes 1 --instances 1
    --seconds 2 --quiet-seconds 2"""


@pytest.fixture
def sim_service(tmp_path, monkeypatch, capsys):
    def run(options, preamble=""):
        (tmp_path / "service.py").write_text(SERVICE % preamble)
        try:
            code = main(f"{COMMAND} {options}".split())
        except SystemExit as ending:
            code = ending.code
        return code, "".join(capsys.readouterr())

    monkeypatch.chdir(tmp_path)
    (tmp_path / "samples").write_text('{"id": "order-{n}"}\n')
    (tmp_path / "start.sh").write_text(f'echo "starting at $(date)" | cat\nsleep 1\n"{sys.executable}" service.py\n')
    return run


@pytest.fixture
def tracing():
    if reason := why_impossible():
        unavailable(reason)


@pytest.fixture
def no_tracing(monkeypatch):
    monkeypatch.setattr(mechanism, "why_impossible", lambda: "ptrace is forbidden")


def test_a_start_script_runs_and_its_seed_is_reported_if_it_does_not_repeat(sim_service, tracing):
    code, output = sim_service("--faults none --seeds 2 -- sh start.sh", USES_ITS_REAL_ID)

    assert (code, "warning:     seed 0 does not repeat" in output) == (0, True), output


def test_python_is_traced_so_that_no_library_keeps_state_across_a_kill(sim_service, tracing):
    code, output = sim_service("--seed 1000000 service.py", REGISTERS_WITH_A_LIBRARY)

    assert (code, "--untraced" in output) == (0, False), output


def test_python_that_works_only_untraced_gets_that_advice_and_stays_traced(sim_service, tracing, monkeypatch):
    monkeypatch.setenv("PINNED", issuer(is_simulated=False).authority_pem().decode())

    code, output = sim_service("--faults none --seeds 1 --http https://settings.example service.py", PINS_ITS_AUTHORITY)

    assert (code, "with --untraced, Python code needs no certificate" in output) == (3, True), output


def test_python_falls_back_where_tracing_is_impossible(sim_service, no_tracing):
    code, output = sim_service("--faults none --seeds 1 service.py")

    assert (code, "as with --untraced: ptrace is forbidden" in output) == (0, True), output
    assert output.index("your real files") < output.index("starting the service")


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ("-- sh start.sh", "(ptrace is forbidden): use `sim service --real`"),
        ("--untraced -- sh start.sh", "--untraced runs only Python"),
        ("-- ./start.sh", "./start.sh is not executable"),
        ("-- no-such-program --flag", "no-such-program"),
        ("--user shop service.py", "--user takes NAME:PASSWORD"),
        ("--real --cluster-address kafka.invalid:9092 service.py", "would reach the real kafka.invalid:9092"),
        ("--real --faults node-slow service.py", "--real has only these faults"),
    ],
)
def test_what_cannot_run_is_refused_at_once(sim_service, no_tracing, options, text):
    code, output = sim_service(options)

    assert (code, text in output) == (BAD_COMMAND, True), output


def test_real_time_refuses_an_address_at_which_another_server_listens(sim_service):
    with socket.create_server(("127.0.0.1", 0)) as other:
        code, output = sim_service(f"--real --cluster-address localhost:{other.getsockname()[1]} service.py")

    assert (code, "--real cannot listen on" in output) == (BAD_COMMAND, True), output


def test_real_time_finds_and_explains_a_loss_through_tls(sim_service):
    with held_port() as held:
        options = f"--real --cluster-address localhost:{held.getsockname()[1]} --env BUG=1 --env CA={{ca}}"
        options += " --seed 1000000"
        options += " --quiet-seconds 10"  # A service that waits for the processor must not seem to have finished.
        code, output = sim_service(f"{options} service.py", 'kafka["ssl.ca.location"] = os.environ["CA"]')

    assert (code, bool(re.match(COMMITTED_TOO_EARLY, output, re.DOTALL))) == (2, True), output


STORES_AND_CALLS = """
import os, time, urllib.request, psycopg, redis
with psycopg.connect(os.environ["POSTGRES"]) as database:
    database.execute("create table payments as select 7 as id; insert into payments values (8)")
redis.Redis.from_url(os.environ["REDIS"]).set("total", 15)
urllib.request.build_opener(urllib.request.ProxyHandler({})).open(os.environ["WEB"], b"paid")
"""


async def with_real_servers(urls, world):
    stage = world.take_controls().stage
    postgres = await stage.start_database(RealPostgres, urls["POSTGRES"])
    redis = await stage.start_database(RealRedis, urls["REDIS"])
    world.serve_http(urls["WEB"], lambda request: {})
    world.spawn(["sleep", "600"], name="bystander")
    service = world.spawn([sys.executable, "-c", STORES_AND_CALLS], env=urls)
    await world.eventually(lambda: not service.running)
    for database in (postgres, redis):
        await database.strike(Fault(0, "db-restart", 0, 0, 0), [])
    world.result = await postgres.query("select id from payments"), await redis.command("GET", "total")


def test_real_time_attributes_commits_and_calls_and_its_databases_survive_a_crash():
    require(find_postgres)
    require(find_redis)
    schemes = {"POSTGRES": "postgresql://shop@", "REDIS": "redis://", "WEB": "https://"}
    with ExitStack() as stack:
        ports = {name: stack.enter_context(held_port()).getsockname()[1] for name in schemes}
        urls = {name: f"{scheme}127.0.0.1:{ports[name]}" for name, scheme in schemes.items()}

        run = in_real_time(partial(with_real_servers, urls), Setup((), 1, 1, {}), Run(0, ()), Cluster, RelayedStage)

    assert (run.failure, run.result) == ("", ([(7,), (8,)], "15")), run.events
    assert [event.who for event in run.events if event.changes] == ["service-1#1"] * 3


def test_a_connection_is_attributed_to_the_session_that_has_opened_it():
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as client:
        owner_among = partial(owning_session, client.getsockname()[1])

        assert (owner_among([-1, os.getsid(0)]), owner_among([-1])) == (os.getsid(0), None)


async def expects_no_loss(world):
    await world.nothing_lost()


def test_a_scenario_in_real_time_cannot_pass_a_check_that_sees_nothing():
    with pytest.raises(ScenarioFailed, match="nothing_lost cannot see the requests"):
        simulate(expects_no_loss, [0], faults="none", nodes=1, real=Cluster)


async def prepares_a_poller(world):
    (getattr(select, "epoll", None) or select.kqueue)().close()
    await world.create_topic("orders")
    await world.produce("orders", ["tea"], seconds=0)


def test_a_poller_that_is_never_used_as_in_celery_is_no_foreign_event_loop():
    assert simulate(prepares_a_poller, [0], faults="none", nodes=1)
