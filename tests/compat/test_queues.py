"""Share groups (KIP-932) through every client that has them.  `queueing.py` runs the second test at a larger size."""

from contextlib import closing

from odradek.io.client.admin.configs import GROUP as GROUP_RESOURCE
from odradek.io.client.admin.share_waits import RETRY, waiting_records
from odradek.io.testing import Broker
from tests.compat.conftest import each_library
from tests.compat.queueing import GROUP, LIBRARIES, LIMIT, PLACE, SETTINGS, Queue, run_through_kills

ANSWERS = {
    b"plain": ["accept"],
    b"retry": ["release", "accept"],
    b"bad": ["reject"],
    b"poison": ["release"] * LIMIT,
    b"slow": ["renew", "accept"],
}


@each_library(LIBRARIES)
def test_a_worker_accepts_releases_rejects_and_renews(library, tmp_path):
    with Broker(config=SETTINGS) as broker, closing(Queue(broker.bootstrap_servers, tmp_path, 60_000, 0)) as queue:
        queue.write(2)
        kinds = {offset: value.split()[0] for offset, value in queue.jobs.items()}
        answers = ANSWERS | ({b"slow": ["accept"]} if library == "librdkafka" else {})
        expected = {offset: answers[kind] for offset, kind in kinds.items()}

        queue.start(library)
        queue.wait(lambda: queue.reports()["confirmed"], lambda found: found == expected, "all acknowledgements")
        queue.wait_until_done()

        queue.judge()
        assert queue.dead_letters().keys() == {offset for offset, kind in kinds.items() if kind in (b"bad", b"poison")}


@each_library(LIBRARIES)
def test_released_jobs_pause_while_the_others_are_finished(library, tmp_path):
    with Broker(config=SETTINGS) as broker, closing(Queue(broker.bootstrap_servers, tmp_path, 60_000, 0)) as queue:
        settings = {
            "share.retry.backoff.ms": "3600000",
            "share.retry.backoff.max.ms": "0",
            "share.delivery.delay.ms": "200",
        }
        queue.client.change_configs(GROUP_RESOURCE, GROUP, settings)
        queue.write(1)
        released = {offset for offset, value in queue.jobs.items() if value.startswith((b"retry", b"poison"))}

        queue.start(library)
        queue.wait(
            lambda: queue.reports()["confirmed"], lambda found: len(found) == len(queue.jobs), "first deliveries"
        )

        paused = [entry for entry in waiting_records(queue.client, GROUP, {PLACE: 0})[PLACE] if entry.reason == RETRY]
        assert {offset for entry in paused for offset in range(entry.first, entry.last + 1)} == released
        assert [queue.reports()["got"][offset] for offset in released] == [["1"]] * len(released)

        queue.client.change_configs(GROUP_RESOURCE, GROUP, {"share.retry.backoff.ms": "50"})
        queue.wait_until_done()
        queue.judge()


def test_no_job_is_lost_or_finished_twice_when_a_leader_and_a_worker_are_killed(tmp_path):
    assert run_through_kills(tmp_path, workers=3, rounds=1, portions=4)["accept"] > 0
