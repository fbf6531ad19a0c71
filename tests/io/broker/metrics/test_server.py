"""The HTTP server, with pages of its own, over real sockets."""

import re
from contextlib import asynccontextmanager, suppress
from random import Random

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from odradek.io.base.binding import bind
from odradek.io.base.host_header import HostCheck
from odradek.io.broker.metrics import server as http

pytestmark = pytest.mark.trio


def request(path="/small", method="GET", more="Connection: close\r\n", host="here"):
    return f"{method} {path} HTTP/1.1\r\nHost: {host}\r\n{more}\r\n".encode()


class Site:
    def __init__(self):
        self.notes = []
        self.sock = bind("127.0.0.1", 0)
        pages = {"/small": self.small, "/large": self.large, "/broken": self.broken}
        self.server = http.Server(pages, lambda text, **fields: self.notes.append(fields))

    async def small(self):
        return http.line(200, "small")

    async def large(self):
        return http.Page(200, [bytes(1 << 20)] * 64)

    async def broken(self):
        raise KeyError("a bug")

    async def send(self, data):
        stream = await trio.open_tcp_stream(*self.sock.getsockname())
        await stream.send_all(data)
        return stream

    async def ask(self, data):
        return await rest(await self.send(data))


async def rest(stream):
    """Everything until the server closes the connection."""
    data = bytearray()
    with stream.socket, suppress(trio.BrokenResourceError):
        async for more in stream:
            data += more
    return bytes(data)


def statuses(data):
    return [int(code) for code in re.findall(rb"HTTP/1.1 (\d+)", data)]


@asynccontextmanager
async def running():
    site = Site()
    async with trio.open_nursery() as tasks:
        tasks.start_soon(site.server.run, site.sock, HostCheck(site.sock, ["here"]))
        yield site
        assert statuses(await site.ask(request())) == [200], "it still serves"
        tasks.cancel_scope.cancel()


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (request("/small?a=b"), [200]),
        (b"GET /small HTTP/1.0\r\n\r\n", [200]),
        (request(more="") + request("/other", more="") + request(), [200, 404, 200]),
        (request(method="POST", more="Content-Length: 1000000000\r\n"), [405]),
        (request(method="CONNECT"), [405]),
        (request(more="Connection: upgrade\r\nUpgrade: h2c\r\n"), [200]),
        (b"\0\0\0\x0a\0\x12\0\0\0\0\0\x01\xff\xff", [400]),
        (b"GET /".ljust(http.HEAD_BYTES_MAX + 1, b"a"), [431]),
    ],
    ids=["query", "old", "pipelined", "body", "connect", "upgrade", "kafka", "long"],
)
async def test_a_request_gets_its_status(data, expected):
    async with running() as site:
        assert statuses(await site.ask(data)) == expected


async def test_a_foreign_host_name_gets_no_page():
    async with running() as site:
        assert statuses(await site.ask(request(host="127.0.0.1:9404"))) == [200]
        response = await site.ask(request(host="rebound.example:9404"))
        assert statuses(response) == [403]
        assert b"small" not in response


async def test_head_gets_the_headers_of_get():
    async with running() as site:
        assert await site.ask(request(method="HEAD")) + b"small\n" == await site.ask(request())


async def test_a_bug_in_a_page_is_an_error_response_and_a_log_line():
    async with running() as site:
        assert statuses(await site.ask(request("/broken"))) == [500]
        assert site.notes == [{"level": "error", "path": "/broken", "error": "KeyError('a bug')"}]


async def test_idle_connections_make_room_for_new_ones_and_a_response_in_progress_stays():
    async with running() as site:
        reader = await site.send(request("/large"))
        await reader.receive_some(1)
        idle = [await site.send(b"") for _ in range(2 * http.CONNECTIONS_MAX)]

        assert statuses(await site.ask(request())) == [200]
        assert len(site.server.busy) <= http.CONNECTIONS_MAX
        assert await rest(idle[0]) == b""
        assert len(await rest(reader)) > 64 << 20
        for stream in idle:
            await stream.aclose()


async def test_peers_that_stop_reading_or_writing_are_disconnected(mock_clock):
    async with running() as site:
        writer, reader = await site.send(b"GET /sm"), await site.send(request("/large"))
        await reader.receive_some(1)
        await wait_all_tasks_blocked()

        mock_clock.jump(http.RESPONSE_S_MAX + 1)
        assert len(await rest(reader)) < 64 << 20
        mock_clock.jump(http.REQUEST_S_MAX)
        assert await rest(writer) == b""


async def test_damaged_requests_leave_nothing_behind():
    chance = Random(1)
    async with running() as site:
        for _ in range(200):
            more = chance.choice(("", "Transfer-Encoding: chunked\r\n", "Content-Length: 3\r\n"))
            data = bytearray(request(method=chance.choice(("GET", "HEAD")), more=more) * 2)
            data[chance.randrange(len(data))] = chance.randrange(256)
            stream = await site.send(data[: chance.randrange(2 * len(data))])
            with suppress(trio.BrokenResourceError):
                await stream.send_eof()
            assert set(statuses(await rest(stream))) <= {200, 400, 403, 404, 405, 501}
        assert (site.server.busy, site.notes) == ({}, [])
