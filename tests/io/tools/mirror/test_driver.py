"""The driver of the mirror between two real brokers."""

import os
import socket
from contextlib import ExitStack, suppress
from threading import Thread
from time import monotonic, sleep

import attrs

from odradek.core.features.mirroring.client import flow
from odradek.core.features.mirroring.client.machine import Mirror
from odradek.core.features.mirroring.client.state import MirrorPlan, NameFilter
from odradek.io.client import Client
from odradek.io.client.link import addresses
from odradek.io.testing import Broker
from odradek.io.tools.mirror.driver import drive
from tests.support.proxied import broker_behind
from tests.support.waiting import BOUND_S

TIMEOUT_MS = 500
RECORD_BYTES = 600_000
BYTES_PER_S = 400_000


class SlowLink:
    """Relays the connections to `address` to a broker, at `BYTES_PER_S` in each direction."""

    def __init__(self, stack):
        self._listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        stack.callback(self._listener.shutdown, socket.SHUT_RDWR)
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"

    def serve(self, port):
        with suppress(OSError):
            while True:
                client = self._listener.accept()[0]
                broker = socket.create_connection(("127.0.0.1", port))
                for ends in ((client, broker), (broker, client)):
                    Thread(target=self._relay, args=ends, daemon=True).start()

    def _relay(self, sender, receiver):
        with sender, suppress(OSError):
            while data := sender.recv(10_000):
                receiver.sendall(data)
                sleep(len(data) / BYTES_PER_S)
        with suppress(OSError):
            receiver.shutdown(socket.SHUT_RDWR)


class ImpatientMirror(Mirror):
    """Its fetches have the short timeout."""

    def send(self, ask, then):
        if ask.lane == "fetch":
            ask = attrs.evolve(ask, timeout_ms=TIMEOUT_MS + ask.body.max_wait_ms)
        super().send(ask, then)


def test_a_batch_is_fetched_and_appended_over_slow_links(odradek, monkeypatch):
    monkeypatch.setattr(flow, "TIMEOUT_MS", TIMEOUT_MS)
    mirror = ImpatientMirror(MirrorPlan(os.urandom(16), groups=NameFilter(excluded=["*"]), interval_ms=200))
    deadline = monotonic() + 120

    def tick():
        assert monotonic() < deadline, [copy.problem for copy in mirror.copies()]
        mirror.ended = any(copy.copied == 1 for copy in mirror.copies())

    with ExitStack() as stack:
        source, target = SlowLink(stack), SlowLink(stack)
        for link in (source, target):
            broker = stack.enter_context(broker_behind(link.address))
            Thread(target=link.serve, args=(broker.port,), daemon=True).start()
        line = os.urandom(RECORD_BYTES // 2).hex() + "\n"
        odradek.ok("produce", "large", "--compression", "none", "-b", source.address, stdin=line.encode())

        drive(mirror, *(stack.enter_context(Client(link.address)) for link in (source, target)), tick)

        assert odradek.ok("consume", "large", "-e", "-b", target.address).out == line
    assert any(queue.extra_timeout_ms for queue in mirror.queues.values()), "the first append must have timed out"


def test_the_clients_that_copy_acls_and_quotas_learn_the_brokers_from_the_mirror():
    mirror = Mirror(MirrorPlan(os.urandom(16), interval_ms=200))
    deadline = monotonic() + BOUND_S
    with (
        Broker() as old,
        Broker() as new,
        Client(old.bootstrap_servers) as source,
        Client(new.bootstrap_servers) as target,
    ):

        def tick():
            assert monotonic() < deadline
            mirror.ended = bool(source.known_brokers.addresses and target.known_brokers.addresses)

        drive(mirror, source, target, tick)

        assert source.known_brokers.addresses == addresses(old.bootstrap_servers)
        assert target.known_brokers.addresses == addresses(new.bootstrap_servers)
