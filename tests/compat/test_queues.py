"""Share groups (KIP-932) through every client that has them.  `queueing.py` runs the second test at a larger size."""

from contextlib import closing

import pytest

from odradek.io.testing import Broker
from tests.compat.conftest import each_library
from tests.compat.queueing import LIBRARIES, LIMIT, SETTINGS, Queue, run_through_kills

ANSWERS = {
    b"plain": ["accept"],
    b"retry": ["release", "accept"],
    b"bad": ["reject"],
    b"poison": ["release"] * LIMIT,
    b"slow": ["renew", "accept"],
}


@pytest.mark.timeout(240)
@each_library(LIBRARIES)
def test_a_worker_accepts_releases_rejects_and_renews(library, tmp_path):
    with Broker(config=SETTINGS) as broker, closing(Queue(broker.bootstrap_servers, tmp_path, 60_000, 0)) as queue:
        queue.write(2)
        kinds = {offset: value.split()[0] for offset, value in queue.jobs.items()}
        answers = ANSWERS | ({b"slow": ["accept"]} if library == "librdkafka" else {})
        expected = {offset: answers[kind] for offset, kind in kinds.items()}

        queue.start(library)
        queue.wait(lambda: queue.said()["confirmed"], lambda found: found == expected, "all acknowledgements")
        queue.wait_until_done()

        queue.judge()
        assert queue.dead_letters().keys() == {offset for offset, kind in kinds.items() if kind in (b"bad", b"poison")}


@pytest.mark.extended
@pytest.mark.timeout(480)
def test_no_job_is_lost_or_finished_twice_when_a_leader_and_a_worker_are_killed(tmp_path):
    assert run_through_kills(tmp_path, workers=3, rounds=1, portions=4)["accept"] > 0
