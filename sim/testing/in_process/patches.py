"""This module replaces the clocks, randomness, threads, sockets and files that Python and its libraries use.

Invariant: it is used only in a process that exists for simulations. The originals are never restored.
"""

import asyncio
import datetime
import errno
import logging
import os
import queue
import select
import selectors
import socket
import socketserver
import tempfile
import threading
import time
import traceback
from collections.abc import Callable
from functools import partial
from typing import Any

from odradek.core.types import MS
from odradek.sim.testing.in_process import (
    clocks,
    files,
    imports,
    preloading,
    process_globals,
    randomness,
    rocksdb,
    signals,
    tls,
)
from odradek.sim.testing.in_process import postgres_drivers as drivers
from odradek.sim.testing.in_process.librdkafka import loading as librdkafka
from odradek.sim.testing.in_process.loops import SimulatedLoop
from odradek.sim.testing.in_process.polling import SimulatedPoll, SimulatedSelector, simulated_select
from odradek.sim.testing.network.addresses import Network, getaddrinfo
from odradek.sim.testing.network.scheduler import SimulatedLock, SimulatedThread, calling_thread, current, scheduler
from odradek.sim.testing.network.sockets import SimulatedSocket


def before_imports() -> None:
    """Replace the names that modules bind when they are imported, as `from time import sleep` does."""
    clocks.install()
    _replace(threading, Lock=SimulatedLock, _allocate_lock=SimulatedLock, _CRLock=None, _time=time.monotonic)
    _replace(threading.Thread, start=_start, join=_join, is_alive=_is_alive)
    _replace(queue, SimpleQueue=queue._PySimpleQueue, time=time.monotonic)  # type: ignore[attr-defined]
    _replace(selectors, DefaultSelector=SimulatedSelector)
    _replace(socketserver, _ServerSelector=SimulatedSelector, time=time.monotonic)
    for module in (asyncio, asyncio.events):
        _replace(module, new_event_loop=SimulatedLoop)
    _replace(asyncio, SelectorEventLoop=SimulatedLoop)
    if policy := vars(asyncio.unix_events).get("_DefaultEventLoopPolicy"):  # Python 3.16 removes policies.
        _replace(policy, _loop_factory=SimulatedLoop)
    for part in (randomness, signals, files, tls, process_globals, imports):
        part.install()
    drivers.install()
    imports.when_imported("aiokafka", _patch_aiokafka)
    imports.when_imported(librdkafka.EXTENSION, librdkafka.adapt)
    imports.when_imported("kafka.net.selector", _patch_kafka_python)
    imports.when_imported("prometheus_client.registry", _patch_prometheus_client)
    imports.when_imported("rocksdict", rocksdb.install)
    imports.when_imported("sqlite3", _patch_sqlite)
    imports.when_imported("urllib3.connection", partial(_replace, RECENT_DATE=datetime.date.min))  # It checks the year.
    imports.when_imported("uvloop", partial(_replace, Loop=SimulatedLoop))


def after_imports(scenario: Callable[..., object]) -> None:
    """Finish the setup of the parent process, from which the run of each seed is forked, once the scenario has been
    imported."""
    preloading.preload(scenario)
    randomness.end_imports()


def before_run(seed: str, home: str) -> None:
    """Replace the rest, in the process of one run. `home` is the directory for its files."""
    randomness.begin_run(seed)
    librdkafka.before_run()
    drivers.before_run()
    _replace(tempfile, tempdir=home)
    _replace(os, getpid=lambda: signals.PID)
    _replace(socket, socket=SimulatedSocket, socketpair=SimulatedSocket.pair, getaddrinfo=getaddrinfo)
    _replace(socket, gethostname=lambda: current().process.machine, gethostbyname=Network.active.ip_address)
    _replace(socket, getfqdn=lambda name="": name or current().process.machine)
    _replace(select, select=simulated_select, poll=SimulatedPoll)
    for name in ("SelectSelector", "PollSelector", "EpollSelector", "KqueueSelector"):
        if hasattr(selectors, name):
            setattr(selectors, name, SimulatedSelector)
    for name in ("epoll", "kqueue"):
        if hasattr(select, name):
            setattr(select, name, _ForeignEventLoop)
    _replace(threading.Thread, __hash__=_number)
    _replace(threading, enumerate=_threads, active_count=lambda: len(_threads()))
    _replace(logging, _startTime=time.time_ns() if isinstance(vars(logging)["_startTime"], int) else time.time())
    for name in ("addHandler", "removeHandler"):
        setattr(logging.Logger, name, _with_own_handlers(getattr(logging.Logger, name)))


