"""This module runs three busy nodes, and a real Prometheus server that scrapes them.

Prometheus is configured with the labels that the dashboards expect.
Invariant: everything listens on 127.0.0.1, and ends with the block.
"""

import json
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from urllib.parse import urlencode

from confluent_kafka import Consumer, Producer

from odradek.io.testing import Cluster, held_port
from tests.support.scraping import get, http_port
from tests.support.waiting import wait_until

NAME = "test"
"""Of the environment, the namespace and the cluster."""

JOBS = {"suffixed": ("kafka",), "flat": ("kafka-broker", "kafka-controller")}
"""Confluent's dashboards find brokers and controllers by their jobs, and these nodes are both."""

PARTITIONS = 6


class Observed:
    """The clients of the cluster, and the port of Prometheus."""

    def __init__(self, cluster: Cluster, port: int) -> None:
        settings = {"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0}
        refreshing = {**settings, "topic.metadata.refresh.interval.ms": 1000}
        self.port = port
        self.producer = Producer(settings)
        self.consumer = Consumer({**refreshing, "group.id": "g", "auto.commit.interval.ms": 200})
        self.consumer.subscribe(["t"])

    def work(self) -> None:
        """Produce and consume a few records."""
        for partition in range(PARTITIONS):
            self.producer.produce("t", bytes(500), partition=partition)
        self.producer.poll(0)
        self.consumer.consume(1000, 0.05)

    def query(self, expression: str) -> list[dict[str, Any]]:
        """The series that a PromQL expression yields now."""
        status, body = get(self.port, "/api/v1/query?" + urlencode({"query": expression}))
        assert status == 200, f"{expression}: {body}"
        return json.loads(body)["data"]["result"]

    def work_until(self, expression: str) -> None:
        """Keep the cluster busy until the expression yields a series."""
        wait_until(lambda: self.query(expression) or self.work(), f"data for {expression}")

    def close(self) -> None:
        self.producer.purge()
        self.consumer.close()


@contextmanager
def observed(names: str) -> Iterator[Observed]:
    """`names` is the spelling.  The block begins when Prometheus has seen the consumer commit."""
    config = {"http.listener": "0", "http.metrics.names": names, "num.partitions": str(PARTITIONS)}
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(3, config={**config, "offsets.topic.num.partitions": "3"}))
        home = Path(stack.enter_context(TemporaryDirectory(prefix="odradek-prometheus-")))
        port = stack.enter_context(held_port()).getsockname()[1]
        (home / "prometheus.yml").write_text(json.dumps(_configuration(cluster, names)), "utf-8")
        options = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address=127.0.0.1:{port}"]
        server = stack.enter_context(subprocess.Popen(["prometheus", "--log.level=error", *options], cwd=home))
        stack.callback(server.kill)
        found = stack.enter_context(closing(Observed(cluster, port)))
        wait_until(lambda: get(port, "/-/ready")[0] == 200, "the start of Prometheus")
        found.work_until(f"count(sum_over_time(up[5m]) >= 3) == {len(cluster.nodes) * len(JOBS[names])}")
        found.work_until('rate({__name__=~".*_requests(_total|persec)",request="OffsetCommit"}[5m]) > 0')
        yield found


def _configuration(cluster: Cluster, names: str) -> dict[str, Any]:
    labels = dict.fromkeys(("env", "namespace", "strimzi_io_cluster"), NAME)
    labels |= {"container": "kafka", "strimzi_io_name": f"{NAME}-kafka"}
    targets = [
        {
            "targets": [f"127.0.0.1:{http_port(node.ready_line)}"],
            "labels": {**labels, "kubernetes_pod_name": f"{NAME}-kafka-{number}"},
        }
        for number, node in enumerate(cluster.nodes)
    ]
    jobs = [{"job_name": job, "static_configs": targets} for job in JOBS[names]]
    return {"global": {"scrape_interval": "1s"}, "scrape_configs": jobs}
