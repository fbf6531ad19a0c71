"""What leaves the simulation is named, with its place."""

import asyncio
import ctypes
import os
import re
import socket
import subprocess
import time
from _socket import socket as real_socket
from contextlib import closing, suppress
from functools import partial

import pytest

from tests.sim.testing.shared_search import SharedSearch


async def running(service, world):
    await world.create_topic("t")
    await world.produce("t", ["x"], seconds=0)
    world.spawn(service, name="service")
    await asyncio.sleep(1)


def connects():
    with suppress(BaseException):
        socket.create_connection(("127.0.0.1", 1))


def opens_a_socket_in_c():
    with closing(real_socket()):
        time.sleep(0.1)


def runs_trio():
    import trio  # noqa: PLC0415 - it starts a process when it is imported, which is no escape

    trio.run(trio.sleep, 1)


def binds_a_real_socket():
    real_socket().bind(("127.0.0.1", 0))


def starts_a_process():
    subprocess.run(["true"], check=True)


def starts_threads_in_c():
    libc = ctypes.CDLL(None)
    for _ in range(3):
        libc.pthread_create(ctypes.byref(ctypes.c_void_p()), None, libc.pause, None)
    libc.pause()  # The simulator looks for such threads while a thread keeps running.


ESCAPES = {
    connects: "connected to localhost:1, which is no node",
    opens_a_socket_in_c: "opened a real socket through a library in C",
    runs_trio: "started an event loop that is not asyncio's",
    binds_a_real_socket: "bound a real socket",
    starts_a_process: "started a process",
    starts_threads_in_c: "uses a library with threads in C",
}


@pytest.fixture(scope="module")
def search():
    scenarios = {service: partial(running, service) for service in ESCAPES}
    return SharedSearch(scenarios | {depends_on_the_machine: depends_on_the_machine})


@pytest.mark.parametrize("service", ESCAPES)
def test_an_escape_fails_the_run_even_if_the_service_catches_it(service, search):
    report = search.report(service)

    assert re.search(f"left the simulation: service-1#1 {ESCAPES[service]}.*, at {__file__}:", report), report


async def depends_on_the_machine(world):
    await world.create_topic("t")
    await world.produce("t", [os.path.basename(world.home)], seconds=0)
    raise AssertionError("always")


def test_a_failure_that_does_not_repeat_its_steps_says_so(search):
    assert "A second run of this seed took other steps" in search.report(depends_on_the_machine)
