"""`sim service` reads the effects of a service from any store, and names a store that it cannot read."""

import shlex

import pytest

from odradek.sim.main import main
from odradek.sim.testing.traced.probe import why_impossible
from tests.sim.testing.stores.commands import (
    COMMITS_FIRST,
    LINES_DUMP,
    LINES_SERVER,
    SERVICES,
    SMALL,
    assert_loss_is_explained,
    verdict,
)
from tests.support.peers import need, unavailable

pytestmark = pytest.mark.usefixtures("one_core")


@pytest.fixture(autouse=True)
def tracing():
    if reason := why_impossible():
        unavailable(reason)


def test_a_row_that_is_missing_from_mariadb_is_found_after_a_script_with_users(tmp_path, capsys):
    need("mariadb", "mariadb-install-db")
    url = "mariadb://shop:secret@db/shop"
    users = (
        "create database shop;\ncreate user shop identified by 'x';\ngrant all on shop.* to shop;\nflush privileges;"
    )
    (tmp_path / "users.sql").write_text(users)
    schemas = f"--schema mysql.sql --schema {tmp_path}"

    code, text = verdict(capsys, url, f"--untraced --store {url} {schemas} {COMMITS_FIRST}")

    assert_loss_is_explained(code, text, "the table orders")
    assert "before it reached insert into orders in db" in text, text


def test_a_row_that_is_missing_from_sqlite_is_found_without_an_option(capsys):
    code, text = verdict(capsys, "sqlite://{home}/shop.db?wal", f"--untraced {COMMITS_FIRST}")

    assert_loss_is_explained(code, text, "the table orders")


def test_a_store_of_commands_is_checked_through_its_crashes(capsys):
    prepare = "--store-prepare 'python -S lines.py send {host} {port} put initial 0'"
    options = f"--untraced --store lines://db:7000 {LINES_SERVER} {LINES_DUMP} {prepare} --faults db-restart"

    code, text = verdict(capsys, "lines://db:7000", options)

    assert (code, "checked:     the table orders, for each of 9 inputs" in text) == (0, True), text
    assert "with 0 faults" not in text


def test_a_service_that_writes_only_a_file_gets_no_verdict(capsys):
    code, text = verdict(capsys, "file://{home}/orders.jsonl", "--untraced --faults none")

    assert (code, "not checked: the file {home}/orders.jsonl" in text) == (3, True), text
    assert "only reads" not in text


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--store cassandra://db:9042", "needs a `command`"),
        ("--store db", "the URL must look like"),
        ("--store mysql://db:port/shop", "the URL must look like"),
        ("--store sqlite:///shop.db", "SQLite needs no store"),
        ("--postgres mysql://db/shop", "the URL must look like postgresql://"),
        ("--schema mysql.sql", "give its URL"),
        ("--store postgresql://a/x --store postgresql://b/y --schema mysql.sql", "must say which store"),
        ("--store redis://cache --schema cache=mysql.sql", "cannot take a schema"),
        ("--store lines://db:1 --store-command nonsense-program", "was not found"),
        ("--store lines://db:1 --store-command 'sh \"'", "cannot be split"),
        ("--store lines://db:1 --store-reset true", "is a running server only with"),
        ("--store lines://localhost:1 --store-command true --real", "must listen at {port}"),
        ("--store postgresql://db:1/a --store mysql://db:1/b", "databases of one server"),
    ],
)
def test_a_store_that_cannot_work_is_refused_at_once(options, message, monkeypatch, capsys):
    monkeypatch.chdir(SERVICES)

    with pytest.raises(SystemExit, match="64"):
        main(["service", *shlex.split(f"{SMALL} {options}")])

    assert message in capsys.readouterr().err
