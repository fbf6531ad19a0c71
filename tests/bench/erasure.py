"""How long `odradek erase` searches and erases: `python -m tests.bench.erasure [--mb 1000 10000] [--nodes 3]`.

One topic of three partitions gets JSON records of 1 kB. The erased key is in every 10,000th record, so each replica
rewrites all its segments. A command is timed as a whole process, and a node with its worker.
Each node needs twice the size in `TMPDIR`.
"""

import argparse
import random
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator

from odradek.io.client import Client
from odradek.io.client.producer import Producer
from odradek.io.testing import Cluster
from tests.bench.gauge import cpu_s, ended_children_s, family

RECORD_BYTES = 1000
CUSTOMERS = 10_000
PARTITIONS = 3
TIMEOUT_S = 3600


def fill(servers: str, size: int) -> None:
    keys = [b"c%d" % number for number in range(CUSTOMERS)]
    noise = random.Random(1).randbytes
    values = [b'{"customer": "%b", "note": "%b"}' % (key, noise(RECORD_BYTES // 2 - 16).hex().encode()) for key in keys]
    with Client(servers) as client:
        client.create_topics(["orders"], partitions=PARTITIONS, configs={"retention.ms": "-1"}).checked()
        producer = Producer(client, told=lambda delivery: None, columns=True)
        for turn in range(max(1, size // (CUSTOMERS * RECORD_BYTES))):
            producer.put_values("orders", turn % PARTITIONS, values, int(time.time() * 1000), (), keys)
        producer.flush()


def measure(size: int, nodes: int) -> Iterator[str]:
    """Yield a line for each command."""
    with tempfile.TemporaryDirectory() as home, Cluster(nodes, home=home) as cluster:
        fill(cluster.bootstrap_servers, size)
        for name, options, expected in (
            ("search by key", ["--key", "c7"], "matched"),
            ("search by condition", ["--where", "customer = 'c7'"], "matched"),
            ("search, erase and confirm", ["--key", "c7", "--execute"], "Confirmed"),
        ):
            words = ["erase", "orders", *options, "-b", cluster.bootstrap_servers, "--timeout", str(TIMEOUT_S)]
            began_at, began_cpu_s, began_nodes_s = time.monotonic(), _cpu_of_children_s(), _cpu_of_nodes_s(cluster)
            command = [sys.executable, "-m", "odradek.io.main", *words]
            done = subprocess.run(command, check=False, capture_output=True, text=True, timeout=2 * TIMEOUT_S)
            assert done.returncode == 0 and expected in done.stdout and "orders" in done.stdout, done
            seconds, command_s = time.monotonic() - began_at, _cpu_of_children_s() - began_cpu_s
            cpu = f"{command_s:.1f} of the command, {_cpu_of_nodes_s(cluster) - began_nodes_s:.1f} of the nodes"
            yield f"{size / 1e6:,.0f} MB, {name}: {seconds:.1f} s; CPU s: {cpu}"


def _cpu_of_nodes_s(cluster: Cluster) -> float:
    """A worker ends soon after its last job, and then counts among the ended children of its node."""
    return sum(cpu_s(pid) + ended_children_s(pid) for node in cluster.nodes for pid in family(node.pid))


def _cpu_of_children_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def main() -> None:
    parser = argparse.ArgumentParser("python -m tests.bench.erasure", description=__doc__)
    parser.add_argument("--mb", type=int, nargs="+", default=[1000, 10_000], help="the sizes of the topic")
    parser.add_argument("--nodes", type=int, choices=(1, 3), default=1)
    args = parser.parse_args()
    for size_mb in args.mb:
        for line in measure(size_mb * 1_000_000, args.nodes):
            print(line, flush=True)


if __name__ == "__main__":
    main()
