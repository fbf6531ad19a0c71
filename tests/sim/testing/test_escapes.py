"""What leaves the simulation is named, with its place."""

import asyncio
import ctypes
import os
import socket
import subprocess
import time
from _socket import socket as real_socket
from contextlib import closing, suppress
from functools import partial

import pytest

from odradek.sim.testing import ScenarioFailed, simulate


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
    libc.usleep(500_000)


@pytest.mark.parametrize(
    ("service", "text"),
    [
        (connects, "connected to localhost:1, which is no node"),
        (opens_a_socket_in_c, "opened a real socket through a library in C"),
        (runs_trio, "started an event loop that is not asyncio's"),
        (binds_a_real_socket, "bound a real socket"),
        (starts_a_process, "started a process"),
        (starts_threads_in_c, "uses a library with threads in C"),
    ],
)
def test_an_escape_fails_the_run_even_if_the_service_catches_it(service, text):
    with pytest.raises(ScenarioFailed, match=f"left the simulation: service-1#1 {text}.*, at {__file__}:"):
        simulate(partial(running, service), [0], faults="none", nodes=1)


async def depends_on_the_machine(world):
    await world.create_topic("t")
    await world.produce("t", [os.path.basename(world.home)], seconds=0)
    raise AssertionError("always")


def test_a_failure_that_does_not_repeat_its_steps_says_so():
    with pytest.raises(ScenarioFailed, match="A second run of this seed took other steps"):
        simulate(depends_on_the_machine, [0], faults="none", nodes=1)
