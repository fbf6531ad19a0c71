"""This module replaces the clocks, randomness, threads and sockets that Python and the Kafka libraries use.

Invariant: it is used only in a process that exists for simulations. The originals are never restored.
"""

import asyncio
import os
import queue
import random
import select
import selectors
import signal
import socket
import socketserver
import ssl  # noqa: F401 - it derives a class from the real socket, so it is imported before that is replaced
import sys
import threading
import time
import traceback
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from odradek.core.types import MS
from odradek.sim.testing.virtual.loops import SimulatedLoop
from odradek.sim.testing.virtual.network import Network, getaddrinfo
from odradek.sim.testing.virtual.polling import SimulatedPoll, SimulatedSelector, simulated_select
from odradek.sim.testing.virtual.sockets import SimulatedSocket
from odradek.sim.testing.virtual.threads import (
    SECOND,
    Scheduler,
    SimulatedLock,
    SimulatedThread,
    current,
    scheduler,
)
from odradek.sim.world.host import EPOCH_WALL_MS

BOOT_NS: Final = 1000 * SECOND
WALL_NS: Final = EPOCH_WALL_MS * MS + SECOND
"""The wall clock of the nodes when the world begins."""


def before_imports() -> None:
    """Replace the names that modules bind when they are imported, as `from time import sleep` does."""
    for name, start_ns in (("time", WALL_NS), ("monotonic", BOOT_NS), ("perf_counter", BOOT_NS)):
        setattr(time, name, partial(_seconds, start_ns))
        setattr(time, f"{name}_ns", partial(_nanoseconds, start_ns))
    _replace(time, sleep=_sleep)
    _replace(threading, Lock=SimulatedLock, _allocate_lock=SimulatedLock, _CRLock=None, _time=time.monotonic)
    _replace(threading.Thread, start=_start, join=_join, is_alive=_is_alive)
    _replace(queue, SimpleQueue=queue._PySimpleQueue, time=time.monotonic)  # type: ignore[attr-defined]
    _replace(selectors, DefaultSelector=SimulatedSelector)
    _replace(socketserver, _ServerSelector=SimulatedSelector, time=time.monotonic)
    for module in (asyncio, asyncio.events):
        _replace(module, new_event_loop=SimulatedLoop)


def before_run(seed: str) -> None:
    """Replace the rest, once the application is imported."""
    entropy = random.Random(f"entropy {seed}")
    random.seed(f"application {seed}")
    _replace(os, urandom=entropy.randbytes, getpid=lambda: 1)
    _replace(random, _urandom=entropy.randbytes)
    _replace(socket, socket=SimulatedSocket, socketpair=SimulatedSocket.pair, getaddrinfo=getaddrinfo)
    _replace(socket, gethostname=lambda: current().process.machine, gethostbyname=Network.active.ip_address)
    _replace(socket, getfqdn=lambda name="": name or current().process.machine)
    _replace(select, select=simulated_select, poll=SimulatedPoll)
    for name in ("SelectSelector", "PollSelector", "EpollSelector", "KqueueSelector"):
        if hasattr(selectors, name):
            setattr(selectors, name, SimulatedSelector)
    _replace(signal, signal=_signal)
    _replace(threading.Thread, __hash__=_number)
    if "aiokafka" in sys.modules:
        _patch_aiokafka()
    if (selector := sys.modules.get("kafka.net.selector")) is not None:
        _replace(selector.Task, __hash__=_number, __lt__=lambda task, other: _number(task) < _number(other))


def _replace(owner: object, **names: object) -> None:
    for name, value in names.items():
        setattr(owner, name, value)


def _nanoseconds(start_ns: int) -> int:
    active = Scheduler.active
    return start_ns if active is None else start_ns + active.world.now


def _seconds(start_ns: int) -> float:
    active = Scheduler.active  # Not through `_nanoseconds`: an event loop reads this clock twice in each turn.
    return (start_ns if active is None else start_ns + active.world.now) / SECOND


def _sleep(seconds: float) -> None:
    if seconds > 0:
        current().block_until(lambda: False, seconds)
    else:
        current().block(0)


def _number(instance: object) -> int:
    """Stands for the address of an object."""
    number: int = vars(instance).get("_simulated_number") or vars(instance).setdefault(
        "_simulated_number", scheduler().number()
    )
    return number


def _start(thread: Any) -> None:
    thread._simulated = SimulatedThread(current().process, thread, _thread_ended)
    thread._started.set()


def _thread_ended(error: BaseException | None) -> None:
    if isinstance(error, Exception):
        traceback.print_exception(error)


def _join(thread: Any, timeout: float | None = None) -> None:
    thread._simulated.joiners.append(current())
    current().block_until(lambda: thread._simulated.over, timeout)


def _is_alive(thread: Any) -> bool:
    return hasattr(thread, "_simulated") and not thread._simulated.over


def _signal(number: int, handler: Callable[..., object] | int) -> int:
    if number == signal.SIGTERM and callable(handler):
        current().process.on_terminate = partial(current().interrupt, partial(handler, number, None))
    return signal.SIG_DFL


def _patch_aiokafka() -> None:
    """Its compiled batch builder reads the real clock, and it has sets of objects that are hashed by an address."""
    batches, structs = sys.modules["aiokafka.producer.message_accumulator"], sys.modules["aiokafka.structs"]
    append = batches.BatchBuilder.append

    def stamped(builder: object, *, timestamp: int | None, **record: object) -> object:
        return append(builder, timestamp=time.time_ns() // MS if timestamp is None else timestamp, **record)

    _replace(batches.BatchBuilder, append=stamped)
    _replace(batches.MessageBatch, __hash__=_number)
    _replace(structs.BrokerMetadata, __hash__=lambda broker: hash(broker.nodeId))
