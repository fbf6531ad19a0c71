"""This module conducts one soak run, from the start of the brokers to the verdict.

The run has four bounded phases: work under faults, heal, read back, and judge.
Invariant: it ends in bounded time, with every process that it started ended and the history in one file.
"""

import contextlib
import faulthandler
import os
import re
import threading
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any

import attrs

from odradek.io.testing import SERVE, Broker, BrokerFailed
from odradek.sim.history import HistoryReport, judge
from odradek.sim.history.__main__ import lines
from tests.soak.cluster_faults import CLUSTER_FAULTS, DEPOSING, OF_NETWORK, OF_REPLICAS
from tests.soak.drivers import driver_of
from tests.soak.faults import KILLS, MACHINES, Nemesis, Struck, started
from tests.soak.network import WiredCluster
from tests.soak.power import PoweredBroker
from tests.soak.scraper import Scraper
from tests.soak.scribe import Key, Scribe
from tests.soak.watch import watched
from tests.soak.worker import HASTY, PATIENT, Deadline, Unseen, Work, Worker
from tests.support.releases import earlier, previous

MAIN_GRACE_S = 40.0
"""What an operation under way when the main phase ends may still take; a send waits longest."""

CLOSE_S = 5.0

STARTS_S = 180.0
"""What the first start of brokers and the end of the last may take, beyond all other bounds."""

ROUNDS_S = 120.0
"""How much longer the main phase may go on for the sake of the faults asked for."""


@attrs.frozen(kw_only=True)
class Orders:
    nodes: int
    seconds: float
    client: str
    seed: int
    durability: str
    faults: tuple[str, ...]
    gap_s: float  # between faults, on average
    rounds: int = 0  # the main phase goes on until every fault was struck so often, ROUNDS_S at most
    threads: int
    topics: int
    partitions: int
    older: str = ""  # the commit, or the archive of a release, that an upgrade begins with
    patient: bool = False  # clients go on trying for long, and an operation that fails is a complaint
    final_s: float  # bound of the final phase
    history: Path


@attrs.frozen(kw_only=True)
class Outcome:
    verdict: HistoryReport
    entries: int
    counts: dict[str, int]
    main_s: float  # the main phase, with its faults
    faults: dict[str, int]
    slowest_return_s: float | None  # from a kill to the next ack by a broker that is back
    metrics: dict[str, int]
    finished: bool  # every thread read back all that is known to be there
    complaints: tuple[str, ...]  # what went wrong outside the history: brokers that died, threads that broke


def run(orders: Orders) -> Outcome:
    """Do the whole thing.  Raises BrokerFailed if no broker can be started at first."""
    scribe = Scribe(orders.history)
    scraper = Scraper()
    bound_s = orders.seconds + ROUNDS_S + 2 * MAIN_GRACE_S + orders.final_s + STARTS_S
    with watched(bound_s), contextlib.ExitStack() as stack:
        brokers, wide = made(orders, scraper, stack)
        keys = topics_made(brokers, orders)
        deposed = orders.nodes > 1 and bool(set(orders.faults) & set(DEPOSING))
        scribe.config(gapless=[key.name for key in keys], deposed=deposed)
        stop = threading.Event()
        deadline = Deadline(orders.seconds + ROUNDS_S + MAIN_GRACE_S + orders.final_s)
        work = Work(
            patience=PATIENT if orders.patient else HASTY,
            driver=driver_of(orders.client),
            bootstrap=",".join(broker.bootstrap_servers for broker in brokers),
            group="soak",
            keys=keys,
            scribe=scribe,
            stop=stop,
            deadline=deadline,
        )
        unseen = Unseen(keys)
        workers = [Worker(number, work, unseen, Random(f"{orders.seed}/{number}")) for number in range(orders.threads)]
        nemeses = [
            Nemesis(brokers, wide, scribe, Random(f"{orders.seed}/{kind}"), names, orders.gap_s)
            for kind, names in kinds(orders.faults).items()
        ]
        scraping = threading.Thread(target=scraper.run, args=(stop,), daemon=True)
        scraping.start()
        main_s, complaints = worked(orders, workers, nemeses, brokers, scribe, stop, deadline)
        scraping.join()
        metrics, unhealthy = scraper.verdict(orders.seconds)
        complaints += cries(brokers) + unhealthy
        if orders.patient:
            complaints += [f"{count} times failed: {what}" for what, count in sorted(scribe.failures.items())]
    scribe.close()
    struck = sorted((fault for nemesis in nemeses for fault in nemesis.struck), key=lambda fault: fault.began)
    finished = all(worker.read_all for worker in workers)
    # Clients that are still closing, or that the garbage collector destroys now, can hang this process too.
    with watched(bound_s):
        verdict = judge(lines(str(orders.history)), overrides=None if finished else {"complete": False})
    return Outcome(
        verdict=verdict,
        entries=scribe.entries,
        counts=dict(sorted(scribe.counts.items())),
        main_s=main_s,
        faults={name: sum(fault.name == name for fault in struck) for name in orders.faults},
        slowest_return_s=slowest_return(struck, scribe.acks),
        metrics=metrics,
        finished=finished,
        complaints=tuple(complaints),
    )


def kinds(faults: Sequence[str]) -> dict[str, list[str]]:
    """Faults of nodes and of their network, and moves, come at the same time, each kind one after the other."""
    return {
        "nodes": [name for name in faults if name not in (*OF_NETWORK, *OF_REPLICAS)],
        "network": [name for name in faults if name in OF_NETWORK],
        "replicas": [name for name in faults if name in OF_REPLICAS],
    }


