"""This walkthrough checks the schedule, the pace and the saved position of the scrub."""

from itertools import pairwise
from typing import Final

from odradek.core.controller.state.image import BROKER_RESOURCE
from odradek.core.effects import Read, Replace
from odradek.core.types import MS
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.storage.cluster import HOUR_MS, StorageCluster
from odradek.sim.walkthroughs.storage.damage import FILE_DAMAGE
from odradek.sim.walkthroughs.storage.devices import Calls
from odradek.sim.walkthroughs.storage.model import LogModel, new_log, new_logs

STATE_FILE: Final = "scrub.state"
LARGE_BYTES: Final = 10_000
"""The size of each batch, of each segment, and of each read."""
SLOW_RATE: Final = 5 * LARGE_BYTES
LATE: Final = "a scrub took longer"


def scrub_keeps_its_pace(sandbox: Sandbox) -> None:
    """In each interval the scrub reads every record once, within its rates, and warns if they cannot suffice. After a
    restart it continues from its saved position, or begins anew if that is damaged. Appends and deletions do not
    disturb it, and it can be switched off."""
    cluster = StorageCluster(sandbox)
    logs = new_logs(cluster, "events", 3, 50)
    for log in 3 * logs:
        log.append(log.new_batch(LARGE_BYTES))
    logs[0].delete_before(2)
    _repeat_each_second(logs)
    _resume(logs)
    _lose_the_position(logs)
    _change_logs_meanwhile(logs)
    _configure(cluster, sandbox.rng.choice((0, -1)))
    cluster.device.history.clear()
    sandbox.sleep(2500)
    sandbox.expect("the reads of a scrub that is switched off", cluster.device.calls(Read), [])


def _configure(cluster: StorageCluster, interval_ms: int, rate: int = 1 << 26) -> None:
    settings = {"log.scrub.interval.ms": interval_ms, "log.scrub.io.max.bytes.per.second": rate}
    cluster.client.configure("1", settings, BROKER_RESOURCE)


def _segments(logs: list[LogModel]) -> list[str]:
    return [log.file_of(segment) for log in logs for segment in log.segments]


def _expect_pass(cluster: StorageCluster, files: list[str], ms: int = 4000) -> list[int]:
    """Wait for the end of a pass, which must read exactly these segments from now on. Returns when it read each."""
    sandbox = cluster.sandbox
    cluster.device.history.clear()
    passes = sandbox.notes.get("scrub finished", 0)
    ends = sandbox.run_until(lambda: sandbox.notes.get("scrub finished", 0) > passes, ms)
    sandbox.require(ends, f"no pass of the scrub ends within {ms} ms")
    reads = [
        (time, call) for time, call in cluster.device.history if isinstance(call, Read) and call.file != STATE_FILE
    ]
    sandbox.expect(
        "the reads of the scrub", [(read.file, read.size) for _, read in reads], [(file, LARGE_BYTES) for file in files]
    )
    sandbox.sleep(5)
    return [time // MS for time, _ in reads]


def _expect_rate(sandbox: Sandbox, times: list[int], rate: int) -> None:
    shortest_ms = min(later - earlier for earlier, later in pairwise(times))
    is_right = abs(shortest_ms - 1000 * LARGE_BYTES / rate) < 2
    sandbox.require(is_right, f"the scrub reads {LARGE_BYTES} bytes in {shortest_ms} ms, at a rate of {rate}")


def _repeat_each_second(logs: list[LogModel]) -> None:
    cluster = logs[0].cluster
    sandbox = cluster.sandbox
    files = _segments(logs)
    total_bytes = len(files) * LARGE_BYTES
    _configure(cluster, 1)
    first = _expect_pass(cluster, files, 300)
    second = _expect_pass(cluster, files)
    _expect_rate(sandbox, second, 1 << 20)
    sandbox.require(abs(second[0] - first[0] - 1000) < 3, f"passes begin at {first[0]} and {second[0]} ms")
    saves = len(cluster.device.calls(Replace, STATE_FILE))
    sandbox.require(saves <= 3, f"a short pass saves its position {saves} times")
    sandbox.expect("the metric of scrubbed bytes", cluster.metric("odradek_scrub_bytes_total"), 2 * total_bytes)
    age_s = cluster.wall_ms / 1000 - cluster.metric("odradek_scrub_finished_timestamp_seconds")
    sandbox.require(0 <= age_s < 1.1, f"by its metric, the last pass has ended {age_s} s ago")
    for rate, warnings in ((total_bytes, 0), (total_bytes - 1, 1)):
        _configure(cluster, 1, rate)
        _expect_rate(sandbox, _expect_pass(cluster, files), rate)
        sandbox.expect(f"the warnings at a rate of {rate}", len(cluster.new_lines(LATE)), warnings)


def _await_read(cluster: StorageCluster, file: str) -> None:
    cluster.device.history.clear()
    is_read = cluster.sandbox.run_until(lambda: cluster.device.calls(Read, file))
    cluster.sandbox.require(is_read, f"the scrub does not read {file}")


def _resume(logs: list[LogModel]) -> None:
    """At this rate, the position is saved before each read."""
    cluster = logs[0].cluster
    files = _segments(logs)
    cluster.host.skew_ms += 100_000
    _configure(cluster, 100_000, SLOW_RATE)
    position = cluster.sandbox.rng.choice((3, 4))
    _await_read(cluster, files[position])
    cluster.sandbox.sleep(10)
    cluster.cycle()
    _expect_pass(cluster, files[position:])
    _configure(cluster, 100_000)
    cluster.cycle()
    cluster.device.history.clear()
    cluster.sandbox.sleep(500)
    cluster.sandbox.expect("the reads between two passes", cluster.device.calls(Read, "*.log"), [])


def _lose_the_position(logs: list[LogModel]) -> None:
    """A position from the future, as after a correction of the clock, counts as lost too."""
    cluster = logs[0].cluster
    for kind in (*FILE_DAMAGE, "unreadable", "from the future"):
        cluster.end()
        if kind in FILE_DAMAGE:
            cluster.rewrite(STATE_FILE, FILE_DAMAGE[kind](cluster.files(STATE_FILE)[STATE_FILE]))
        elif kind == "unreadable":
            cluster.host.disk.make_unreadable(STATE_FILE, 0, 1)
        else:
            cluster.host.skew_ms -= HOUR_MS
        cluster.start()
        _expect_pass(cluster, _segments(logs), 400)


def _change_logs_meanwhile(logs: list[LogModel]) -> None:
    """Each change happens while a read is in flight."""
    cluster = logs[0].cluster
    first, second, third = logs
    slow_file = second.file_at(0)
    with cluster.device.delaying(Calls(Read, slow_file), 300):
        _configure(cluster, 1000)
        _await_read(cluster, slow_file)
    cluster.device.history.clear()
    second.delete_before(4)
    remaining = _segments([second, third])
    second.append(second.new_batch(LARGE_BYTES))
    _configure(cluster, 1001)
    cluster.sandbox.sleep(150)
    cluster.sandbox.expect("the further reads while one is in flight", cluster.device.calls(Read), [])
    _expect_pass(cluster, remaining)
    with cluster.device.delaying(Calls(Read, "*.log"), 300):
        _await_read(cluster, first.file_at(2))
    cluster.client.delete_topic(first.topic)
    cluster.rewrite(first.file_at(2), b"damaged")
    if cluster.sandbox.happens():
        cluster.host.disk.make_unreadable(first.file_at(2), 0, 1)
    _expect_pass(cluster, [])
    cluster.sandbox.expect("the quarantined logs", cluster.newly_quarantined(), [])
    new_log(cluster, "later").append()
