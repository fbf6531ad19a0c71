"""This program is a librdkafka producer that sends a given volume as fast as the broker acknowledges it (acks=all).

Invariant: it counts only what was acknowledged, and checks the end offsets of the broker's logs.
"""

import json
import os
import time
from typing import Any

from confluent_kafka import Producer

from tests.bench import gauge, wire
from tests.bench.clients import client_parser

SHAPES: dict[str, dict[str, object]] = {
    "default": {},
    "large": {"batch.size": 1_000_000, "linger.ms": 50},
}
AT_ONCE = 1000
FLUSH_S_MAX = 120


def main() -> None:
    parser = client_parser(__doc__)
    parser.add_argument("--partitions", type=int, required=True)
    parser.add_argument("--megabytes", type=int, required=True)
    parser.add_argument("--record-bytes", type=int, default=1024)
    parser.add_argument("--shape", choices=sorted(SHAPES), default="default")
    options = parser.parse_args()

    records = options.megabytes * gauge.MB // options.record_bytes
    failures: list[str] = []
    settings: dict[str, Any] = {
        "bootstrap.servers": options.bootstrap,
        "acks": "all",
        "delivery.report.only.error": True,
        "on_delivery": lambda error, _record: failures.append(str(error)),
        **SHAPES[options.shape],
    }
    producer = Producer(settings)
    producer.list_topics(options.topic, timeout=30)

    cpu = gauge.cpu_s(options.pid)
    own, began = gauge.threads_s(os.getpid()), time.perf_counter()
    send(producer, options.topic, bytes(range(256)) * (options.record_bytes // 256 + 1), options.record_bytes, records)
    left = producer.flush(FLUSH_S_MAX)
    seconds, least = time.perf_counter() - began, gauge.own_least_s(own)
    cpu = gauge.cpu_s(options.pid) - cpu

    if left or failures:
        raise SystemExit(f"{left} records unanswered, {len(failures)} refused: {failures[:1]}")
    host, _, port = options.bootstrap.rpartition(":")
    end = wire.log_end((host, int(port)), options.topic, options.partitions)
    if end != records:
        raise SystemExit(f"{records} records were acknowledged, the log holds {end}")
    size = records * options.record_bytes
    rates = {"mb_s": size / seconds / gauge.MB, "most_mb_s": size / least / gauge.MB}
    print(json.dumps({**rates, "cpu_s_gb": cpu / (size / 1e9), "records": records}))


def send(producer: Producer, topic: str, source: bytes, record_bytes: int, records: int) -> None:
    """Hand all records to librdkafka, waiting where its queue is full; partitions as its partitioner likes."""
    entry = {"value": source[:record_bytes]}
    left = records
    while left:
        group = [entry] * min(AT_ONCE, left)
        queued = producer.produce_batch(topic, group)
        left -= queued
        producer.poll(0 if queued == len(group) else 0.005)


if __name__ == "__main__":
    main()
