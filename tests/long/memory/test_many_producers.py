"""Real nodes stay within 128 MiB while many producers send at once, as they do after a fail-over.

`pytest -s tests/long/memory` prints the peaks.
"""

import ssl
from contextlib import ExitStack

import pytest

from odradek.core.limits import KIB, MIB
from odradek.io.broker.network.net import CLOSED_FOR_MEMORY
from odradek.io.testing import Broker
from tests.support.pki import Authority
from tests.support.shared_link import (
    connected,
    create_topic,
    peak_memory,
    produce_frame,
    send_interleaved,
    stored_offsets,
)

TARGET_BYTES = 128 * MIB
SETTINGS = {"memory.target.bytes": str(TARGET_BYTES), "message.max.bytes": str(100 * MIB)}

pytestmark = pytest.mark.timeout(600)


def produce_within_target(node, producers, value_bytes=1_000_000, requests=1, tls=None):
    frames = produce_frame("events", value_bytes) * requests
    with ExitStack() as stack, peak_memory(node) as peaks:
        socks = [stack.enter_context(connected(node, tls)) for _ in range(producers)]
        send_interleaved(socks, frames, slice_bytes=max(64 * KIB, value_bytes // 16))
        assert stored_offsets(socks, requests) == list(range(producers * requests))
    print(f"{producers} producers, {requests} x {value_bytes} bytes, TLS {bool(tls)}: {peaks[node] // MIB} MiB")
    assert 0 < peaks[node] <= TARGET_BYTES
    assert CLOSED_FOR_MEMORY not in node.log()


@pytest.mark.parametrize(
    ("producers", "value_bytes", "requests"),
    [(160, 1_000_000, 1), (500, 1_000_000, 1), (160, 200_000, 5), (16, 16_000_000, 1)],
)
def test_producers_on_a_shared_link(producers, value_bytes, requests):
    with Broker(config=SETTINGS) as node:
        create_topic(node.bootstrap_servers, "events")
        produce_within_target(node, producers, value_bytes, requests)


def test_producers_with_tls(tmp_path):
    authority = Authority(tmp_path)
    with Broker(config=SETTINGS | {"listeners": "SSL://127.0.0.1:0"} | authority.settings("node")) as node:
        client_settings = {"security.protocol": "SSL", "ssl.ca.location": authority.file}
        create_topic(node.bootstrap_servers, "events", settings=client_settings)
        produce_within_target(node, 500, tls=ssl.create_default_context(cafile=authority.file))


def test_a_request_of_the_largest_size_gets_through():
    with Broker(config=SETTINGS) as node, connected(node) as sock:
        create_topic(node.bootstrap_servers, "events")
        overhead_bytes = len(produce_frame("events", 99 * MIB)) - 99 * MIB - 4
        with peak_memory(node) as peaks:
            sock.sendall(produce_frame("events", 100 * MIB - overhead_bytes))
            assert stored_offsets([sock]) == [0]
    print(f"one request of 100 MiB: {peaks[node] // MIB} MiB")
