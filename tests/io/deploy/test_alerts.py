"""Prometheus evaluates the alert rules and the queries of the dashboard, over what real processes serve."""

import json
import re
import subprocess
import sys

import pytest
import yaml
from prometheus_client.parser import text_string_to_metric_families

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import commit
from odradek.io.client.admin.logs import delete_records
from odradek.io.client.member import GroupMember
from odradek.io.testing import Broker, held_port
from odradek.io.tools.health.findings import KINDS, Finding, Health
from odradek.io.tools.health.metrics import exposition
from tests.docs.markdown import ROOT
from tests.io.web.console.console_scene import record, topic
from tests.support.pki import Authority
from tests.support.promtool import RULES_FILE, require_promtool, run_rule_tests
from tests.support.scraping import get, http_port
from tests.support.waiting import wait_until

RULES = [rule for group in yaml.safe_load(RULES_FILE.read_text("utf-8"))["groups"] for rule in group["rules"]]
PANELS = json.loads((ROOT / "io/deploy/dashboard.json").read_text("utf-8"))["panels"]
ODRADEK = (sys.executable, "-P", "-m", "odradek.io.main")
SELECTOR = re.compile(r"\w+\{.*?\}")
MINUTES = 90

NODE_ALERTS = {
    "NodeNotScraped": {"up": "0x{}"},
    "NoActiveController": {"kafka_controller_kafkacontroller_activecontrollercount": "0x{}"},
    "NodeDiskFull": {"odradek_disk_full": "1x{}"},
    "NodeDiskFillsUp": {"odradek_disk_bytes": "1000x{}", "odradek_disk_free_bytes": "300-1x{}"},
    "NodeBucket": {"odradek_bucket_behind": "1x{}"},
    "NodeBucketLost": {"odradek_bucket_lost_offsets": "1x{}"},
    "NodeQuarantine": {"odradek_quarantined_logs": "1x{}"},
    "NodeCertificateExpires": {"odradek_certificate_expiry_timestamp_seconds": "80000x{}"},
    "NodeTotalNearlyFull": {"odradek_limit": "100x{}", "odradek_limit_used": "95x{}"},
}
"""The values, in promtool's notation, that make each alert fire."""

GROUP_ALERTS = {"GroupStalled": "stalled", "GroupLostRecords": "overtaken"}
"""The group of `stage_groups` for which each alert fires. Its other groups are innocent."""
GROUP_GAUGES = {
    "GroupUnreadable": "odradek_group_unreadable",
    "GroupFallsBehind": "odradek_group_ageing_seconds",
    "GroupSkippedRecords": "odradek_group_skipped_records",
}
"""The gauge of each further alert. `tests/io/tools/verdicts` shows when the monitor raises them."""
GROUP_STATUS = "odradek_group_status"


def stage_groups(client):
    """Two groups that suffer, and their twins: one had read the deleted records, and one runs only at night."""
    partition = TopicPartition("events", 0)
    topic(client, "events", [record(b"x")] * 10)
    for group, offset in {"stalled": 7, "overtaken": 1, "finished": 10, "nightly": 10}.items():
        commit(client, group, {partition: offset})
    commit(client, "nightly", {partition: 5})  # A reset is an observed cause, and no reason for an alert.
    delete_records(client, {partition: 5}).checked()
    GroupMember(client, "stalled", ("events",)).join()


def page_with_verdicts(port):
    """The monitor's /metrics, once it has judged the groups of `stage_groups`."""
    page = get(port, "/metrics")[1]
    judged = (f'{GROUP_STATUS}{{consumergroup="{group}"}} 3' for group in ("stalled", "overtaken", "nightly"))
    return page if all(line in page for line in judged) else None


