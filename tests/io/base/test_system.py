"""The interface `System`, tested on each implementation that runs here."""

import errno
import fcntl
import os
import random
import resource
import select
import socket
import subprocess
import sys
from contextlib import closing
from unittest.mock import Mock

import pytest

from odradek.io.base import system_portable
from odradek.io.base.system import system

WAYS = [system] if system is system_portable else [system, system_portable]


@pytest.fixture(params=WAYS, ids=lambda way: way.__name__.rpartition("_")[2])
def way(request):
    return request.param


def test_a_system_without_epoll_is_served_by_what_all_have():
    code = "from odradek.io.base.system import system; print(system.__name__)"
    started = subprocess.run([sys.executable, "-P", "-c", code], capture_output=True, text=True, check=True)

    assert (system is system_portable) == (not hasattr(select, "epoll")) == ("LIKE_SYSTEM" in os.environ)
    assert started.stdout.strip() == system.__name__


@pytest.fixture
def pair():
    """Two ends of a connection that do not block."""
    one, other = socket.socketpair()
    for sock in (one, other):
        sock.setblocking(False)
    yield one, other
    one.close()
    other.close()


def polled(poller):
    """What is ready, each descriptor once."""
    found = {}
    for fd, events in poller.poll(0):
        found[fd] = found.get(fd, 0) | events
    return found


def test_a_poller_reports_each_event_that_is_waited_for_as_long_as_it_lasts(way, pair):
    one, other = pair
    with closing(way.poller()) as poller:
        poller.register(one.fileno(), way.READ)
        assert polled(poller) == {}
        other.send(b"x")
        assert polled(poller) == polled(poller) == {one.fileno(): way.READ}
        poller.modify(one.fileno(), way.READ | way.WRITE)
        assert polled(poller) == {one.fileno(): way.READ | way.WRITE}
        poller.modify(one.fileno(), 0)
        assert polled(poller) == {}
        poller.modify(one.fileno(), way.WRITE)
        assert polled(poller) == {one.fileno(): way.WRITE}
        poller.unregister(one.fileno())
        assert polled(poller) == {}


def test_a_closed_descriptor_leaves_the_poller_and_its_number_can_be_registered_again(way):
    with closing(way.poller()) as poller:
        for _ in range(2):
            one, other = socket.socketpair()
            other.send(b"x")
            poller.register(one.fileno(), way.READ)
            assert polled(poller) == {one.fileno(): way.READ}
            other.close()
            one.close()
            assert polled(poller) == {}


def test_a_broken_connection_is_reported_as_readable(way, pair):
    one, other = pair
    with closing(way.poller()) as poller:
        poller.register(one.fileno(), way.READ)
        other.close()
        assert polled(poller)[one.fileno()] & way.READ


def test_a_bell_is_heard_once_however_often_it_rang(way):
    with closing(way.bell()) as bell, closing(way.poller()) as poller:
        poller.register(bell.fd, way.READ)
        for _ in range(100_000):
            bell.ring()
        assert polled(poller) == {bell.fd: way.READ}
        for _ in range(3):
            if polled(poller):
                bell.hear()
        assert polled(poller) == {}
        bell.ring()
        assert polled(poller) == {bell.fd: way.READ}


def test_a_file_is_sent_from_any_byte_until_the_socket_is_full_or_the_file_ends(way, pair, tmp_path):
    one, other = pair
    data = os.urandom(3_000_000)
    (tmp_path / "f").write_bytes(data)
    came, at = b"", 10
    with open(tmp_path / "f", "rb") as file:
        while at < len(data):
            try:
                at += way.send_file(one.fileno(), file.fileno(), at, len(data))
            except BlockingIOError:
                came += other.recv(1 << 22)
        assert way.send_file(one.fileno(), file.fileno(), at, 5) == 0
    one.close()
    while more := other.recv(1 << 22):
        came += more

    assert came == data[10:]


def test_a_write_back_reports_errors_but_not_that_it_is_impossible(tmp_path):
    with open(tmp_path / "f", "wb", buffering=0) as file:
        file.write(bytes(10_000))
        system.write_back(file.fileno(), 1 << 33, 4096)
        system.write_back(file.fileno(), 0, 4096)
    with socket.socket() as sock:
        system.write_back(sock.fileno(), 0, 1)
    if system is not system_portable:
        with pytest.raises(OSError, match="Bad file descriptor"):
            system.write_back(-1, 0, 1)


