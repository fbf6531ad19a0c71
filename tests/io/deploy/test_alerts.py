"""Prometheus evaluates the alert rules and the queries of the dashboard, over what real processes serve."""

import json
import os
import re
import shutil
import subprocess
import sys

import pytest
import yaml
from prometheus_client.parser import text_string_to_metric_families

from odradek.io.testing import Broker, held_port
from odradek.io.tools.health.findings import KINDS, Finding, Health
from odradek.io.tools.health.metrics import exposition
from tests.docs.markdown import ROOT
from tests.support.pki import Authority
from tests.support.scraping import get, http_port

RULES_FILE = ROOT / "io/deploy/alerts.yml"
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


@pytest.fixture(scope="module")
def pages(tmp_path_factory):
    """The page of each job: that of a node with a certificate and some traffic, and that of `odradek lag`."""
    if not shutil.which("promtool"):
        (pytest.fail if os.environ.get("CI") == "true" else pytest.skip)("promtool is not installed")
    with held_port() as held:
        config = {
            "listeners": f"PLAINTEXT://127.0.0.1:0,OUT://127.0.0.1:{held.getsockname()[1]}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,OUT:SSL",
            "http.listener": "0",
            "remote.storage.url": f"file://{tmp_path_factory.mktemp('bucket')}",
            **Authority(tmp_path_factory.mktemp("pki")).settings("node"),
        }
        with Broker(config=config) as broker:
            port, where = http_port(broker.ready_line), ("-b", broker.bootstrap_servers)
            get(port, "/metrics")  # Rates are computed between scrapes.
            subprocess.run([*ODRADEK, "produce", "t", *where], input=b"a\n", check=True)
            with subprocess.Popen([*ODRADEK, "lag", "--listen", "0", *where], stdout=subprocess.PIPE) as monitor:
                try:
                    health = get(int(re.search(rb":(\d+),", monitor.stdout.readline())[1]), "/health/metrics")[1]
                finally:
                    monitor.kill()
            return {"odradek": get(port, "/metrics")[1], "odradek-health": health}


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


def run(tmp_path, cases):
    (tmp_path / "cases.yml").write_text(json.dumps({"rule_files": [str(RULES_FILE)], "tests": cases}), "utf-8")
    ran = subprocess.run(["promtool", "test", "rules", "cases.yml"], cwd=tmp_path, capture_output=True, check=False)
    assert ran.returncode == 0, (ran.stdout + ran.stderr).decode()


def test_every_query_finds_its_series_on_the_real_pages(pages, tmp_path):
    queries = [target["expr"] for panel in PANELS for target in panel["targets"]]
    queries = [one.replace("$cluster", ".*").replace("$__rate_interval", "5m") for one in queries]
    selectors = [one for text in (*queries, *(rule["expr"] for rule in RULES)) for one in SELECTOR.findall(text)]
    inputs = [one for job, page in pages.items() for one in series(job, page)]

    run(tmp_path, [case(inputs, [*selectors, *(one.removesuffix(" > 0") for one in queries)], at="5m")])


def test_each_alert_fires_alone_and_none_for_a_healthy_cluster(pages, tmp_path):
    used = "|".join({one.partition("{")[0] for rule in RULES for one in SELECTOR.findall(rule["expr"])})
    healthy = exposition(Health(0))
    node_page = "".join(line for line in pages["odradek"].splitlines(keepends=True) if re.match(used, line))

    def inputs(health=healthy, node=None, monitor=None):
        found = (*series("odradek", node_page, node), *series("odradek-health", health, monitor))
        return [one for one in found if re.match(rf"({used})\{{", one["series"])]

    cases = [case(inputs(), ["absent(ALERTS)"])]
    for name, values in NODE_ALERTS.items():
        minutes = MINUTES if name == "NodeDiskFillsUp" else 20  # Only this alert waits for an hour.
        cases.append(case(inputs(node=values), [only_firing(f"Odradek{name}")], at=f"{minutes}m"))
    cases.append(case(inputs(monitor={"up": "0x{}"}), [only_firing("OdradekHealthNotScraped")], at="20m"))
    cases.append(
        case(inputs(monitor={"odradek_health_status": "1x{}"}), [only_firing("OdradekHealthUnknown")], at="20m")
    )
    for kind in KINDS:
        (rule,) = [one for one in RULES if f'finding="{kind.name}"' in one["expr"]]
        assert (rule["labels"]["severity"], rule["annotations"]["runbook"]) == (
            str(kind.severity),
            f"docs/operating/{kind.page}",
        )
        fires = only_firing(rule["alert"])
        late = fires.replace("firing", "pending") if rule["for"] == "1d" else fires
        cases.append(case(inputs(exposition(Health(0, findings=[Finding(kind, "", "")]))), [late], at="20m"))

    assert len(cases) == 1 + len(RULES)
    run(tmp_path, cases)


def test_the_pages_that_rules_and_panels_name_exist():
    texts = [*(rule["annotations"]["runbook"] for rule in RULES), *(panel["description"] for panel in PANELS)]
    named = {page for text in texts for page in re.findall(r"docs/\S+\.md", text)}

    assert named
    assert [page for page in named if not (ROOT / page).exists()] == []