@pytest.fixture(scope="module")
def pages(tmp_path_factory):
    """The page of each job: that of a node with a certificate and some traffic, and the two of `odradek lag`."""
    require_promtool()
    with held_port() as held:
        config = {
            "listeners": f"PLAINTEXT://127.0.0.1:0,OUT://127.0.0.1:{held.getsockname()[1]}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,OUT:SSL",
            "http.listener": "0",
            "group.initial.rebalance.delay.ms": "0",
            "offsets.topic.num.partitions": "1",
            "remote.storage.url": f"file://{tmp_path_factory.mktemp('bucket')}",
            **Authority(tmp_path_factory.mktemp("pki")).settings("node"),
        }
        with Broker(config=config) as broker:
            port, where = http_port(broker.ready_line), ("-b", broker.bootstrap_servers)
            get(port, "/metrics")  # Rates are computed between scrapes.
            subprocess.run([*ODRADEK, "produce", "t", *where], input=b"a\n", check=True)
            with Client(broker.bootstrap_servers) as client:
                stage_groups(client)
            command = [*ODRADEK, "lag", "--listen", "0", "--interval", "0.05", *where]
            with subprocess.Popen(command, stdout=subprocess.PIPE) as monitor:
                try:
                    monitor_port = int(re.search(rb":(\d+),", monitor.stdout.readline())[1])
                    lag = wait_until(lambda: page_with_verdicts(monitor_port), "the verdicts of the monitor")
                    health = get(monitor_port, "/health/metrics")[1]
                finally:
                    monitor.kill()
            return {"odradek": get(port, "/metrics")[1], "odradek-health": health, "odradek-lag": lag}


def of_groups(page, *groups):
    """The lines of the monitor's page that are about these groups."""
    return "".join(line for line in page.splitlines(keepends=True) if any(f'="{group}"' in line for group in groups))


def series(job, page, changed=None):
    """The samples of a page, constant unless `changed` has other values for their metric."""
    for family in text_string_to_metric_families(f"{page}up 1\n"):
        for name, labels, value, *_ in family.samples:
            pairs = ",".join(
                f"{key}={json.dumps(text)}" for key, text in {**labels, "job": job, "instance": job}.items()
            )
            yield {
                "series": f"{name}{{{pairs}}}",
                "values": (changed or {}).get(name, f"{value:f}x{{}}").format(MINUTES),
            }


def case(inputs, expressions, step="1m", at=f"{MINUTES}m"):
    """A test for promtool: each expression has at least one series."""
    one = [{"labels": "{}", "value": 1}]
    checks = [{"expr": f"count({each}) > bool 0", "eval_time": at, "exp_samples": one} for each in expressions]
    return {"interval": step, "input_series": list(inputs), "promql_expr_test": checks}


def only_firing(name):
    return f'ALERTS{{alertname="{name}",alertstate="firing"}} unless on () ALERTS{{alertname!="{name}"}}'


def test_every_query_finds_its_series_on_the_real_pages(pages, tmp_path):
    queries = [target["expr"] for panel in PANELS for target in panel["targets"]]
    queries = [query.replace("$cluster", ".*").replace("$__rate_interval", "5m") for query in queries]
    selectors = [
        selector for text in (*queries, *(rule["expr"] for rule in RULES)) for selector in SELECTOR.findall(text)
    ]
    inputs = [series_name for job, page in pages.items() for series_name in series(job, page)]

    run_rule_tests(tmp_path, [case(inputs, [*selectors, *(query.removesuffix(" > 0") for query in queries)], at="5m")])


