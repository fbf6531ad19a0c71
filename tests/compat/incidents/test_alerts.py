"""The shipped alerts fire for real consumers that suffer, and for no innocent one. See `alerting.py`.

All applications run at once beside `odradek lag`. Prometheus's own rule engine then gets the monitor's pages, one for
each ten seconds. So a busy machine gives fewer readings in the same real time, and no alert comes late for that.
"""

import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from typing import NamedTuple

import pytest

from odradek.io.testing import Broker
from tests.compat.incidents.alerting import APPLICATIONS, MINUTE_S, SPEED, Application
from tests.compat.incidents.scene import WITH_ACLS, Stage
from tests.support.promtool import require_promtool, run_rule_tests
from tests.support.scraping import get
from tests.support.waiting import BOUND_S, wait_until

pytestmark = pytest.mark.timeout(4 * BOUND_S)

READING_S = 10
ALERTS_WITHIN = 15 * 60 // READING_S
"""In readings."""
RUNS_MINUTES = 25
RUNS_MINUTES_MAX = 180
"""The run goes on until each innocent group has been judged."""
RECORD_EVERY_S = 0.5

SETTINGS = WITH_ACLS | {"group.initial.rebalance.delay.ms": "0"}


class Sampled(NamedTuple):
    """The monitor's page after each reading, and the number of the reading at which each incident began."""

    pages: list[str]
    onsets: dict[str, int]


def next_page(port: int, last: str) -> str:
    def stamp(page):
        return re.findall(r"(?m)^odradek_lag_reading_timestamp_seconds .*", page)

    def look():
        page = get(port, "/metrics")[1]
        return page if stamp(page) not in ([], stamp(last)) else None

    return wait_until(look, "a reading", READING_S / SPEED / 2)


@pytest.fixture(scope="module")
def sampled():
    require_promtool()
    pages, onsets = [""], {}
    with ExitStack() as stack:
        broker = stack.enter_context(Broker(config=SETTINGS, durability="interval"))
        stages = {application.name: Stage(broker, application.name) for application in APPLICATIONS}
        for stage in stages.values():
            stage.create()
        command = ["lag", "--listen", "0", "--interval", str(READING_S / SPEED), "-b", broker.bootstrap_servers]
        monitor = subprocess.Popen([sys.executable, "-P", "-m", "odradek.io.main", *command], stdout=subprocess.PIPE)
        stack.enter_context(monitor)
        stack.callback(monitor.kill)
        port = int(re.search(rb":(\d+),", monitor.stdout.readline())[1])

        traffic = Stage(broker, "traffic")
        stack.callback(traffic.close)
        pool = stack.enter_context(ThreadPoolExecutor(len(stages)))
        stack.callback(lambda: list(pool.map(Stage.close, stages.values())))
        stack.callback(lambda: [stage.stop() for stage in stages.values()])
        traffic.repeat(partial(write_to_all, traffic.producer()), RECORD_EVERY_S)

        def begin(application: Application) -> None:
            application.script(stages[application.name], lambda: onsets.update({application.name: len(pages)}))

        scripts = [pool.submit(begin, application) for application in APPLICATIONS]
        began = time.monotonic()
        unjudged = [application.name for application in APPLICATIONS if not application.alert]
        while (
            time.monotonic() < began + (RUNS_MINUTES_MAX if unjudged else RUNS_MINUTES) * MINUTE_S
            or not all(script.done() for script in scripts)
            or len(pages) <= max(onsets.values(), default=0) + ALERTS_WITHIN + 1
        ):
            pages.append(next_page(port, pages[-1]))
            unjudged = [group for group in unjudged if not is_ok(group, pages[-1])]
        for script in scripts:
            script.result()
        assert [error for stage in (traffic, *stages.values()) for error in stage.errors] == []
    return Sampled(pages, onsets)


def is_ok(group: str, page: str) -> bool:
    return f'odradek_group_status{{consumergroup="{group}"}} 1' in page


def write_to_all(producer) -> None:
    for application in APPLICATIONS:
        if not application.is_quiet:
            producer.produce(application.name, b"order", partition=0)
    producer.flush(BOUND_S)


def series_of(group: str, pages: list[str]) -> list[dict[str, str]]:
    """The group's series on these pages, in promtool's notation."""
    values: dict[str, list[str]] = {}
    for index, page in enumerate(pages):
        for name, labels, value in re.findall(rf'(?m)^(odradek_\w+){{(consumergroup="{group}".*)}} (\S+)$', page):
            values.setdefault(f'{name}{{job="odradek-lag",{labels}}}', ["stale"] * len(pages))[index] = value
    return [{"series": series, "values": " ".join(samples)} for series, samples in values.items()]


@pytest.mark.parametrize("application", APPLICATIONS, ids=lambda application: application.name)
def test_an_alert_fires_within_15_minutes_and_only_with_a_cause(sampled, application, tmp_path):
    name, alert = application.name, application.alert
    series = series_of(name, sampled.pages)
    end = f"{READING_S * (len(sampled.pages) - 1)}s"
    firing = f'alertstate="firing",consumergroup="{name}"'
    others = f'count_over_time(ALERTS{{{firing},alertname!="{alert}"}}[{end}])'
    checks = [{"expr": others, "eval_time": end, "exp_samples": []}]
    if alert:
        due = f"{READING_S * (sampled.onsets[name] + ALERTS_WITHIN)}s"
        fires = {
            "expr": f'count(ALERTS{{{firing},alertname="{alert}"}})',
            "exp_samples": [{"labels": "{}", "value": 1}],
        }
        checks += [fires | {"eval_time": due}, fires | {"eval_time": end}]

    # An innocent group must have been judged: a monitor that says nothing would raise no alert either.
    assert alert or any(is_ok(name, page) for page in sampled.pages)
    run_rule_tests(tmp_path, [{"interval": f"{READING_S}s", "input_series": series, "promql_expr_test": checks}])
