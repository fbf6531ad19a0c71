"""This bench measures what a seed of a user's scenario costs: `python -m tests.bench.scenarios [--seeds N] [--repeat]`.

It runs two correct applications on three nodes with all faults. `billing` is three aiokafka services with 1,000
records. `orders` is the manual's order service, with confluent-kafka, PostgreSQL and a payment provider. The time of a
seed includes that of its database server. With `--repeat`, each seed runs again in another process, in opposite order.
The exit code is 1 if a seed fails or does not repeat.

`--only languages` measures traced services: the processor time for 60 simulated seconds of one life that copies 200
records, on three nodes without faults. `simulator_s` is the part of the nodes and the tracer. `none` has no service.
"""

import argparse
import asyncio
import json
import os
import sys
import time
from functools import partial
from statistics import mean, median

from odradek.sim.testing import simulate
from tests.sim.testing.bugs import bill, with_orders
from tests.sim.testing.languages.examples import EXAMPLES, SERVICES
from tests.sim.testing.order_service import test_order_service

RECORDS = 1000
AIMS_S = {"go": 3, "node": 3, "python": 3, "java": 8, "java with archive": 8}
PYTHON_SERVICE = """
from confluent_kafka import Consumer, Producer
kafka = {"bootstrap.servers": "localhost:9092"}
consumer = Consumer({**kafka, "group.id": "invoicing", "auto.offset.reset": "earliest", "enable.auto.commit": False})
producer = Producer(kafka)
consumer.subscribe(["orders"])
while True:
    if orders := consumer.consume(100, 0.5):
        for order in orders:
            producer.produce("invoices", order.value())
        producer.flush()
        consumer.commit(asynchronous=False)
"""


async def one_life(command, world):
    for topic in ("orders", "invoices"):
        await world.create_topic(topic, 3)
    world.add_user("invoicing", "secret")
    world.produce("orders", [(str(number), json.dumps({"id": f"order-{number}"})) for number in range(200)], 55)
    if command:
        world.spawn(command, env={"KAFKA_PASSWORD": "secret"}, cwd=SERVICES, traced=True)
    await asyncio.sleep(60)
    assert not command or len(await world.read("invoices")) == 200
    world.result = time.process_time()


def measure_languages() -> bool:
    """Print the cost of each language, and return whether all repeat. Of three runs of a seed, the median counts."""
    commands = {"none": [], "python": [sys.executable, "-c", PYTHON_SERVICE]}
    commands |= {name: EXAMPLES[name].command() for name in ("go", "node", "java")}
    commands["java with archive"] = EXAMPLES["java"].quick_command()
    all_repeat = True
    for name, command in commands.items():
        runs = simulate(partial(one_life, command), [0, 0, 0], faults="none")
        _, middle, _ = sorted(runs, key=lambda run: run.processor_s)
        repeats = len({run.digest for run in runs}) == 1
        costs = {"processor_s": round(middle.processor_s, 1), "simulator_s": round(middle.result, 1)}
        print(json.dumps({"service": name, **costs, "aim_s": AIMS_S.get(name), "repeats": repeats}), flush=True)
        all_repeat &= repeats
    return all_repeat


async def billing(world):
    ledger = world.ledger()
    await with_orders(world, bill, ledger, True, orders=RECORDS)
    assert set(ledger) == set(range(RECORDS))


def measure(scenario, seeds: range, repeat: bool) -> dict:
    began = time.perf_counter()
    runs = simulate(scenario, seeds)
    seconds = time.perf_counter() - began
    costs = [run.processor_s for run in runs]
    figures = {
        "seeds": len(runs),
        "different": len({run.digest for run in runs}),
        "processor_s": {"median": round(median(costs), 2), "mean": round(mean(costs), 2), "max": round(max(costs), 2)},
        "cores_used": round(sum(costs) / seconds, 2),
        "cores": os.cpu_count(),
    }
    if repeat:
        again = simulate(scenario, reversed(seeds))[::-1]
        figures["repeated"] = sum(run.digest == second.digest for run, second in zip(runs, again, strict=True))
    return figures


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=50)
    parser.add_argument("--repeat", action="store_true", help="check that each seed repeats in another process")
    parser.add_argument("--only", choices=("billing", "orders", "languages"))
    options = parser.parse_args()
    if options.only == "languages":
        return 0 if measure_languages() else 1

    all_repeat = True
    for name in [options.only] if options.only else ["billing", "orders"]:
        scenario = billing if name == "billing" else partial(test_order_service.scenario, "")
        figures = measure(scenario, range(options.seeds), options.repeat)
        print(json.dumps({"scenario": name, "postgres": name == "orders", **figures}), flush=True)
        all_repeat &= figures.get("repeated", options.seeds) == options.seeds
    return 0 if all_repeat else 1


if __name__ == "__main__":
    sys.exit(main())
