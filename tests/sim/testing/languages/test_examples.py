"""These are a few rows of the table of services in other languages (`table.py`). All three use TLS and a login."""

import re
import shlex
from functools import partial

import pytest

from odradek.sim.testing import ScenarioFailed, simulate
from odradek.sim.testing.traced.probe import why_impossible
from tests.sim.testing.languages.examples import EXAMPLES, SERVICES, java
from tests.support import go
from tests.support.peers import unavailable


@pytest.fixture(autouse=True)
def tracing():
    if reason := why_impossible():
        unavailable(reason)


@pytest.mark.usefixtures("one_core")
def test_the_command_finds_explains_and_repeats_the_bug_of_the_go_service():
    example = EXAMPLES["go"]

    done = example.test(["--env", "BUG=1", "--seed", "1000000"])

    assert example.is_explained(done), done.stdout + done.stderr
    assert re.search(
        f"repeat: .* --aim 'a kill at commit sent' --seed 1000000 -- {re.escape(shlex.join(example.command()))}\n",
        done.stdout,
    )


async def killed_at_its_last_commit(command, world):
    """This scenario starts the service only once, where `sim service` would start it six times."""
    await world.create_topic("orders")
    await world.create_topic("invoices")
    world.add_user("invoicing", "secret")
    await world.produce("orders", [("alice", f'{{"id": "order-{n}"}}') for n in range(10)], seconds=0)
    service = world.spawn(command, env={"BUG": 1, "KAFKA_PASSWORD": "secret"}, cwd=SERVICES)
    await world.settled("invoicing")
    world.produce("orders", [("alice", '{"id": "order-10"}')], seconds=0)
    await world.wait_for("commit-sent")
    await service.kill_after_sending(down_s=600)
    await world.settled("invoicing")
    await world.nothing_lost("invoices")


@pytest.mark.parametrize("name", ["node", "java"])
@pytest.mark.usefixtures("one_core")
def test_a_scenario_finds_explains_and_repeats_the_bug(name):
    with pytest.raises(ScenarioFailed, match=r"(?s)order-10.*Cause: \S+ committed past it") as failure:
        simulate(partial(killed_at_its_last_commit, EXAMPLES[name].command()), [0], faults="none", nodes=1)

    assert "took other steps" not in str(failure.value)


async def stalls_at_its_second_record(command, world):
    await world.create_topic("orders")
    await world.produce("orders", ["first", "second"], seconds=0)
    world.spawn(command)
    await world.settled("stalling", stall_s=15)


@pytest.mark.parametrize(
    ("command", "frames"),
    [
        (lambda: [str(go.built("stalling"))], r"goroutine 1 \[sync.Mutex.Lock\]\n.* main.book \(main.go:16\)"),
        (
            lambda: java("Stalling", "kafka", "kafka-clients|slf4j-api"),
            r'"main"\n.* Stalling.book \(Stalling.java:13\)',
        ),
    ],
    ids=["go", "java"],
)
@pytest.mark.usefixtures("one_core")
def test_a_stall_shows_where_the_service_stands(command, frames):
    with pytest.raises(ScenarioFailed, match=rf"Where service-1#1 stands:\n.*{frames}") as failure:
        simulate(partial(stalls_at_its_second_record, command()), [0], faults="none", nodes=1)

    assert "ended with" not in str(failure.value)
