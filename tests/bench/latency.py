"""This program measures the latency of `produce` and `flush` in librdkafka, one record at a time, with acks=all.

A good part of the time is librdkafka's own (its threads wake each other); load.py with --requests shows the broker's
part.
"""

import json
import time
from typing import Any

from confluent_kafka import Producer

from tests.bench.clients import client_parser
from tests.bench.load import quantile


def main() -> None:
    parser = client_parser(__doc__)
    parser.add_argument("--requests", type=int, required=True)
    parser.add_argument("--record-bytes", type=int, default=1024)
    options = parser.parse_args()

    answers: list[object] = []
    settings: dict[str, Any] = {
        "bootstrap.servers": options.bootstrap,
        "acks": "all",
        "linger.ms": 0,
        "socket.nagle.disable": True,
        "on_delivery": lambda error, _record: answers.append(error),
    }
    producer = Producer(settings)
    value = bytes(options.record_bytes)
    latencies = []
    for _ in range(options.requests // 10 + options.requests):
        began = time.perf_counter()
        producer.produce(options.topic, value, partition=0)
        while not answers:
            producer.poll(10)
        latencies.append(time.perf_counter() - began)
        if answers.pop() is not None:
            raise SystemExit("the broker refused a record")
    measured = latencies[options.requests // 10 :]
    print(json.dumps({"p50_ms": quantile(measured, 0.5) * 1e3, "p99_ms": quantile(measured, 0.99) * 1e3}))


if __name__ == "__main__":
    main()