def test_a_synced_file_and_directory_raise_no_error(way, tmp_path):
    (tmp_path / "f").write_bytes(b"x")
    for path, sync in ((tmp_path / "f", way.sync_file), (tmp_path, way.sync_directory)):
        fd = os.open(path, os.O_RDONLY)
        sync(fd)
        os.close(fd)


def test_a_held_port_is_free_for_a_server_that_asks_for_it_and_for_no_other_holder(way):
    with closing(way.held_port()) as held, closing(way.held_port()) as other, closing(socket.socket()) as server:
        assert held.getsockname()[1] != other.getsockname()[1]
        server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        server.bind(held.getsockname())
        server.listen()
        socket.create_connection(held.getsockname()).close()


def test_a_system_has_the_same_name_until_it_is_started_again(way):
    assert way.boot_id() == way.boot_id()


def test_holding_a_port_does_not_change_the_random_numbers_of_a_test(way):
    before = random.getstate()
    way.held_port().close()

    assert random.getstate() == before


def test_a_kernel_that_refuses_pidfds_has_no_descriptor_for_the_parent(way, monkeypatch):
    monkeypatch.setattr(os, "pidfd_open", Mock(side_effect=OSError(errno.ENOSYS, "no such call")), raising=False)

    assert way.parent_end() is None


# macOS ---------------------------------------------------------------------------------------------------------------


@pytest.fixture
def synced(monkeypatch):
    """What `system_portable` calls to sync, where the full sync fails with `fail[0]`."""
    calls, fail = [], []

    def full(fd, command):
        calls.append(command)
        if fail:
            raise OSError(fail[0], os.strerror(fail[0]))

    monkeypatch.setattr(system_portable, "FULL_SYNC", 51)
    monkeypatch.setattr(fcntl, "fcntl", full)
    monkeypatch.setattr(os, "fsync", lambda fd: calls.append("fsync"))
    return calls, fail


def test_a_full_sync_is_asked_for_where_there_is_one(synced):
    system_portable.sync_file(0)

    assert synced[0] == [51]


def test_a_file_system_without_a_full_sync_is_asked_for_its_own(synced):
    synced[1].append(errno.ENOTSUP)
    system_portable.sync_file(0)

    assert synced[0] == [51, "fsync"]


def test_a_full_sync_that_failed_is_not_made_up_for_by_another(synced):
    synced[1].append(errno.EIO)
    with pytest.raises(OSError, match="Input/output error"):
        system_portable.sync_file(0)

    assert synced[0] == [51]


@pytest.mark.parametrize(("code", "found"), [("print('E621E1F8')", "E621E1F8"), ("raise SystemExit(1)", "")])
def test_the_name_of_a_boot_is_asked_of_sysctl(monkeypatch, code, found):
    monkeypatch.setattr(system_portable, "BOOT_ID", (sys.executable, "-c", code))

    assert system_portable.boot_id() == found


@pytest.mark.parametrize(
    ("before", "after"),
    [((256, resource.RLIM_INFINITY), 10_240), ((256, 1 << 62), 10_240), ((256, 512), 512), ((20_000, 30_000), 10_240)],
)
def test_the_limit_of_open_files_is_raised_no_further_than_macos_allows(monkeypatch, before, after):
    limits_set = []
    monkeypatch.setattr(resource, "getrlimit", lambda _: before)
    monkeypatch.setattr(resource, "setrlimit", lambda _, limits: limits_set.append(limits))

    assert system_portable.raise_file_limit() == after
    assert limits_set == ([] if before[0] > after else [(after, before[1])])


def test_a_limit_of_open_files_that_cannot_be_raised_is_used_as_it_is(monkeypatch):
    monkeypatch.setattr(resource, "getrlimit", lambda _: (256, resource.RLIM_INFINITY))
    monkeypatch.setattr(resource, "setrlimit", Mock(side_effect=ValueError("current limit exceeds maximum limit")))

    assert system_portable.raise_file_limit() == 256


def test_what_lies_before_a_bad_block_is_sent_and_then_the_file_is_at_fault(monkeypatch, pair, tmp_path):
    bad, whole = 3 * 4096, os.pread
    (tmp_path / "f").write_bytes(bytes(100_000))

    def read(fd, size, at):
        if at + size > bad:
            raise OSError(errno.EIO, "a bad block")
        return whole(fd, size, at)

    monkeypatch.setattr(os, "pread", read)
    at = 10
    with open(tmp_path / "f", "rb") as file:
        while at < bad:
            at += system_portable.send_file(pair[0].fileno(), file.fileno(), at, 90_000)
        with pytest.raises(OSError, match="a bad block"):
            system_portable.send_file(pair[0].fileno(), file.fileno(), at, 90_000)

    assert at == bad
