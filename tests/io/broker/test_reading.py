"""A slow read delays only its reader. The disk of these tests has nothing cached, and reads when the test allows it."""

import errno
import os
import threading
import time
from random import Random

import pytest

from odradek.core import effects as do
from odradek.core import events as ev
from odradek.io.base import page_cache
from odradek.io.base.system import system
from odradek.io.broker.storage import disk_operations
from odradek.io.broker.storage.disk import Disk
from odradek.io.broker.storage.reading import THREADS_MAX, THREADS_PER_FILE
from tests.io.broker.toy_node import ToyNode, reply
from tests.support.waiting import wait_until

OLD = Random(1).randbytes(1 << 20)


class SlowDisk:
    """Each read waits until `proceed` is set, and fails from the position `bad_from` on."""

    def __init__(self, monkeypatch):
        self.proceed = threading.Event()
        self.threads = []
        """The name of the thread of each read so far."""
        self.bad_from = 1 << 40
        self.sound_inode = None
        """The inode of a file whose reads do not wait."""
        self.pread = os.pread
        monkeypatch.setattr(os, "pread", self.read)
        monkeypatch.setattr(page_cache, "is_cached", lambda fd, at, size: False)

    def read(self, fd, size, at):
        self.threads.append(threading.current_thread().name)
        assert os.fstat(fd).st_ino == self.sound_inode or self.proceed.wait(60)
        if at >= self.bad_from:
            raise OSError(errno.EIO, "bad block")
        return self.pread(fd, min(size, self.bad_from - at), at)

    def begin(self, hub, request):
        """Send a request on a new connection, and return that when a read has begun."""
        reads = len(self.threads)
        client = hub.client()
        client.send(request)
        wait_until(lambda: len(self.threads) > reads, "a read")
        return client


@pytest.fixture
def slow(monkeypatch):
    disk = SlowDisk(monkeypatch)
    yield disk
    disk.proceed.set()


def with_old_file(hub, content=OLD):
    (hub.root / "toy").mkdir()
    (hub.root / "toy/log").write_bytes(content)
    return hub


@pytest.mark.parametrize(("verb", "size"), [(b"read", len(OLD)), (b"slice", 100), (b"slice", len(OLD))])
def test_a_producer_of_the_same_file_is_served_during_a_slow_read(serve, slow, verb, size):
    hub = with_old_file(serve())
    reader = slow.begin(hub, b"%-8s%d" % (verb, size))

    assert hub.client().request("durable", b"new") == b"done"

    slow.proceed.set()
    assert reader.answer() == OLD[:size]
    assert set(slow.threads) == {"read"}


def test_bytes_that_were_just_appended_need_neither_a_check_nor_a_thread(serve, slow):
    hub = serve()
    hub.inside(lambda: stop_the_clock(hub.hub))
    slow.proceed.set()
    client = hub.client()
    client.request("append", b"new")

    assert client.request("read") == client.request("slice", b"3") == b"new"
    assert slow.threads == [hub.thread.name] * 2


def stop_the_clock(hub):
    """Keep the hub from advancing `Disk.now_s`."""
    hub.measure_from = hub.check_files_by = hub.now.mono + 3600 * 10**9


def test_an_append_to_a_page_that_is_not_cached_waits_alone(serve, slow):
    hub = with_old_file(serve(), b"old")
    producer = slow.begin(hub, b"append  new")

    assert hub.client().request("echo") == b"echo    "

    slow.proceed.set()
    assert producer.answer() == b"done"
    assert producer.request("read") == b"oldnew"


def test_a_truncation_waits_for_a_read_of_its_bytes(serve, slow):
    hub = with_old_file(serve())
    reader = slow.begin(hub, b"read    ")
    cutter = hub.client()
    cutter.send(b"cut     0")

    assert cutter.request("echo") == b"echo    "

    slow.proceed.set()
    assert reader.answer() == OLD
    assert cutter.answer() == b"done"


@pytest.mark.parametrize("sizes", [(0,), (1 << 16, 0)])
def test_a_slice_that_is_truncated_while_it_is_read_is_not_replaced_by_new_bytes(serve, slow, sizes):
    hub = with_old_file(serve())
    reader = slow.begin(hub, b"slice   100")
    other = hub.client()
    for size in sizes:
        assert other.request("cut", b"%d" % size) == b"done"
    other.request("append", bytes(100))

    slow.proceed.set()

    assert reader.answer() is None


def test_the_failure_of_a_read_in_a_thread_reaches_the_node(serve, slow):
    hub = with_old_file(serve())
    slow.bad_from = 8192
    slow.proceed.set()

    assert hub.client().request("read") == b"failed EIO"
    assert hub.client().request("slice", b"500000") is None
    assert ev.Unreadable("toy/log", 8192, "EIO") in hub.inside(lambda: hub.node.seen)


def test_a_connection_that_waits_for_the_disk_is_neither_polled_nor_taken_for_stalled(serve, slow):
    hub = with_old_file(serve())
    reader = slow.begin(hub, b"slice   100")
    net = hub.hub.net

    assert not hub.inside(lambda: net.by_id[1].interest & system.WRITE)
    assert not hub.inside(lambda: any(net.progress.check(0).stalled for _ in range(100)))

    slow.proceed.set()
    assert reader.answer() == OLD[:100]


def test_more_reads_than_threads_all_complete_and_release_their_file(serve, slow):
    hub = with_old_file(serve(), b"old")
    client = hub.client()
    client.send(*[b"read    "] * 3 * THREADS_MAX)
    assert client.request("echo") == b"echo    "
    wait_until(lambda: len(slow.threads) == THREADS_PER_FILE, "a read in each thread of the file")

    slow.proceed.set()

    assert [client.answer() for _ in range(3 * THREADS_MAX)] == [b"old"] * 3 * THREADS_MAX
    assert hub.inside(lambda: hub.hub.disk.files.table["toy/log"].idle)


