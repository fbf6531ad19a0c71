"""Prometheus finds what two public dashboards ask for (`panels.txt`), except what is known to be absent."""

import os
import shutil
from pathlib import Path

import pytest

from tests.io.broker.metrics.dashboards.dashboards import panels, report, why_absent
from tests.io.broker.metrics.dashboards.observed import JOBS, PARTITIONS, observed


def queries(names):
    """A query for each recorded metric.  It has data only if the labels that the panel groups by exist too."""
    for line in Path(__file__).with_name("panels.txt").read_text("utf-8").splitlines():
        if line.startswith(names):
            _, _, use, metric, labels = (cell.strip() for cell in line.split("|"))
            pairs = (label.partition("=") for label in labels.split())
            matchers = ",".join(f'{name}=~"{value or ".+"}"' for name, _, value in pairs)
            yield f"rate({metric}{{{matchers}}}[5m])" if use == "rate" else f"{metric}{{{matchers}}}"


@pytest.mark.parametrize("names", JOBS)
def test_a_panel_is_empty_only_for_a_known_reason(names):
    if not shutil.which("prometheus"):
        (pytest.fail if os.environ.get("CI") == "true" else pytest.skip)("prometheus is not installed")
    wanted = list(queries(names))
    assert len(wanted) > 30
    job = f'job="{JOBS[names][0]}"'
    suffix = "persec" if names == "flat" else "_total"

    with observed(names) as cluster:
        for query in wanted:
            if why_absent(query):
                assert cluster.query(query) == [], f"{query} has data: remove it from ABSENT and from the manual"
            else:
                cluster.work_until(query)
        cluster.work_until(f"count(kafka_server_replicamanager_leadercount{{{job}}}) == 3")
        cluster.work_until(f"sum(kafka_controller_kafkacontroller_activecontrollercount{{{job}}}) == 1")
        cluster.work_until(f'count(kafka_log_log_size{{{job},topic="t"}} > 0) == {3 * PARTITIONS}')
        for way in ("in", "out"):
            cluster.work_until(f'rate(kafka_server_brokertopicmetrics_bytes{way}{suffix}{{topic="t"}}[5m]) > 0')
        cluster.work_until("histogram_quantile(0.99, rate(odradek_hub_round_seconds_bucket[5m])) > 0")

        assert report("known", [("panel", ["up", "jvm_threads_current"])], cluster)
        assert not report("unknown", [("panel", ["up", "kafka_unheard_of"])], cluster)


def test_the_queries_of_a_dashboard_are_found_in_rows_and_get_their_variables():
    inner = {"title": "Inner", "targets": [{"expr": 'rate(n{a="${env}",b=~"$node"}[$__rate_interval])'}, {}]}
    variables = [{"name": "env"}, {"name": "node", "includeAll": True}]
    dashboard = {"templating": {"list": variables}, "panels": [{"title": "Row", "panels": [inner]}]}

    assert panels(dashboard) == [("Inner", ['rate(n{a="test",b=~".+"}[5m])'])]