def _replace(owner: object, **names: object) -> None:
    for name, value in names.items():
        setattr(owner, name, value)


class _ForeignEventLoop:
    """This class replaces `select.epoll` and `select.kqueue`. Using one ends the run, because only asyncio's event loop
    is simulated. Libraries also create them in advance and never wait on them, which is harmless."""

    def __init__(self, *arguments: object, **options: object) -> None:
        self.closed = False

    def close(self) -> None:
        self.closed = True

    def __enter__(self) -> _ForeignEventLoop:
        return self

    def __exit__(self, *details: object) -> None:
        self.close()

    def unregister(self, file: object) -> None:
        raise FileNotFoundError(errno.ENOENT, f"{file} is not registered")

    def __getattr__(self, name: str) -> object:
        if name.startswith("_"):
            raise AttributeError(name)
        raise Network.active.escapes.escaped("started an event loop that is not asyncio's, such as trio's")


def _number(instance: object) -> int:
    """Return a serial number for an object, for hashing and ordering. Unlike its address, the number is the same in
    every run of a seed."""
    number: int = vars(instance).get("_simulated_number") or vars(instance).setdefault(
        "_simulated_number", scheduler().number()
    )
    return number


def _start(thread: Any) -> None:
    if hasattr(thread, "_simulated"):
        raise RuntimeError("threads can only be started once")
    thread._simulated = SimulatedThread(current().process, thread, _thread_ended)
    thread._started.set()


def _thread_ended(error: BaseException | None) -> None:
    if isinstance(error, Exception):
        traceback.print_exception(error)


def _join(thread: Any, timeout: float | None = None) -> None:
    if not hasattr(thread, "_simulated"):
        raise RuntimeError("cannot join thread before it is started")
    thread._simulated.joiners.append(current())
    current().block_until(lambda: thread._simulated.over, timeout)


def _is_alive(thread: Any) -> bool:
    return hasattr(thread, "_simulated") and not thread._simulated.over and not thread._simulated.process.dead


def _threads() -> list[threading.Thread]:
    """Return the live threads of the calling simulated process. Threads that a C library started are left out, because
    Python would not know them in a real process."""
    return [simulated.thread for simulated in current().process.threads if not (simulated.over or simulated.origin)]


def _with_own_handlers(change: Callable[[logging.Logger, logging.Handler], None]) -> Callable[..., None]:
    """Wrap a method that changes a logger's handlers, so that each simulated process has its own list of them. Each
    restart of a service configures logging anew, so with a shared list its lines would appear once for each start."""

    def changed(logger: logging.Logger, hdlr: logging.Handler) -> None:
        thread = calling_thread()
        if thread is not None and not thread.trusted and process_globals.active() is not process_globals.SCENARIO:
            process_globals.make_local(logger, "handlers")
        change(logger, hdlr)

    return changed


def _patch_aiokafka(aiokafka: Any) -> None:
    """Make aiokafka deterministic. Its compiled batch builder reads the real clock, so it is given the simulated
    timestamp. It also has sets of objects that are hashed by address, so these get serial numbers as hashes."""
    batches = aiokafka.producer.message_accumulator
    append = batches.BatchBuilder.append

    def stamped(builder: object, *, timestamp: int | None, **record: object) -> object:
        return append(builder, timestamp=time.time_ns() // MS if timestamp is None else timestamp, **record)

    _replace(batches.BatchBuilder, append=stamped)
    _replace(batches.MessageBatch, __hash__=_number)
    _replace(aiokafka.structs.BrokerMetadata, __hash__=lambda broker: hash(broker.nodeId))


def _patch_kafka_python(selector: Any) -> None:
    """Make kafka-python deterministic: hash and order its tasks by serial numbers instead of their addresses."""
    _replace(selector.Task, __hash__=_number, __lt__=lambda task, other: _number(task) < _number(other))


def _patch_prometheus_client(registry: Any) -> None:
    """Give each simulated process its own contents of the default Prometheus registry. Each restart of a service
    defines its metrics again, which a shared registry would refuse as duplicates."""
    for name in ("_collector_to_names", "_names_to_collectors"):
        process_globals.make_local(registry.REGISTRY, name, lambda collectors: {})


def _patch_sqlite(sqlite3: object) -> None:
    from odradek.sim.testing.in_process import sqlite  # noqa: PLC0415 - Python may be built without SQLite

    sqlite.install()
