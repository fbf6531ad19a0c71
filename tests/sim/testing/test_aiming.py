"""A scenario can aim a fault at a node and at a moment, and seeds draw long outages."""

import asyncio
import time

import pytest

from odradek.sim.testing import PromiseBroken, simulate
from odradek.sim.testing.services.faults import OUTAGE, SETS, draw
from tests.sim.testing.aimed_bugs import IDS, start, store


async def accepts_connections(node):
    try:
        _, writer = await asyncio.open_connection(node, 9092)
    except OSError:
        return False
    writer.close()
    return True


async def coordinator_is_down_for_a_minute(world):
    await start(world)
    ledger = world.ledger()
    service = world.spawn(store, world.bootstrap_servers, ledger, {}, {})
    await world.wait_for("commit", service)
    coordinator = await world.coordinator("billing")
    began = time.monotonic()

    world.stop_node(coordinator, 2, fault="node-kill")  # Its restart must not end the outage.
    outage = world.stop_node(coordinator, at=1)
    await asyncio.sleep(50)

    assert not await accepts_connections(coordinator)
    assert await world.coordinator("billing") != coordinator
    assert await world.leader("orders") != coordinator
    await world.settled("billing")
    assert outage.done()
    assert time.monotonic() - began >= 60
    assert await accepts_connections(coordinator)
    assert set(ledger) == set(IDS)


def test_a_node_stays_down_for_a_minute_and_returns():
    simulate(coordinator_is_down_for_a_minute, [0], faults="none")


async def aiming_at_the_only_node(world):
    await start(world, seconds=0)
    with pytest.raises(ValueError, match="there is no node 'n2': use n1"):
        world.stop_node("n2")
    with pytest.raises(ValueError, match="no fault of a node is called 'kill'"):
        world.stop_node("n1", fault="kill")
    with pytest.raises(ValueError, match="seconds is a time from 0 to 1200 seconds, not -1"):
        world.stop_coordinator("billing", -1)
    with pytest.raises(ValueError, match="no moment is called 'comit'"):
        await world.wait_for("comit")
    with pytest.raises(ValueError, match="there is no partition orders-1"):
        await world.leader("orders", 1)
    with pytest.raises(TimeoutError, match="no commit of any service came within 1 s"):
        await world.wait_for("commit", timeout_s=1)
    with pytest.raises(PromiseBroken, match="not within 2 s"):
        await world.eventually(lambda: False, timeout_s=2)

    outage = world.stop_coordinator("billing", 5, at=2)
    await asyncio.sleep(1.9)
    assert await accepts_connections("n1")
    await asyncio.sleep(2)
    assert not await accepts_connections("n1")
    await outage
    await world.eventually(lambda: accepts_connections("n1"), timeout_s=5)


def test_an_aim_is_checked_and_strikes_at_its_time():
    simulate(aiming_at_the_only_node, [0], faults="none", nodes=1)


def test_some_seeds_draw_an_outage_and_keep_their_other_faults():
    without = tuple(kind for kind in SETS["all"] if kind != OUTAGE)
    drawn = [draw(seed, SETS["all"], 15) for seed in range(200)]
    outages = [fault for faults in drawn for fault in faults if fault.kind == OUTAGE]

    assert 10 < len(outages) < 50
    assert min(fault.ms for fault in outages) >= 30_000
    for seed, faults in enumerate(drawn):
        assert tuple(fault for fault in faults if fault.kind != OUTAGE) == draw(seed, without, 15)


def test_every_seed_has_a_fault_of_the_chosen_kinds():
    kinds = ("node-kill", "node-stop")

    drawn = {frozenset(fault.kind for fault in draw(seed, kinds, 6)) for seed in range(50)}

    assert drawn == {frozenset(kinds[:1]), frozenset(kinds[1:]), frozenset(kinds)}
