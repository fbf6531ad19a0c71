"""Services that keep their state in globals."""

import asyncio
import os
from typing import NamedTuple

from tests.sim.testing.application import database

REGION = os.environ.get("REGION", "nowhere")
BUFFER = []
WRITTEN = []
starts = 0


class Order(NamedTuple):
    number: int


def currency():
    return "USD"


async def collect(seen, order):
    global starts  # noqa: PLW0603 - this is what the test is about
    starts += 1
    BUFFER.append(order)
    WRITTEN.append(order.number)
    database.TABLES["orders"].append(order.number)
    seen.append((currency(), len(BUFFER), isinstance(order, Order)))
    await asyncio.sleep(1000)


class Collector:
    async def run(self, seen):
        BUFFER.append(None)
        seen.append((REGION, len(BUFFER)))


collector = Collector()


def exit_at_once(code):
    os._exit(code)
