"""`python scenarios.py NAME...` runs each named scenario twice with one seed, and prints each run as a line of JSON.

All share one search, because its start is expensive in the guest. The programs are in the working directory.
"""

import json
import shlex
import sys
import traceback
from pathlib import Path

from odradek.sim.testing import simulate
from odradek.sim.testing.observing.observed import OUTPUT
from odradek.sim.testing.stores.description import StoreDescription, parse_url
from odradek.sim.testing.stores.mysql import MySqlDialect
from odradek.sim.testing.stores.proxy import SimulatedProxy
from odradek.sim.testing.stores.server import Server


async def output_of(world, *commands):
    services = [world.spawn(shlex.split(command)) for command in commands]
    await world.eventually(lambda: not any(service.running for service in services), 10)
    return "\n".join(sorted(event.text for event in world._stage.observed.events if event.kind == OUTPUT))


async def counter(world):
    return await output_of(world, "./processor counter")


async def processor(world):
    return await output_of(world, "./processor restart", "./processor addresses", "./processor exclusive")


async def spinning(world):
    return await output_of(world, "./spinning plain", "./spinning locking", "./spinning counting")


async def java(world):
    await world.create_topic("greetings")
    return await output_of(world, "java -cp java:java/* Greeting")


async def python(world):
    """This returns the outcome of each case of tests/sim/testing/traced/program.py."""
    world.expose_cluster("kafka-1.example:9092")
    world.refuse_connections("kafka-1.example:9")
    results = Path(world.home, "results")
    program = str(Path("traced/program.py").absolute())
    service = world.spawn(program, results, "../traced/x86_64.py", cwd="users", private_files=True)
    await world.eventually(lambda: not service.running, 200)
    return results.read_text()


async def redis(world):
    server = world.redis()
    await server.command("SADD", "items", "tea", "milk", "rice", "salt")
    return f"stored {await server.command('SMEMBERS', 'items')} at {await server.command('TIME')}"


async def mariadb(world):
    """The first run leaves the empty database in the working directory, so the host can prepare it for the guest."""
    store = StoreDescription("db", parse_url("mariadb://db/shop"), "create table items (name text, weight double)")
    proxy = SimulatedProxy("db", store.url.address, world._stage.observed, MySqlDialect)
    server = Server([store], proxy, world._stage, world.home)
    await server.start(Path.cwd())
    await output_of(world, """mariadb --no-defaults -h db -e "insert into shop.items values ('tea', rand())" """)
    return f"stored {await server.rows()}"


SCENARIOS = (counter, processor, spinning, java, python, redis, mariadb)
"""The position of a scenario is its seed."""


async def scenario_of_seed(world):
    try:
        world.result = await SCENARIOS[world.seed](world)
    except Exception:
        world.result = traceback.format_exc()
    await world.create_topic("proof")  # A run without any record would fail.
    await world.produce("proof", ["done"], seconds=0)


if __name__ == "__main__":
    seeds = [seed for seed, scenario in enumerate(SCENARIOS) if scenario.__name__ in sys.argv[1:]]
    for run in simulate(scenario_of_seed, sorted(2 * seeds), faults="none", nodes=1, shrink=False):
        name = SCENARIOS[run.seed].__name__
        print(f"{name} took {run.processor_s:.1f} s")
        print(json.dumps({"name": name, "result": run.result, "digest": run.digest, "warnings": run.warnings}))
