"""A service that only relays an outbox gets its input as rows, and so gets a verdict."""

import json
import re
from pathlib import Path

import pytest

from odradek.sim.main import BAD_COMMAND, main
from odradek.sim.testing.stores.installation import find_postgres
from odradek.sim.testing.traced.probe import why_impossible
from tests.sim.testing.databases.cases import require
from tests.sim.testing.verdict.table import SERVICES
from tests.support.peers import need, unavailable

pytestmark = pytest.mark.usefixtures("one_core")

SCHEMA = "create table outbox (id varchar(40) primary key, payload text, sent boolean default false);"
ROW = {"id": "event-{n}", "payload": {"order": "order-{n}", "note": "it's \\ é"}, "sent": False}
POSTGRES = "postgresql://shop@db/shop"
SMALL = "--count 9 --seconds 2 --quiet-seconds 3 --nodes 1 --instances 1 --minutes 0 --untraced"


@pytest.fixture
def sim(tmp_path, monkeypatch, capsys):
    """This function returns the exit code and the verdict for the relay, with this sample of a row."""
    monkeypatch.chdir(tmp_path)
    Path("tables.sql").write_text(SCHEMA)

    def run(*options, row=ROW, urls=(POSTGRES,)):
        stores = {f"db{number}": {"url": url, "schema": "tables.sql"} for number, url in enumerate(urls, 1)}
        if POSTGRES in urls:
            require(find_postgres)
        system = {"services": {"relay": {"command": ["python", str(SERVICES / "relay.py")]}}}
        system |= {"stores": stores, "inputs": [{"table": "outbox", "samples": [row]}]}
        Path("relay.yaml").write_text(json.dumps(system))
        code = main(["service", "relay.yaml", *SMALL.split(), *options])
        return code, capsys.readouterr().out

    return run


@pytest.mark.parametrize("options", [[], ["--env=MARKS=1"]], ids=["deletes", "marks"])
def test_a_correct_relay_survives_its_kills(sim, options):
    code, verdict = sim("--faults=kill,bad-input", *options)

    assert (code, re.findall(r"(?m)^checked: +(.*)", verdict)) == (0, ["events, for each of 9 inputs"]), verdict
    assert re.search(r"send \(events\) +duplicates .*\n +database commit \(.* outbox in db\) +ok", verdict), verdict
    assert not re.search("unchecked|missed|bad input", verdict), verdict


def test_a_relay_that_deletes_a_row_before_its_send_loses_it(sim):
    code, report = sim("--env=BUG=finishes-first", "--aim=a refusal of send (events)", "--count=18")

    story = r"Data was lost: the row .*the test inserted it.*Cause: .*before Kafka had acknowledged it"
    assert (code, bool(re.match(story, report, re.DOTALL))) == (2, True), report


@pytest.mark.parametrize(
    ("options", "row", "problem"),
    [
        (["--env=BUG=idles"], ROW, "the service wrote no output for the rows of the table outbox"),
        ([], {"id": "event-{n}", "body": "tea"}, 'the table outbox refuses the row .*column "body"'),
    ],
    ids=["idle relay", "unknown column"],
)
def test_rows_that_are_not_relayed_earn_no_pass(sim, options, row, problem):
    code, report = sim(*options, row=row)

    assert (code, bool(re.search(f"problem of the set-up.*{problem}", report))) == (3, True), report


def test_rows_are_inserted_into_mariadb_through_its_crashes(sim):
    need("mariadb", "mariadb-install-db")
    if reason := why_impossible():
        unavailable(reason)

    code, verdict = sim("--env=MARIADB=1", "--faults=db-restart", "--seed=0", urls=["mariadb://shop@db/shop"])

    assert (code, "checked:     events, for each of 9 inputs" in verdict) == (0, True), verdict


@pytest.mark.parametrize(
    ("urls", "row", "message"),
    [
        ([POSTGRES], "event-{n}", "a sample for the table outbox is a JSON object"),
        ([POSTGRES, "postgresql://other/bank"], ROW, "must say which store it means, as in db1.outbox"),
        ([], ROW, "needs PostgreSQL, MySQL or MariaDB"),
    ],
)
def test_rows_that_cannot_be_inserted_are_refused_at_once(sim, capsys, urls, row, message):
    with pytest.raises(SystemExit, match=str(BAD_COMMAND)):
        sim(row=row, urls=urls)

    assert message in capsys.readouterr().err