@pytest.fixture
def cold_disk(tmp_path, slow):
    """A `Disk` with numbered files whose reads wait, and the file "sound"."""
    for name in ("sound", *range(2 * THREADS_MAX)):
        (tmp_path / str(name)).write_bytes(b"old")
    slow.sound_inode = (tmp_path / "sound").stat().st_ino
    disk = Disk(str(tmp_path), lambda: None, 100)
    yield disk
    disk.close()


def completions(disk, count):
    wait_until(lambda: disk.flush() or len(disk.events) >= count, f"{count} completions")
    return disk.events


@pytest.mark.parametrize(
    ("hung_files", "effect"),
    [(9, do.Read("sound", 0, 3, "other")), (2 * THREADS_MAX, do.Append("sound", (b"new",), "other"))],
)
def test_repeated_reads_of_hung_files_leave_threads_for_another_file(cold_disk, slow, hung_files, effect):
    for file in sorted([*range(hung_files)] * 20):
        cold_disk.read(do.Read(str(file), 0, 3, "hung"))

    cold_disk.acts[type(effect)](effect)

    assert [(type(event), event.then) for event in completions(cold_disk, 1)] == [(ev.Done, "other")]
    slow.proceed.set()
    assert completions(cold_disk, 1 + 20 * hung_files)[1:] == [ev.Done("hung", b"old")] * 20 * hung_files


@pytest.mark.parametrize("frame", [b"read    ", b"slice   3", b"append  new"])
def test_the_node_learns_of_a_hung_read_and_of_its_end(serve, slow, frame, monkeypatch):
    monkeypatch.setattr(disk_operations, "SLOW_MS", 0)
    hub = with_old_file(serve(), b"old")
    slow.begin(hub, frame)

    def last_report():
        hub.inside(lambda: setattr(hub.hub, "measure_from", 0))
        other.request("echo")
        return [(event.operation, event.file) for event in hub.node.seen if isinstance(event, ev.DiskMeasured)][-1:]

    other = hub.client()
    wait_until(lambda: last_report() == [("read", "toy/log")], "a report of the read")
    slow.proceed.set()
    wait_until(lambda: last_report() == [("", "")], "a report of its end")


def test_the_time_in_the_queue_is_no_wait_for_the_disk(cold_disk, slow, monkeypatch):
    minute = 60 * 10**9
    monkeypatch.setattr(disk_operations, "monotonic_ns", lambda: 0)
    slow.proceed.set()
    for _ in range(3 * THREADS_PER_FILE):
        cold_disk.read(do.Read("0", 0, 3, None))
    wait_until(lambda: len(cold_disk.readers.finished) == THREADS_PER_FILE, "the first reads")
    slow.proceed.clear()

    monkeypatch.setattr(disk_operations, "monotonic_ns", lambda: minute)
    cold_disk.flush()
    wait_until(lambda: len(slow.threads) == 2 * THREADS_PER_FILE, "the next reads")

    assert cold_disk.operations.measure(minute) is None
    assert cold_disk.operations.measure(2 * minute) == ev.DiskMeasured(60_000, "read", "0")


@pytest.mark.parametrize(
    "effect", [do.Sync("0", None, behind=True), do.Replace("0", b"new", None, behind=True), do.Remove("0", None)]
)
def test_the_work_of_the_background_thread_has_an_age_too(cold_disk, slow, monkeypatch, effect):
    for name in ("sync_file", "sync_directory"):
        monkeypatch.setattr(system, name, lambda fd: slow.threads.append("sync") or slow.proceed.wait(60))
    cold_disk.acts[type(effect)](effect)
    cold_disk.flush()
    wait_until(lambda: slow.threads, "a sync")

    measured = cold_disk.operations.measure(time.monotonic_ns() + 60 * 10**9)
    slow.proceed.set()

    assert measured.waited_ms >= 60_000


def test_a_stop_does_not_wait_for_a_read(serve, slow):
    hub = with_old_file(serve())
    slow.begin(hub, b"read    ")

    assert hub.stop() == ""


class ChainingNode(ToyNode):
    """After its first request, this node follows each read with another, until it gets a second request."""

    reads_left = 1_000_000

    def step(self, event, now):
        if isinstance(event, ev.Received) and event.frame == b"second request":
            is_reading = self.reads_left > 0
            self.reads_left = 0
            return [reply(event.conn, b"reading" if is_reading else b"too late")]
        if isinstance(event, ev.Done) or (isinstance(event, ev.Received) and event.frame == b"first request"):
            self.reads_left -= 1
            return [do.Read(self.file, 0, 100, None)] if self.reads_left > 0 else []
        return super().step(event, now)


def test_a_chain_of_cached_reads_goes_on_over_many_rounds_in_which_others_are_served(serve):
    hub = with_old_file(serve(ChainingNode()))
    hub.client().send(b"first request")
    wait_until(lambda: hub.node.reads_left < ChainingNode.reads_left - 1000, "a thousand reads")
    other = hub.client()

    other.send(b"second request")

    assert other.answer() == b"reading"


def test_a_range_is_cached_only_if_each_of_its_pages_is(tmp_path):
    far = 64 << 20
    with open(tmp_path / "sparse", "w+b") as file:
        os.pwrite(file.fileno(), OLD, 0)
        os.pwrite(file.fileno(), OLD, far)

        assert page_cache.is_cached(file.fileno(), 5, len(OLD) - 5)
        assert page_cache.is_cached(file.fileno(), far + 5, 1)
        assert not page_cache.is_cached(file.fileno(), 5, far)
    assert not page_cache.is_cached(-1, 0, 1)
