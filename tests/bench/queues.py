"""A share group on Odradek and on Apache Kafka, each one node with its default settings.

    python -m tests.bench.queues --consumers 1 8 64

The consumers are franz-go's, and accept every record.  "records/s" is the rate at which they finish a backlog, which
was written in batches of 16 KiB.  The delay is from the call that produces a single record to its delivery, at a steady
rate.  "processor" is the broker's time for both.  Every broker first serves a run that is not
shown, so that Java has compiled its code.
"""

import argparse
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from typing import Any

from odradek.io.client import Client
from odradek.io.client.admin.configs import GROUP
from odradek.io.client.errors import ServerError
from odradek.io.testing import Broker
from tests.bench.gauge import cpu_s
from tests.support import go
from tests.support.apache_kafka import ApacheKafka
from tests.support.waiting import wait_until

QUICK_START = {"group.share.min.heartbeat.interval.ms": "500", "group.share.heartbeat.interval.ms": "1000"}
SIDES: dict[str, Callable[[], Any]] = {
    "odradek": partial(Broker, config=QUICK_START),
    "kafka": partial(ApacheKafka, QUICK_START, quick=False),
}
RUN_S_MAX = 300


def assigned(client: Client, name: str) -> int:
    try:
        return sum(bool(member.assigned) for member in client.describe_group(name).members)
    except ServerError:
        return 0


def measure(broker: Any, name: str, consumers: int, chosen: argparse.Namespace) -> str:
    """The cells of one row.  The topic and the group have this name."""
    sizes = (consumers, chosen.records, chosen.bytes, chosen.rate, chosen.seconds)
    command = [go.built(), "queue_load", broker.bootstrap_servers, name, name, *map(str, sizes)]
    with Client(broker.bootstrap_servers) as client:
        client.create_topics([name], partitions=chosen.partitions, configs={}).checked()
        client.change_configs(GROUP, name, {"share.auto.offset.reset": "earliest"})
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as load:
            try:
                wait_until(lambda: assigned(client, name) == consumers, "consumers with partitions")
                before = cpu_s(broker.pid)
                rate, median, high, served = map(float, load.communicate("\n", RUN_S_MAX)[0].split())
            finally:
                load.kill()
    return f"{rate:,.0f} | {served:.0f} | {median:.2f} ms | {high:.2f} ms | {cpu_s(broker.pid) - before:.1f} s"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--consumers", type=int, nargs="+", default=[1, 8, 64])
    parser.add_argument("--partitions", type=int, default=1)
    parser.add_argument("--records", type=int, default=200_000, help="of the backlog")
    parser.add_argument("--bytes", type=int, default=100, help="of a record; at least 8")
    parser.add_argument("--rate", type=int, default=500, help="records a second while the delay is measured")
    parser.add_argument("--seconds", type=int, default=2, help="for which the delay is measured")
    parser.add_argument("--sides", nargs="+", choices=SIDES, default=list(SIDES))
    chosen = parser.parse_args()

    print("| broker | consumers | records/s | consumers that got some | median delay | 99th percentile | processor |")
    print("|---|---|---|---|---|---|---|")
    for side in chosen.sides:
        with SIDES[side]() as broker:
            measure(broker, "warming", 8, chosen)
            for consumers in chosen.consumers:
                print(f"| {side} | {consumers} | {measure(broker, f'queue-{consumers}', consumers, chosen)} |")
                sys.stdout.flush()
    return 0


if __name__ == "__main__":
    sys.exit(main())