def test_each_alert_fires_alone_and_none_for_a_healthy_cluster(pages, tmp_path):
    used = "|".join({selector.partition("{")[0] for rule in RULES for selector in SELECTOR.findall(rule["expr"])})
    healthy = exposition(Health(0))
    node_page = "".join(line for line in pages["odradek"].splitlines(keepends=True) if re.match(used, line))

    def inputs(health=healthy, node=None, monitor=None, groups=(), lag=None):
        found = [*series("odradek", node_page, node), *series("odradek-health", health, monitor)]
        found += series("odradek-lag", of_groups(pages["odradek-lag"], "finished", "nightly", *groups), lag)
        return [alert for alert in found if re.match(rf"({used})\{{", alert["series"])]

    cases = [case(inputs(), ["absent(ALERTS)"])]
    for name, values in NODE_ALERTS.items():
        minutes = MINUTES if name == "NodeDiskFillsUp" else 20  # Only this alert waits for an hour.
        cases.append(case(inputs(node=values), [only_firing(f"Odradek{name}")], at=f"{minutes}m"))
    for name, group in GROUP_ALERTS.items():
        named = f'ALERTS{{consumergroup="{group}"}} unless on () ALERTS{{consumergroup!="{group}"}}'
        cases.append(case(inputs(groups=[group]), [only_firing(f"Odradek{name}"), named], at="20m"))
    for name, gauge in GROUP_GAUGES.items():
        cases.append(case(inputs(lag={gauge: "1x{}"}), [only_firing(f"Odradek{name}")], at="20m"))
    down = {"up": "0x{}"}
    cases.append(case(inputs(lag=down), [only_firing("OdradekLagNotScraped")], at="20m"))
    cases.append(case(inputs(monitor=down, lag=down), [only_firing("OdradekHealthNotScraped")], at="20m"))
    cases.append(
        case(inputs(monitor={"odradek_health_status": "1x{}"}), [only_firing("OdradekHealthUnknown")], at="20m")
    )
    for kind in KINDS:
        (rule,) = [alert_rule for alert_rule in RULES if f'finding="{kind.name}"' in alert_rule["expr"]]
        assert (rule["labels"]["severity"], rule["annotations"]["runbook"]) == (
            str(kind.severity),
            f"docs/operating/{kind.page}",
        )
        fires = only_firing(rule["alert"])
        late = fires.replace("firing", "pending") if rule["for"] == "1d" else fires
        cases.append(case(inputs(exposition(Health(0, findings=[Finding(kind, "", "")]))), [late], at="20m"))

    assert len(cases) == 1 + len(RULES)
    run_rule_tests(tmp_path, cases)


def test_a_prometheus_without_the_job_for_groups_is_told_so(pages, tmp_path):
    inputs = series("odradek-health", exposition(Health(0)))

    run_rule_tests(tmp_path, [case(inputs, [only_firing("OdradekLagNotScraped")], at="20m")])


def test_the_shipped_configuration_is_that_of_the_manual_and_has_every_job(pages):
    path = ROOT / "io/deploy/prometheus.yml"
    shipped = yaml.safe_load(path.read_text("utf-8"))
    printed = re.search(r"file=prometheus.yml\n(.*?)```", (ROOT / "docs/operating/health.md").read_text("utf-8"), re.S)
    paths = {job["job_name"]: job.get("metrics_path", "/metrics") for job in shipped["scrape_configs"]}

    assert yaml.safe_load(printed[1]) == shipped
    assert paths == {"odradek": "/metrics", "odradek-health": "/health/metrics", "odradek-lag": "/metrics"}
    assert set(re.findall(r'job="(.*?)"', RULES_FILE.read_text("utf-8"))) == set(paths) == set(pages)
    subprocess.run(["promtool", "check", "config", path], capture_output=True, check=True)


def test_each_rate_of_the_dashboard_has_four_of_the_shipped_scrapes_in_its_window():
    """Grafana makes `$__rate_interval` four times the panel's interval, and Prometheus scrapes every minute."""
    with_rates = [panel for panel in PANELS if any("$__rate_interval" in query["expr"] for query in panel["targets"])]

    assert {panel.get("interval") for panel in with_rates} == {"1m"}


def test_the_pages_that_rules_and_panels_name_exist():
    texts = [*(rule["annotations"]["runbook"] for rule in RULES), *(panel["description"] for panel in PANELS)]
    named = {page for text in texts for page in re.findall(r"docs/\S+\.md", text)}

    assert named
    assert [page for page in named if not (ROOT / page).exists()] == []
