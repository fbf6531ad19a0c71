"""With the recording rules, Prometheus gives Cruise Control's default queries the load that real nodes have served.

The nodes are scraped before and after known traffic.  promtool replays that as the traffic of each minute.
"""

import json
import os
import re
import shutil
import subprocess
from itertools import product

import pytest
from prometheus_client.parser import text_string_to_metric_families

from odradek.io.client import Client, TopicPartition
from odradek.io.client.fetcher import Fetcher
from odradek.io.testing import Cluster
from tests.docs.markdown import ROOT
from tests.io.web.console.console_scene import record, topic, write
from tests.support.scraping import get, http_port

RULES_FILE = ROOT / "io/deploy/cruise-control-rules.yml"
RECORDS = 60
RECORD_BYTES = 10_000
REQUESTS = ("Produce", "FetchConsumer", "FetchFollower")
CPU = '1 - avg by (instance) (irate(node_cpu_seconds_total{mode="idle"}[2m]))'


@pytest.fixture
def evaluate(tmp_path):
    """A function that asserts how many series each query has after two minutes.  The inputs have a value every 20 s."""
    if not shutil.which("promtool"):
        (pytest.fail if os.environ.get("CI") == "true" else pytest.skip)("promtool is not installed")

    def run(inputs, counts):
        checks = [
            {
                "expr": f"count({query}) or vector(0)",
                "eval_time": "2m",
                "exp_samples": [{"labels": "{}", "value": count}],
            }
            for query, count in counts.items()
        ]
        series = [{"series": name, "values": values} for name, values in inputs.items()]
        test = {"interval": "20s", "input_series": series, "promql_expr_test": checks}
        file = tmp_path / "cases.yml"
        file.write_text(json.dumps({"rule_files": [str(RULES_FILE)], "evaluation_interval": "15s", "tests": [test]}))
        ran = subprocess.run(["promtool", "test", "rules", file], capture_output=True, check=False, timeout=120)
        assert ran.returncode == 0, (ran.stdout + ran.stderr).decode()

    return run


def near(query, value):
    return f"abs(({query}) - {value}) <= {value * 0.05}"


def topic_rate(name, matcher):
    return f'kafka_server_BrokerTopicMetrics_OneMinuteRate{{name="{name}PerSec",topic{matcher}""}}'


def scraped(cluster):
    """Return the value of each series that a rule may use."""
    used = set(re.findall(r"\w+", RULES_FILE.read_text("utf-8")))
    values = {}
    for number, node in enumerate(cluster.nodes):
        for family in text_string_to_metric_families(get(http_port(node.ready_line), "/metrics")[1]):
            for name, labels, value, *_ in family.samples:
                pairs = "".join(f',{label}="{text}"' for label, text in labels.items())
                if name in used:
                    values[f'{name}{{instance="node{number}:9404"{pairs}}}'] = value
    return values


def replayed_traffic():
    """Each of two nodes leads one partition and follows the other.  Each record is read twice."""
    with Cluster(2, config={"http.listener": "0", "min.insync.replicas": "2"}) as cluster:
        with Client(cluster.bootstrap_servers) as client:
            topic(client, "t", assignment=[[1, 2], [2, 1]])
            before = scraped(cluster)
            write(client, "t", [record(bytes(RECORD_BYTES))] * RECORDS, partitions=2)
            for _ in range(2):
                fetcher = Fetcher(client, {TopicPartition("t", number): 0 for number in range(2)}, wait_ms=10)
                with client.deadline.within(90):
                    while sum(fetcher.positions.values()) < RECORDS:
                        fetcher.poll()
        after = scraped(cluster)
    return {
        name: f"0+{(value - before.get(name, 0)) / 3:f}x6" if re.search(r"_(total|count)\{", name) else f"{value:f}x6"
        for name, value in after.items()
    }


def test_the_default_queries_find_each_broker_and_count_its_traffic_once(evaluate):
    written = RECORDS * RECORD_BYTES / 60
    totals = {"BytesIn": written, "BytesOut": 2 * written, "MessagesIn": RECORDS / 60}
    counts = {
        near(f"sum({topic_rate(name, matcher)})", totals[name]): 1 for name, matcher in product(totals, ("=", "!="))
    }
    for name in ("ReplicationBytesIn", "ReplicationBytesOut"):
        counts[near(f"sum({topic_rate(name, '=')})", written)] = 1
        counts[topic_rate(name, "!=")] = 0
    counts[near('kafka_log_Log_Value{name="Size",topic!="",partition!=""}', RECORDS * RECORD_BYTES / 2)] = 4

    statistics = ("Max", "Mean", "50thPercentile", "999thPercentile")
    times = product(statistics, ("RequestQueue", "Local", "Total"), REQUESTS)
    requests = 'sum by (instance) (kafka_network_RequestMetrics_OneMinuteRate{name="RequestsPerSec",request="%s"}) > 0'
    of_each_broker = [
        CPU,
        'kafka_server_KafkaRequestHandlerPool_OneMinuteRate{name="RequestHandlerAvgIdlePercent"} <= 1',
        *(requests % request for request in REQUESTS),
        *(
            topic_rate(f"Total{api}Requests", matcher) + " > 0"
            for api, matcher in product(("Fetch", "Produce"), ("=", "!="))
        ),
        *(f'kafka_network_RequestChannel_Value{{name="{queue}QueueSize"}}' for queue in ("Request", "Response")),
        *(f'kafka_network_RequestMetrics_{kind}{{name="{part}TimeMs",request="{api}"}}' for kind, part, api in times),
        *(f'kafka_log_LogFlushStats_{kind}{{name="LogFlushRateAndTimeMs"}}' for kind in (*statistics, "OneMinuteRate")),
    ]

    evaluate(replayed_traffic(), counts | dict.fromkeys(of_each_broker, 2))


@pytest.mark.parametrize(("seconds", "load"), [("0+5x6", 0.25), ("0+30x6", 1), ("900+5x4 5 10", 0.25)])
def test_the_processor_load_is_a_share_of_one_core_also_after_a_restart(evaluate, seconds, load):
    inputs = {
        'odradek_open_files{instance="node:9404"}': "1x6",
        'process_cpu_seconds_total{instance="node:9404"}': seconds,
        'process_cpu_seconds_total{instance="node:9090"}': "0+1x6",
    }

    evaluate(inputs, {CPU: 1, near(CPU, load): 1})
