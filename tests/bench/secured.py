"""What TLS 1.3 and SASL_SSL cost: three listeners of one broker take the same loads in turn.

Large batches come from librdkafka, small requests from `load.Load` in this process.  OpenSSL's part is what the same
bytes cost between two of its memory buffers, without a socket or a broker.
"""

import json
import re
import select
import time
from collections.abc import Iterator
from contextlib import closing

from odradek.core.config.authentication import ListenerSettings
from odradek.core.limits import Limits
from odradek.io.broker.tls.certificates import Certificates
from odradek.io.broker.tls.stream import Engine
from odradek.io.client import Client
from odradek.io.client.admin.topics import create_topics, delete_topics
from odradek.io.testing import SERVE, Broker
from tests.bench import clients, gauge, leaders, load, sides
from tests.bench.plan import Plan, progress
from tests.bench.table import Tally
from tests.support.pki import Authority

PROTOCOLS = ("PLAINTEXT", "SSL", "SASL_SSL")
LOADS = ((1, 1), (64, 1), (64, 16))
SIDE = sides.Side("odradek", "replicated")
USER = {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "bench", "sasl.password": "bench"}
FRAMING_BYTES, ANSWER_BYTES = 115, 57

Figures = Iterator[tuple[str, str, float]]


def measure(plan: Plan, tally: Tally) -> None:
    ca = Authority(plan.place.directory)
    config = ca.settings("node") | {"listeners": ",".join(f"{name}://127.0.0.1:0" for name in PROTOCOLS)}
    command = (*SERVE, "--add-scram=SCRAM-SHA-512=[name=bench,password=bench]")
    config["log.segment.delete.delay.ms"] = "0"
    with Broker(config=config, command=command, home=f"{plan.place.directory}/tls") as broker:
        ports = dict(zip(PROTOCOLS, re.findall(r"127\.0\.0\.1:(\d+)", broker.ready_line), strict=True))
        for trial in range(plan.trials):
            found = {}
            for name in PROTOCOLS[trial % 3 :] + PROTOCOLS[: trial % 3]:
                security = {"security.protocol": name, "ssl.ca.location": ca.file} | (USER if "SASL" in name else {})
                listener = sides.Broker((broker.host, int(ports[name])), broker.pid, 0)
                with Client(broker.bootstrap_servers) as admin:
                    topics = create_topics(admin, ("large", "small"), configs={"retention.ms": "-1"})
                    sides.warm(plan.place)
                    found[name] = [*large(plan, listener, security), *small(plan, broker, listener, security)]
                    delete_topics(admin, topics)
            for figures in zip(*(found[name] for name in PROTOCOLS), strict=True):
                for name, (what, unit, value) in zip(PROTOCOLS, figures, strict=True):
                    tally.add(f"{name}, {what}", unit, SIDE, value)
                    if name != "PLAINTEXT" and "CPU" not in what:
                        tally.add(f"{name} / PLAINTEXT, {what}", "", SIDE, value / figures[0][2])
            for what, unit, value in openssl(plan, config):
                tally.add(f"OpenSSL alone, {what}", unit, SIDE, value)
            progress(f"tls: trial {trial + 1}/{plan.trials}")


def large(plan: Plan, listener: sides.Broker, security: dict[str, str]) -> Figures:
    """The consumer checks that all records are there."""
    words = ["--topic", "large", "--partitions", 1, "--security", json.dumps(security)]
    made = clients.run("produce", listener, *words, "--megabytes", plan.megabytes, "--shape", "large", "--no-check")
    read = clients.run("consume", listener, *words, "--records", int(made["records"]))
    for what, figures in (("produce", made), ("consume", read)):
        yield f"{what}: MB/s", "MB/s", figures["mb_s"]
        yield f"{what}: broker CPU", "s/GB", figures["cpu_s_gb"]


def small(plan: Plan, broker: Broker, listener: sides.Broker, security: dict[str, str]) -> Figures:
    acked, seconds = 0, max(plan.load_s / 3, 0.3)
    for connections, in_flight in LOADS:
        generator = load.Load((broker.host, broker.port), "small", 1, 0, plan.small_bytes)
        for _ in range(connections):
            sock = Client(listener.bootstrap, security=security).any()._socket
            generator.producers[sock.fileno()] = load.Producer(sock, generator.frames, 0)
            generator.epoll.register(sock.fileno(), select.EPOLLIN)
        with closing(generator.epoll):
            generator.first()
            generator.run(seconds / 10, in_flight)
            cpu, before = gauge.cpu_s(listener.pid), generator.acked
            done = generator.run(seconds, in_flight)
            cpu = gauge.cpu_s(listener.pid) - cpu
        for one in generator.producers.values():
            one.sock.close()
        acked += generator.acked
        if leaders.records(generator.led, "small") != acked:
            raise SystemExit(f"{acked} requests were acknowledged, but the log holds another number of records")
        yield f"{connections} conn × {in_flight}: requests", "/s", done / seconds
        yield f"{connections} conn × {in_flight}: broker CPU", "µs each", cpu / (generator.acked - before) * 1e6


def openssl(plan: Plan, config: dict[str, str]) -> Figures:
    contexts = Certificates(ListenerSettings(config), accepts=True, dials=True, with_sasl=False, alone=True)
    one, other = Engine(contexts.client, "127.0.0.1"), Engine(contexts.server, None)
    for sender, receiver in ((one, other), (other, one)) * 2:
        sender.shake()
        receiver.incoming.write(sender.outgoing.read())

    def cost(size: int, count: int) -> tuple[float, float]:
        """Processor seconds to encrypt, and to decrypt, one piece; in rounds that stay in the cache."""
        data, view, sealing, opening = bytes(size), memoryview(bytearray(size)), 0.0, 0.0
        for _ in range(100):
            began = time.thread_time()
            sealed = [one.tls.write(data) and one.outgoing.read() for _ in range(count)]
            middle = time.thread_time()
            for piece in sealed:
                other.incoming.write(piece)
                while other.incoming.pending:
                    other.tls.read(size, view)
            sealing, opening = sealing + middle - began, opening + time.thread_time() - middle
        return sealing / (100 * count), opening / (100 * count)

    piece_bytes = Limits().tls_piece_bytes
    for what, seconds in zip(("consume", "produce"), cost(piece_bytes, 4), strict=True):
        yield what, "s/GB", seconds / piece_bytes * 1e9
    yield (
        "small request",
        "µs each",
        (cost(plan.small_bytes + FRAMING_BYTES, 100)[1] + cost(ANSWER_BYTES, 100)[0]) * 1e6,
    )
