"""The table of round trips (`tests/io/round_trips`) against Apache Kafka: each command works, and shares its trips."""

from odradek.io.testing import Broker
from tests.io.round_trips.table import FEW, ROWS, SETTINGS, measure, problem_of
from tests.support.apache_kafka import ApacheKafka

MANY = 150
"""This is more than one batch. Kafka takes long to create the files of more topics."""
PATIENT = {"broker.session.timeout.ms": "60000", "controller.quorum.fetch.timeout.ms": "60000"}
"""A busy machine must cause no election."""


def test_the_commands_and_pages_work_and_their_round_trips_do_not_grow(tmp_path_factory):
    outcomes = []
    for size in (FEW, MANY):
        with ApacheKafka(SETTINGS | PATIENT) as kafka, Broker(durability="interval") as target:
            home = tmp_path_factory.mktemp("kafka")
            outcomes.append(measure(kafka.bootstrap_servers, target.bootstrap_servers, size, home, is_odradek=False))
    few, many = outcomes

    problems = {row.name: problem_of(row, few[row.name], many[row.name]) for row in ROWS if not row.needs_odradek}

    assert {name: problem for name, problem in problems.items() if problem} == {}
