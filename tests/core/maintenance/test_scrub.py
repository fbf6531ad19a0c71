"""The scrub finds damage that no client reads, at its pace, across restarts."""

from random import Random

import pytest

from odradek.core import effects as ef
from odradek.core.cluster.damaged_replicas import DAMAGED_WITH_A_COPY, DAMAGED_WITHOUT_A_COPY
from odradek.core.errors import ErrorCode
from odradek.core.limits import Limits
from odradek.core.log.partition.log import Log
from odradek.core.maintenance import scrub
from odradek.core.maintenance.scrub import FINISHED, ScrubState
from tests.support.exchanges import (
    batch,
    booted,
    create,
    creation,
    delete_records,
    fetch,
    produce,
    produced,
    production,
)
from tests.support.lab import Lab
from tests.support.lab_cluster import LabCluster
from tests.support.trash import erase_topic

PERIOD_MS = 100_000
CONFIG = {"log.scrub.interval.ms": str(PERIOD_MS)}
SLOW = CONFIG | {"log.scrub.io.max.bytes.per.second": "4096"}


def filled(config: dict[str, str] = CONFIG, batches: int = 30) -> tuple[Lab, Log]:
    lab, client = booted(config=config, limits=Limits(disk_reserve_bytes=1))
    create(client, "t", segment_bytes="1024", retention_ms="-1", file_delete_delay_ms="0")
    for _ in range(batches):
        produce(client, "t", batch(bytes(200)))
    return lab, lab.node.broker.leader_of("t", 0).log


def passes(lab: Lab) -> int:
    return sum(note.text == FINISHED for note in lab.notes)


@pytest.mark.parametrize("segment", [0, 4, -1])
def test_damage_of_the_only_replica_is_told_and_never_served(segment: int) -> None:
    lab, log = filled()
    lab.files[log.segments[segment].file][100] ^= 1

    lab.sleep(PERIOD_MS)

    (told,) = [note for note in lab.notes if note.text == DAMAGED_WITHOUT_A_COPY]
    assert log.segments[segment].file in told.fields["why"]
    assert passes(lab) == 1
    assert fetch(lab.connect(), "t", 0).error_code == ErrorCode.KAFKA_STORAGE_ERROR
    assert fetch(Lab(lab.stop()).boot().connect(), "t", 0).error_code == ErrorCode.KAFKA_STORAGE_ERROR


@pytest.mark.parametrize("read_bytes", [128, 1 << 20])
def test_a_flip_in_any_field_of_a_header_is_found_by_a_process_that_knows_no_boundaries(read_bytes: int) -> None:
    first, log = filled(batches=7)
    files, rng = first.stop(), Random(read_bytes)
    limits = Limits(recovery_read_bytes=read_bytes, disk_reserve_bytes=1)
    for at in (0, 3, 7, 8, 11, 12, 15, 16, 17, 22, 24, 26, 60):
        for number in range(3):
            copy = {name: data[:] for name, data in files.items()}
            copy[log.segments[1].file][number * log.size // 7 + at] ^= 1 << rng.randrange(8)
            lab = Lab(copy, CONFIG, limits).boot()
            lab.sleep(PERIOD_MS)
            assert lab.noted(DAMAGED_WITHOUT_A_COPY), (number, at)


def test_a_node_that_restarts_more_often_than_a_pass_takes_ends_the_pass_and_then_waits() -> None:
    lab, log = filled(SLOW)
    ended = []
    for _ in range(8):
        lab.sleep(7_000)
        ended.append(passes(lab))
        assert lab.node.life.scrub.bytes < log.size
        assert not lab.noted("foreign file left alone")
        wall, lab = lab.wall, Lab(lab.files, SLOW, Limits(disk_reserve_bytes=1))
        lab.wall = wall
        lab.boot()
    assert sum(ended) == 1


@pytest.mark.parametrize("whole_topic", [False, True])
def test_records_that_are_deleted_during_a_read_are_no_damage(whole_topic: bool) -> None:
    lab, log = filled()
    lab.hold = lambda effect: isinstance(effect, ef.Read) and effect.file.endswith(".log")
    lab.sleep(1_000)
    lab.hold = lambda effect: False
    if whole_topic:
        erase_topic(lab.connect(), "t")
    else:
        delete_records(lab.connect(), "t", 20)

    (done,) = lab.held
    lab.feed(done._replace(value=b""))
    lab.sleep(1_000)

    assert (log.quarantined, passes(lab)) == ("", 1)


def test_a_full_disk_does_not_stop_it() -> None:
    lab, _ = filled()
    lab.fail = lambda effect: "ENOSPC" if isinstance(effect, ef.Replace) else None
    lab.sleep(2 * PERIOD_MS)
    assert (passes(lab), lab.halted) == (2, None)


def test_a_damaged_state_file_reads_as_no_state() -> None:
    state = ScrubState(5, 3, 77, "log-1")
    data = scrub.encode(state)
    assert scrub.decode(data) == state
    for at in range(len(data)):
        assert scrub.decode(data[:at]) == ScrubState()
        assert scrub.decode(data[:at] + bytes([data[at] ^ 4]) + data[at + 1 :]) == ScrubState()


@pytest.mark.parametrize("leads", [False, True])
def test_a_damaged_replica_is_copied_again(leads: bool) -> None:
    cluster = LabCluster(3, log_scrub_interval_ms="5000")
    assert cluster.run(10_000, lambda: cluster.ready)
    request = creation("t", segment_bytes="1024")
    request.topics[0].replication_factor = 3
    cluster.request(1, request)
    topics = cluster.labs[1].node.broker.metadata.image.topics
    leader = topics["t"].partitions[0].leader
    for _ in range(10):
        assert produced(cluster.request(leader, production("t", batch(bytes(200))), 12)).error_code == 0
    lab = cluster.labs[leader if leads else leader % 3 + 1]
    (replica,) = lab.node.broker.replicas.by_log.values()
    file = replica.log.segments[0].file
    intact = bytes(lab.files[file])

    lab.files[file][100] ^= 1

    assert cluster.run(60_000, lambda: lab.files.get(file) == intact and len(topics["t"].partitions[0].isr) == 3)
    assert lab.noted(DAMAGED_WITH_A_COPY)


def test_a_segment_without_an_index_is_checked_at_about_the_same_rate() -> None:
    first, client = booted()
    create(client, "t")
    for _ in range(2000):
        produce(client, "t", batch(bytes(200)))
    lab = Lab({name: data for name, data in first.stop().items() if not name.endswith(".index")}, CONFIG).boot()

    lab.sleep(2 * 1000 * lab.node.broker.leader_of("t", 0).log.size // scrub.BYTES_PER_S_MIN)

    assert passes(lab) == 1
