"""This package tests your own services against a simulated cluster with seeded faults: `simulate(scenario, seeds)`.

`docs/using/simulation.md` is the tutorial.
"""

from odradek.sim.testing.databases.database import QueryError
from odradek.sim.testing.databases.postgres import Postgres
from odradek.sim.testing.databases.redis import Redis
from odradek.sim.testing.http_stand_in import HttpRequest, HttpStandIn
from odradek.sim.testing.ledger import Ledger
from odradek.sim.testing.observed import Message
from odradek.sim.testing.runs import Run
from odradek.sim.testing.services import Service
from odradek.sim.testing.simulation import ScenarioFailed, simulate
from odradek.sim.testing.world import PromiseBroken, World

__all__ = [
    "HttpRequest",
    "HttpStandIn",
    "Ledger",
    "Message",
    "Postgres",
    "PromiseBroken",
    "QueryError",
    "Redis",
    "Run",
    "ScenarioFailed",
    "Service",
    "World",
    "simulate",
]