def made(
    orders: Orders, scraper: Scraper, stack: contextlib.ExitStack
) -> tuple[Sequence[Broker], dict[str, Callable[[Random], Any]]]:
    """What is tried, running, and the faults that only it can have."""
    kind = scraper.watching(PoweredBroker if set(orders.faults) & set(MACHINES) else Broker, stack)
    if orders.nodes == 1:
        return [stack.enter_context(kind(durability=orders.durability, config=BROKER_CONFIG))], {}
    command = SERVE
    if "upgrade" in orders.faults:
        home = Path(stack.enter_context(TemporaryDirectory(prefix="odradek-older-")))
        command = earlier(orders.older, home) if orders.older else previous()
    cluster = WiredCluster(orders.nodes, durability=orders.durability, config=BROKER_CONFIG, kind=kind, command=command)
    stack.callback(cluster.close)
    cluster.start()
    return cluster.nodes, {name: partial(fault, cluster) for name, fault in CLUSTER_FAULTS.items()}


BROKER_CONFIG = {
    "log.retention.ms": "-1",
    "log.retention.bytes": "-1",
    "log.segment.bytes": str(256 * 1024),
    "group.initial.rebalance.delay.ms": "0",
}
"""Nothing expires, so that offsets have no gaps; small segments, so that recovery has several to read."""


def topics_made(brokers: Sequence[Broker], orders: Orders) -> tuple[Key, ...]:
    from confluent_kafka.admin import AdminClient, NewTopic  # noqa: PLC0415 (only a run needs it)

    admin = AdminClient({"bootstrap.servers": brokers[0].bootstrap_servers})
    names = [f"t{number}" for number in range(orders.topics)]
    replicas = min(3, len(brokers))
    for future in admin.create_topics([NewTopic(name, orders.partitions, replicas) for name in names]).values():
        future.result(30)
    return tuple(Key(name, partition) for name in names for partition in range(orders.partitions))


def worked(
    orders: Orders,
    workers: Sequence[Worker],
    nemeses: Sequence[Nemesis],
    brokers: Sequence[Broker],
    scribe: Scribe,
    stop: threading.Event,
    deadline: Deadline,
) -> tuple[float, list[str]]:
    """Both phases; gives back how long the main one was, and what went wrong outside the history."""
    no_more_faults = threading.Event()
    troubles = [threading.Thread(target=nemesis.run, args=(no_more_faults,), daemon=True) for nemesis in nemeses]
    threads = [threading.Thread(target=worker.run, daemon=True) for worker in workers]
    complaints: list[str] = []
    for thread in (*troubles, *threads):
        thread.start()
    began = time.monotonic()
    while goes_on(orders, nemeses, time.monotonic() - began) and all(thread.is_alive() for thread in threads):
        time.sleep(0.05)
        complaints += [] if complaints else died_alone(brokers, nemeses)
    main_s = time.monotonic() - began
    no_more_faults.set()
    for trouble in troubles:
        trouble.join(MAIN_GRACE_S)
    started(*brokers)
    scribe.final()
    deadline.at = time.monotonic() + MAIN_GRACE_S + orders.final_s
    stop.set()
    for thread in threads:
        thread.join(max(0.0, deadline.at - time.monotonic()))
    if any(thread.is_alive() for thread in threads):
        faulthandler.dump_traceback()  # The stacks on stderr show the call from which a client has not returned.
    for closing in [closing for worker in workers for closing in worker.closing]:
        closing.join(CLOSE_S)
    complaints += [f"thread {worker.number} broke: {worker.broken}" for worker in workers if worker.broken]
    complaints += [f"a nemesis broke: {nemesis.broken}" for nemesis in nemeses if nemesis.broken]
    return main_s, complaints


def goes_on(orders: Orders, nemeses: Sequence[Nemesis], for_s: float) -> bool:
    """Whether the main phase does."""
    if any(nemesis.broken for nemesis in nemeses):
        return False
    rounds = min((nemesis.rounds for nemesis in nemeses if nemesis.names), default=0)
    return for_s < orders.seconds or (rounds < orders.rounds and for_s < orders.seconds + ROUNDS_S)


def died_alone(brokers: Sequence[Broker], nemeses: Sequence[Nemesis]) -> list[str]:
    """A broker that ended without an injected fault."""
    if any(nemesis.striking for nemesis in nemeses):
        return []
    found = []
    for number, broker in enumerate(brokers):
        pid = broker.pid
        try:
            ended = pid is not None and os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT)
        except ChildProcessError:
            continue
        if ended and not any(nemesis.striking for nemesis in nemeses):
            found.append(f"broker {number} ended by itself: {ended.si_status}; {broker.log()[-2000:]}")
    return found


def cries(brokers: Sequence[Broker]) -> list[str]:
    """The first traceback or ERROR line of each log, with what follows it.  No fault of the soak justifies either."""
    logs = [broker.log() for broker in brokers]
    return [
        f"broker {number}: {log[bad.start() :][:4000]}" for number, log in enumerate(logs) if (bad := BAD.search(log))
    ]


BAD = re.compile(r"Traceback \(most recent call last\)|^\S+Z ERROR ", re.MULTILINE)


def slowest_return(struck: Sequence[Struck], acks: Sequence[int]) -> float | None:
    """The longest time from a kill to the first ack after the broker was back, in seconds."""
    waits: list[Any] = []
    for fault in struck:
        after = next((ack for ack in acks if ack > fault.healed), None)
        if fault.name in KILLS and after is not None:
            waits.append((after - fault.began) / 1e9)
    return max(waits, default=None)


__all__ = ["BrokerFailed", "Orders", "Outcome", "run"]
