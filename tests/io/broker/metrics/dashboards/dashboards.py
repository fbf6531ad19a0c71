"""Runs the queries of Grafana dashboards against a busy cluster, and lists the panels that stay empty.

    python -m tests.io.broker.metrics.dashboards.dashboards strimzi-kafka.json strimzi-kraft.json
    python -m tests.io.broker.metrics.dashboards.dashboards --names flat kafka-cluster-kraft.json

It needs the command `prometheus`.  The exit code is 1 if a query has no data for an unknown reason.
"""

import argparse
import json
import re
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.io.broker.metrics.dashboards.observed import JOBS, NAME, Observed, observed

ABSENT = {
    r"\bjvm_": "there is no JVM",
    r"\b(container|kubelet)_": "Kubernetes provides it, not the broker",
    r"kafka_tier_|_tiersize": "they belong to Confluent's own tiering",
    r"(responsequeue|remote|send)timems|_acceptorblocked|_minfetchrate": "there are no thread pools",
    r"_errors(persec|_total)|_failedfetchrequests|_straypartitions": "not counted",
    r"_raftchannelmetrics_|_commit_latency_": "not measured",
}
"""Why metrics do not exist, by patterns of their names."""

if not Path("/proc/self/io").exists():
    ABSENT["_linux_disk_"] = "this system does not report it"

Panel = tuple[str, list[str]]
"""A title and its queries."""


def why_absent(query: str) -> str | None:
    return next((why for pattern, why in ABSENT.items() if re.search(pattern, query)), None)


def panels(dashboard: dict[str, Any]) -> list[Panel]:
    """The panels that have queries.  Each variable selects everything if it can, else the observed cluster."""
    several = {
        variable["name"] for variable in dashboard.get("templating", {}).get("list", ()) if variable.get("includeAll")
    }

    def value(variable: re.Match[str]) -> str:
        name = variable[1] or variable[2]
        return "5m" if name.endswith(("interval", "__range")) else ".+" if name in several else NAME

    def filled(query: str) -> str:
        return re.sub(r"\$\{(\w+)[^}]*}|\$(?!\d)(\w+)", value, query).replace('=".+"', '=~".+"')

    def below(parent: dict[str, Any]) -> Iterator[Panel]:
        for panel in (*parent.get("rows", ()), *parent.get("panels", ())):
            queries = [target["expr"] for target in panel.get("targets", ()) if target.get("expr")]
            if queries:
                yield panel.get("title", ""), list(map(filled, queries))
            yield from below(panel)

    return list(below(dashboard))


def report(title: str, found: list[Panel], cluster: Observed) -> bool:
    """Print what has no data; returns whether all of that has a known reason."""
    lines, explained = [], True
    for name, queries in found:
        cluster.work()
        empty = [query for query in queries if not cluster.query(query)]
        explained &= all(map(why_absent, empty))
        if empty:
            reasons = dict.fromkeys(why_absent(query) or f"UNKNOWN REASON: {query}" for query in empty)
            lines.append(f"  {'empty' if empty == queries else 'partly empty'}: {name}: {'; '.join(reasons)}")
    print(f"{title}: {len(found) - len(lines)} of {len(found)} panels have all their data", *lines, sep="\n")
    return explained


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("files", nargs="+", type=Path, metavar="DASHBOARD.json")
    parser.add_argument("--names", choices=JOBS, default="suffixed", help="the setting http.metrics.names")
    options = parser.parse_args()
    if not shutil.which("prometheus"):
        parser.error("prometheus is not installed")
    boards = {}
    for path in options.files:
        try:
            boards[path] = panels(json.loads(path.read_bytes()))
        except (OSError, ValueError, AttributeError) as error:
            parser.error(f"cannot read the dashboard {path}: {error}")
        if not boards[path]:
            parser.error(f"{path} has no panel with a PromQL query")
    with observed(options.names) as cluster:
        explained = [report(path.name, found, cluster) for path, found in boards.items()]
    return 0 if all(explained) else 1


if __name__ == "__main__":
    sys.exit(main())
