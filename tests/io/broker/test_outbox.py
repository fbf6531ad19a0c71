"""The send queue of a connection, with responses that alternate between buffers and slices of a file."""

import os
import socket
import ssl
from contextlib import suppress
from random import Random

import pytest

from odradek.core.effects import FileSlice
from odradek.core.limits import KIB, MIB
from odradek.io.base.system import system
from odradek.io.broker.network.outbox import READ_AT_ONCE_BYTES_MAX, NotCached, Outbox
from odradek.io.broker.network.tls.stream import Engine, TlsStream
from odradek.io.broker.storage.files import OpenFile
from tests.support.pki import Authority

DATA = Random(1).randbytes(200_000)


class OneFile:
    """This shelf has one file, and counts the slices that keep it open."""

    def __init__(self, fd):
        self.file = OpenFile("log", fd, len(DATA))
        self.pins = 0

    def pin(self, name):
        self.pins += 1
        return self.file

    def unpin(self, file):
        self.pins -= 1

    def is_cached(self, file, at, size):
        return True

    def read_cached(self, slice_):
        _, at, size = slice_
        return DATA[at : at + size] if self.is_cached(self.file, at, size) else None

    def load(self, job):
        job.perform()
        job.on_done(job)

    def scarce(self, file):
        return False


class RecordingStream:
    """This stream records the bytes of each call, and blocks when `free_bytes` are used up."""

    def __init__(self, free_bytes):
        self.free_bytes = free_bytes
        self.sends = []

    def send(self, data):
        if not self.free_bytes:
            raise BlockingIOError
        accepted = bytes(data[: self.free_bytes])
        self.sends.append(accepted)
        self.free_bytes -= len(accepted)
        return len(accepted)

    def sendmsg(self, buffers):
        return self.send(b"".join(buffers))

    def send_file(self, fd, at, size):
        return self.send(os.pread(fd, size, at))


@pytest.fixture
def shelf(tmp_path):
    (tmp_path / "log").write_bytes(DATA)
    with open(tmp_path / "log", "rb") as file:
        yield OneFile(file.fileno())


def put_response(outbox, shelf, size):
    """Queue a response with two slices of this size, and return its bytes."""
    outbox.put((b"head", FileSlice("log", 0, size), b"between", FileSlice("log", 7, size), b"tail"), shelf)
    return b"head" + DATA[:size] + b"between" + DATA[7 : 7 + size] + b"tail"


@pytest.mark.parametrize(("size", "calls"), [(100, 1), (60_000, 1), (100_000, 5)])
def test_only_a_large_response_takes_a_call_for_each_part(shelf, size, calls):
    outbox = Outbox(MIB)
    stream = RecordingStream(1 << 20)
    expected = put_response(outbox, shelf, size)

    assert outbox.flush(stream, shelf, 1 << 20)

    assert b"".join(stream.sends) == expected
    assert len(stream.sends) == calls


def test_small_slices_are_read_at_once_only_while_the_queue_is_short(shelf):
    outbox = Outbox(MIB)

    put_response(outbox, shelf, 1000)
    assert shelf.pins == 0

    for _ in range(50):
        put_response(outbox, shelf, 1000)
    assert outbox.memory < READ_AT_ONCE_BYTES_MAX + 1000


def test_a_slow_peer_gets_each_byte_once_and_in_order(shelf):
    random = Random(2)
    for _ in range(100):
        outbox = Outbox(MIB)
        stream = RecordingStream(0)
        expected = b""
        for turn in range(100):
            if turn < 3:
                expected += put_response(outbox, shelf, random.randrange(100_000))
            stream.free_bytes = random.choice((0, 3, 20_000, 150_000))
            outbox.flush(stream, shelf, random.choice((1, 1 << 20)))

        assert b"".join(stream.sends) == expected
        assert (outbox.size, outbox.memory, outbox.slices, shelf.pins) == (0, 0, 0, 0)


@pytest.mark.parametrize(("slice_bytes", "is_cached"), [(10_000, True), (190_000, False)])
def test_a_peer_that_does_not_read_keeps_about_one_piece_of_its_files_in_memory(shelf, slice_bytes, is_cached):
    shelf.is_cached = lambda file, at, size: is_cached
    outbox = Outbox(32 * KIB)
    outbox.put((FileSlice("log", 0, slice_bytes),) * 100, shelf)

    try:
        outbox.flush(RecordingStream(0), shelf, MIB)
    except NotCached:
        outbox.load(shelf, lambda job: outbox.loaded(job, shelf))

    assert 32 * KIB <= outbox.memory <= 40_000


def tls_engines(folder):
    """Return a server and a client that have completed their handshake."""
    authority = Authority(folder)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(authority.issue("node"))
    server = Engine(context, None)
    client = Engine(ssl.create_default_context(cafile=authority.file), "127.0.0.1")
    for sender, receiver in [(client, server), (server, client)] * 2:
        sender.shake()
        receiver.incoming.write(sender.outgoing.read())
    return server, client


@pytest.mark.parametrize("piece_bytes", [32 * KIB, 128 * KIB, MIB])
@pytest.mark.parametrize("has_tls", [False, True])
def test_each_byte_is_sent_once_although_pages_enter_and_leave_the_cache(shelf, tmp_path, has_tls, piece_bytes):
    random = Random(3)
    shelf.is_cached = lambda file, at, size: random.random() < 0.7
    outbox = Outbox(piece_bytes)
    expected = b"".join(put_response(outbox, shelf, random.choice((1, 5000, 40_000, 190_000))) for _ in range(30))
    server, client = tls_engines(tmp_path)
    sending, receiving = socket.socketpair()
    sending.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 20_000)
    sending.setblocking(False)
    receiving.setblocking(False)
    stream = TlsStream(sending, server, min(64 * KIB, piece_bytes // 2)) if has_tls else sending

    received = bytearray()
    with sending, receiving:
        while outbox.queue:
            try:
                outbox.flush(stream, shelf, 1 << 20)
            except NotCached:
                outbox.load(shelf, lambda job: outbox.loaded(job, shelf))
            with suppress(BlockingIOError):
                received += receiving.recv(1 << 20)
    if has_tls:
        client.incoming.write(received)
        received.clear()
        while client.incoming.pending:
            received += client.tls.read(1 << 16)

    assert received == expected
    assert (outbox.size, outbox.memory, outbox.slices, shelf.pins) == (0, 0, 0, 0)


def test_a_tls_stream_knows_how_much_it_has_taken_from_its_socket_and_not_returned(tmp_path):
    random = Random(4)
    server, client = tls_engines(tmp_path)
    client.tls.write(DATA)
    ciphertext = client.outgoing.read()
    sending, receiving = socket.socketpair()
    receiving.setblocking(False)
    stream = TlsStream(receiving, server, 20 * KIB)
    stream.on_unread = lambda unread: None
    sent = returned = 0

    with sending, receiving:
        while returned < len(DATA):
            sent += sending.send(ciphertext[sent:][: random.choice((1, 500, 9_000))])
            with suppress(BlockingIOError):
                returned += stream.recv_into(memoryview(bytearray(random.choice((100, 5_000, 30_000)))))
            surplus = sent - returned - system.unread_bytes(receiving) - stream.buffered_bytes
            assert 0 <= surplus <= len(ciphertext) - len(DATA)
