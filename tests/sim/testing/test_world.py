"""What a scenario can do to its services, and the promises that it gets."""

import asyncio
import queue
import re
import select
import socket
import threading
import time
from contextlib import suppress
from functools import partial

import pytest
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition

from odradek.sim.testing import PromiseBroken, ScenarioFailed, simulate
from tests.sim.testing.shared_search import SharedSearch


@pytest.fixture(scope="module")
def search():
    scenarios = {service: partial(by_hand, service) for service in (ticking, ticking_in_a_thread)}
    scenarios[skipping] = partial(consumed_by, skipping)
    others = (
        backlog,
        documents,
        spinners,
        checking_nothing,
        twice,
        idle,
        behind_an_open_transaction,
        unawaited_producer,
    )
    return SharedSearch(scenarios | {scenario: scenario for scenario in others}, seconds=1)


async def ticking(log, word):
    try:
        while True:
            log.append(word)
            await asyncio.sleep(1)
    finally:
        log.append("finally")


def ticking_in_a_thread(log, word):
    try:
        while True:
            log.append(word)
            time.sleep(1)
    finally:
        log.append("finally")


async def by_hand(service, world):
    await world.create_topic("t")
    await world.produce("t", [("key", "value"), None])
    assert [(record.key, record.value) for record in await world.read("t")] == [(b"key", b"value"), (None, None)]
    log = []
    one = world.spawn(service, log, "old")
    await asyncio.sleep(0.5)
    one.pause(10)
    await asyncio.sleep(9)
    assert log == ["old"]
    one.kill(down_s=1)
    await asyncio.sleep(1.6)
    assert (log, one.lives) == (["old", "old"], 2)
    one.upgrade(service, log, "new")
    await asyncio.sleep(1.6)
    assert log == ["old", "old", "finally", "new"]


@pytest.mark.parametrize("service", [ticking, ticking_in_a_thread])
def test_a_kill_runs_no_finally_and_a_stop_does(service, search):
    assert search.passed(service)


async def backlog(world):
    """Two producers at one moment; the first has more for each partition than a broker takes in one batch."""
    large, small = [b"%03d" % number + bytes(10_000) for number in range(300)], [b"a", b"b", b"c"]
    await world.create_topic("t", 2)
    await asyncio.gather(world.produce("t", large, seconds=0), world.produce("t", small, seconds=0))
    values = [record.value for record in await world.read("t")]
    assert [value for value in values if len(value) > 1] == large[::2] + large[1::2]
    assert [value for value in values if len(value) == 1] == [b"a", b"c", b"b"]


def test_a_backlog_is_written_once_and_in_order(search):
    assert search.passed(backlog)


async def documents(world):
    await world.create_topic("t")
    await world.produce("t", [{"item": "thé"}, (7, [1]), ("gone", None)], seconds=0)
    records = [(record.key, record.json()) for record in await world.read("t")]
    assert records == [(None, {"item": "thé"}), (b"7", [1]), (b"gone", None)]


def test_what_is_neither_bytes_nor_text_is_written_and_read_as_json(search):
    assert search.passed(documents)


def spinning(how, ended):
    """Each of these loops would never end if it took no simulated time."""
    inbox, (reader, writer) = queue.Queue(), socket.socketpair()
    reader.setblocking(False)
    threading.Timer(4, lambda: (inbox.put(1), writer.send(b"x"))).start()
    deadline = time.monotonic() + 4
    attempts = {
        "clock": lambda: time.monotonic() > deadline,
        "queue": inbox.get_nowait,
        "select": lambda: select.select([reader], [], [], 0)[0],
        "recv": lambda: reader.recv(1),
        "sleep": lambda: time.sleep(0) or inbox.queue,
    }
    while how not in ended:
        with suppress(queue.Empty, BlockingIOError):
            if attempts[how]():
                ended.add(how)


