"""A life of a service is like a process: it has its own modules and surroundings, and a kill releases what it holds."""

import asyncio
import concurrent.futures
import datetime
import fcntl
import os
import random
import sqlite3
import sys
import threading
import time
import uuid
from contextlib import closing
from functools import partial
from pathlib import Path
from unittest import mock

import pydantic
import pytest

from odradek.sim.testing import simulate
from tests.sim.testing.application import archive, database

QUIET = {"seeds": [0], "faults": "none", "nodes": 1}
APPLICATION = Path(archive.__file__).parent


async def one_record(world):
    await world.create_topic("t")
    await world.produce("t", ["x"], seconds=0)


async def restart(service):
    await asyncio.sleep(0.5)
    service.kill(down_s=0)
    await asyncio.sleep(0.5)


async def fresh_and_shared(world):
    await one_record(world)
    seen = []
    with mock.patch("tests.sim.testing.application.archive.currency", lambda: "EUR"):
        first = world.spawn(archive.collect, seen, archive.Order(1))
        world.spawn(archive.collector.run, seen, env={"REGION": "north"})
        await restart(first)

    assert seen == [("EUR", 1, True), ("north", 1), ("EUR", 1, True)]
    assert archive.WRITTEN == [1, 1]
    assert archive.starts == 2
    assert database.rows() == [1, 1]
    assert archive.REGION == "nowhere"


def test_each_life_has_fresh_modules_but_for_what_the_scenario_uses():
    with pytest.warns(UserWarning, match="survives the end of a service") as warnings:
        simulate(fresh_and_shared, **QUIET)

    assert {str(warning.message).split()[0].rpartition(".")[2] for warning in warnings} == {
        "WRITTEN",
        "starts",
        "TABLES",
    }


PENDING = []


def with_a_global_of_the_scenario(ledger):
    PENDING.append(1)
    ledger.append(1)
    time.sleep(1000)


async def shared_module(world):
    await one_record(world)
    await restart(world.spawn(with_a_global_of_the_scenario, []))


def test_a_global_of_the_scenario_that_survives_a_kill_is_a_warning():
    with pytest.warns(UserWarning, match="test_lives.PENDING has changed") as warnings:
        simulate(shared_module, **QUIET)

    assert len(warnings) == 1


async def entry_points(world):
    await one_record(world)
    log = world.ledger()
    options = {"env": {"LOG": log}}
    services = [
        world.spawn(APPLICATION / "worker.py", "script", **options),
        world.spawn("tests.sim.testing.application.worker", "module", **options),
        world.spawn("python -u worker.py command", cwd=APPLICATION, **options),
    ]
    await asyncio.sleep(1)
    assert [service.name for service in services] == ["worker-1", "worker-2", "worker-3"]
    assert list(log) == [[word, "__main__", 1, True] for word in ("script", "module", "command")]
    assert "LOG" not in os.environ
    assert os.getcwd() != str(APPLICATION)

    services[0].stop(down_s=100)  # It has no handler for SIGTERM, so nothing of it runs again.
    await asyncio.sleep(15)
    assert list(log)[3:] == ["thread", "thread", "atexit", "atexit"]
    assert not any(service.running for service in services)

    by_name = world.spawn("tests.sim.testing.application.archive:exit_at_once", 3)
    await asyncio.sleep(2)
    assert by_name.lives == 2
    for code, text in (("nothing.py", "no script nothing.py"), ("no_such.module", "no module no_such"), ("", "empty")):
        with pytest.raises(ValueError, match=text):
            world.spawn(code)


def test_a_script_a_module_and_a_command_run_as_in_production():
    with pytest.warns(UserWarning, match="archive-1 crashed whenever it was started: SystemExit: 3"):
        simulate(entry_points, **QUIET)


def holding_everything(home, lock, log):
    with open(f"{home}/lock", "w") as lock_file, open(f"{home}/data", "a") as data:
        fcntl.flock(lock_file, fcntl.LOCK_EX)
        with lock:
            data.write("buffered")
            database = sqlite3.connect(f"{home}/db")
            database.executescript("create table if not exists t (n, at default current_timestamp); -- no rows")
            database.execute("insert into t (n) values ('uncommitted')")
            log.append("holds")
            time.sleep(1000)


def writing_a_row(home):
    with closing(sqlite3.connect(f"{home}/db", timeout=60)) as database, database:
        database.execute("insert into t (n) values ('waited')")


async def resources(world):
    await one_record(world)
    log = []
    arguments = world.home, threading.Lock(), log
    first, second = [world.spawn(holding_everything, *arguments) for _ in range(2)]
    await asyncio.sleep(1)
    world.spawn(writing_a_row, world.home)
    await asyncio.sleep(10)
    assert log == ["holds"]
    first.kill(down_s=1000)
    await asyncio.sleep(1)
    assert log == ["holds", "holds"]
    second.kill(down_s=1000)
    await asyncio.sleep(1)
    ((value, written_at),) = sqlite3.connect(f"{world.home}/db").execute("select * from t")
    assert value == "waited"
    assert 0 < time.time() - datetime.datetime.fromisoformat(f"{written_at}Z").timestamp() < 4
    assert Path(world.home, "data").read_text() == ""


def test_a_kill_releases_locks_and_transactions_and_loses_what_was_buffered():
    assert len(simulate(resources, **QUIET)) == 1


class Stamped(pydantic.BaseModel):
    at: datetime.datetime = pydantic.Field(default_factory=datetime.datetime.now)


class Job:
    __slots__ = ("number",)

    def __init__(self, number):
        self.number = number


AT_IMPORT = random.Random().random(), uuid.uuid4()


async def clocks_and_randomness(world):
    await asyncio.sleep(30)
    now = time.time()
    assert Stamped().at == datetime.datetime.fromtimestamp(now)
    assert datetime.date.today() == datetime.date.fromtimestamp(now)
    assert (time.gmtime(), time.strftime("%c")) == (time.gmtime(now), time.strftime("%c", time.localtime(now)))

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        futures = [pool.submit(int, number) for number in range(50)]
    completed = [future.result() for future in concurrent.futures.as_completed(futures)]
    jobs = [job.number for job in set(map(Job, range(300)))]
    in_sql = sqlite3.connect(":memory:").execute("select random(), strftime('%s %f', 'now')").fetchone()
    await world.create_topic("t")
    await world.produce("t", [repr((AT_IMPORT, random.Random().random(), uuid.uuid1(), completed, jobs, in_sql))], 0)


def test_clocks_randomness_and_the_order_of_sets_repeat_in_another_process():
    other, first = simulate(clocks_and_randomness, [1, 0], faults="none", nodes=1)
    (again,) = simulate(clocks_and_randomness, **QUIET)

    assert other.digest != first.digest == again.digest


def writing_outside(path):
    Path(path).write_text(sys.argv[0])


async def outside(path, world):
    await one_record(world)
    world.spawn(writing_outside, path)
    await asyncio.sleep(1)


def test_a_file_that_all_seeds_share_is_a_warning(tmp_path):
    with pytest.warns(UserWarning, match=f"writes the file .*state, at {__file__}:.*keep it in world.home"):
        simulate(partial(outside, tmp_path / "state"), **QUIET)
