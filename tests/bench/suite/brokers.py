"""This module starts each broker of the suite as a user's tests would, and as a new program."""

import subprocess
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

from odradek.io.testing import Broker
from tests.bench import go_programs
from tests.bench.versus import builds
from tests.bench.versus.brokers import KAFKA_FLAGS
from tests.support.apache_kafka import ApacheKafka
from tests.support.jvm import jars
from tests.support.releases import Command

TESTCONTAINERS = {
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.num.partitions": "1",
    "log.flush.interval.messages": str(2**63 - 1),
}
"""What Testcontainers sets in its Kafka, beside the single replicas of the internal topics."""


class Started(NamedTuple):
    servers: str
    pid: int


Starter = Callable[[], AbstractContextManager[Started]]


@contextmanager
def _odradek(python: Command) -> Iterator[Started]:
    with Broker(command=(*python, *builds.MAIN, "serve"), config={"emulate.kafka": "true"}) as broker:
        yield Started(broker.bootstrap_servers, broker.pid)


@contextmanager
def _kafka() -> Iterator[Started]:
    kafka = ApacheKafka(TESTCONTAINERS, quick=False)
    kafka.flags += KAFKA_FLAGS
    with kafka:
        yield Started(kafka.bootstrap_servers, kafka.pid)


@contextmanager
def _kfake(program: Path) -> Iterator[Started]:
    with subprocess.Popen([program], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield Started(process.stdout.readline().strip(), process.pid)


def starter(side: str) -> Starter:
    """Build or download a broker if necessary, so that its start does not include that, and return what starts it."""
    if side == "kafka":
        jars()
        return _kafka
    if side == "kfake":
        return partial(_kfake, go_programs.built(Path(__file__).with_name("kfake")))
    return partial(_odradek, builds.present() if side == "odradek" else builds.earlier(side))