async def spinners(world):
    await world.create_topic("t")
    await world.produce("t", "x", seconds=0)
    loops, ended = {"clock", "queue", "select", "recv", "sleep"}, set()
    for how in sorted(loops):
        world.spawn(spinning, how, ended)
    await asyncio.sleep(3)
    assert not ended
    await asyncio.sleep(2)
    assert ended == loops


def test_a_service_that_spins_lets_time_pass(search):
    assert search.passed(spinners)


async def behind_an_open_transaction(world):
    await world.create_topic("t")
    producer = AIOKafkaProducer(transactional_id="abandoned", transaction_timeout_ms=30_000)
    await producer.start()
    await producer.begin_transaction()
    await producer.send_and_wait("t", b"open")
    began = time.monotonic()
    assert await world.read("t") == []
    assert time.monotonic() - began < 1

    await world.produce("t", "aa", seconds=0)
    with pytest.raises(PromiseBroken, match=r"cannot read t-0 0\.\.2: a transaction is still open after 5 s"):
        await world.read("t", stall_s=5)
    await world.nothing_twice("t")


async def unawaited_producer(world):
    await world.create_topic("t", config={"max.message.bytes": "1000"})
    await world.produce("t", ["x"], seconds=0)
    world.produce("t", [bytes(2000)], seconds=0)
    await asyncio.sleep(1)


async def skipping(servers):
    async with AIOKafkaConsumer(bootstrap_servers=servers, group_id="g", auto_commit_interval_ms=100) as consumer:
        consumer.assign([TopicPartition("t", 0)])
        consumer.seek(TopicPartition("t", 0), 2)
        async for _ in consumer:
            pass


async def crashing(servers):
    raise KeyError("<b>no such customer")


async def consumed_by(service, world):
    await world.create_topic("t")
    await world.produce("t", "abcda")
    world.spawn(service, world.bootstrap_servers)
    await world.settled("g", stall_s=10)


async def twice(world):
    await world.create_topic("t")
    await world.produce("t", "abcda")
    await world.nothing_twice("t")


async def checking_nothing(world):
    await world.create_topic("t")
    await world.create_topic("out")
    async with AIOKafkaProducer() as producer:
        await producer.send_and_wait("t", b"x")
    world.spawn(crashing, world.bootstrap_servers)
    await world.settled("g")
    await world.nothing_twice("out")
    await world.read("t")


def test_a_check_that_saw_nothing_is_a_warning(search):
    warnings = search.passed(checking_nothing).warnings

    assert [warning.partition(",")[0] for warning in warnings] == [
        "settled checked nothing",
        "nothing_twice checked nothing",
        "crashing-1 crashed whenever it was started: KeyError: '<b>no such customer'",
    ]


async def idle(world):
    await world.create_topic("t")


@pytest.mark.parametrize(
    ("scenario", "text"),
    [
        (skipping, r"nothing skipped: no member of g received t-0 0\.\.1"),
        (
            twice,
            r"nothing twice in the output: 1 records of t are duplicates; \(None, b'a'\) is in t-0 at 0 and t-0 at 4",
        ),
        (idle, "no record was acknowledged"),
        (behind_an_open_transaction, "nothing twice in the output: 1 records of t are duplicates"),
        (unawaited_producer, "writing to t: MESSAGE_TOO_LARGE"),
    ],
    ids=["skipped", "twice", "idle", "hidden", "unwritten"],
)
def test_a_promise_needs_no_assertion(scenario, text, search):
    assert re.search(text, search.report(scenario)), search.report(scenario)


def test_a_stall_is_reported_with_the_crash_whose_text_stays_text_in_the_timeline():
    text = r"(?s)no partition stalls: .* t-0 0\.\.4.*crashing-1#1 ended with KeyError"

    with pytest.raises(ScenarioFailed, match=text) as failure:
        simulate(partial(consumed_by, crashing), [0], faults="none", nodes=1, seconds=1)

    assert "<b>" not in failure.value.timeline.read_text()
