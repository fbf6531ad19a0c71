"""A test changes no real file unless the user allows it, and passes on no real address of what it serves itself."""

import os
from pathlib import Path

import pytest

from odradek.sim.main import main, parser
from odradek.sim.testing.command.setup.isolation import (
    environment_with,
    reach_in_real_time,
    replacements_for,
    with_replacements,
)
from odradek.sim.testing.command.setup.sizes import sizes_of
from odradek.sim.testing.command.setup.system import system_of
from odradek.sim.testing.traced.probe import why_impossible
from tests.support.peers import unavailable

SERVICE = """
import os

async def main():
    os.remove("invoice.pdf")
    os.environ["FORGOTTEN"]

if __name__ == "__main__":
    main().send(None)
"""
POSTGRES = "postgresql://shop@localhost:15432/shop"


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("shop.py").write_text(SERVICE)
    Path("samples").write_text('{"id": "order-{n}"}\n')


def real_test(*words):
    options = f"""service shop.py --real --post localhost:8080 --records samples --count 1 --postgres {POSTGRES}
        --redis redis://localhost:16379 --cluster-address localhost:19092 --smtp localhost:1025"""
    return sizes_of(system_of(parser("service").parse_args([*options.split(), *words])))[1].test


@pytest.mark.parametrize("entry_point", ["shop.py", "shop:main"])
def test_a_mistake_in_the_set_up_leaves_the_real_files_alone(entry_point, capsys):
    if reason := why_impossible():
        unavailable(reason)
    Path("invoice.pdf").touch()

    code = main(f"service {entry_point} --topic orders --records samples --minutes 0".split())

    assert (code, "FORGOTTEN" in capsys.readouterr().out, Path("invoice.pdf").exists()) == (3, True, True)


@pytest.mark.parametrize(
    ("inherited", "replaced"),
    [
        ("KAFKA_BROKERS=a.invalid:9092,b.invalid:9092", "KAFKA_BROKERS=localhost:19092"),
        ("KAFKA_BROKERS=localhost:19092,b.invalid:9092", "KAFKA_BROKERS=localhost:19092"),
        ("BOOTSTRAP_SERVERS=SSL://a.invalid:9093", "BOOTSTRAP_SERVERS=SSL://localhost:19092"),
        ("KAFKA_HOST=a.invalid", "KAFKA_HOST=localhost KAFKA_PORT=19092"),
        ("ODRADEK_PROFILE=live PGSERVICE=live", "ODRADEK_PROFILE=None PGSERVICE=None"),
        ("DATABASE_URL=postgresql://ann:secret@localhost/live", f"DATABASE_URL={POSTGRES}"),
        ("DATABASE_URL=postgresql:///live", f"DATABASE_URL={POSTGRES}"),
        ("ANY=postgresql+asyncpg://a.invalid/live", "ANY=postgresql+asyncpg://shop@localhost:15432/shop"),
        ("ANY=jdbc:postgresql://a.invalid/live", "ANY=jdbc:postgresql://localhost:15432/shop"),
        ("ANY=Host=a.invalid;Port=1;Database=shop", "ANY=Host=localhost;port=15432;Database=shop"),
        ("DSN=ann@tcp(a.invalid)/shop", "DSN=ann@tcp(localhost:15432)/shop"),
        ("db_port=5433", "db_host=localhost db_port=15432"),
        ("PGHOST=/run/postgresql", "PGHOST=localhost PGPORT=15432"),
        ("DB_HOST=localhost DB_PORT=5432", "DB_PORT=15432"),
        ("BROKER_URL=rediss://a.invalid", "BROKER_URL=redis://localhost:16379"),
        ("REDIS_ADDR=a.invalid:6379", "REDIS_ADDR=localhost:16379"),
        ("SMTP_HOST=a.invalid", "SMTP_HOST=localhost SMTP_PORT=1025"),
        ("DATABASE_URL=postgres://other@127.0.0.1:15432/other", ""),
        ("KAFKA_TOPIC=orders KAFKA_TRANSPORT=tcp KAFKA_MIN_BROKERS=3 DB_NAME=shop DB_PASSWORD=abc:123", ""),
        ("BROKER_URL=amqp://a.invalid MONGO_HOST=a.invalid KAFKA_JMX_PORT=9999", ""),
    ],
)
def test_only_the_inherited_addresses_of_what_the_test_serves_are_replaced(inherited, replaced):
    replacements = replacements_for(real_test(), dict(setting.split("=", 1) for setting in inherited.split()))

    assert " ".join(f"{name}={value}" for name, value in replacements.items()) == replaced


def test_an_address_that_is_only_passed_on_is_replaced_and_the_others_are_named(monkeypatch):
    live = "postgresql://ann:made-up@a.invalid/live"
    monkeypatch.setenv("DATABASE_URL", live)
    monkeypatch.setenv("SEARCH", "https://ann:made-up@b.invalid")
    test = real_test("--env", f"DATABASE_URL={live}", "--env", f"COPY={live}")
    replacements = replacements_for(test, os.environ)

    test = test._replace(services=[with_replacements(test.services[0], os.environ, replacements)])
    with environment_with(replacements):
        variables = os.environ | test.services[0].environment
        warning = reach_in_real_time(test)

    assert (variables["DATABASE_URL"], variables["COPY"], os.environ["DATABASE_URL"]) == (POSTGRES, POSTGRES, live)
    assert [word in warning for word in ("real files", "SEARCH", "COPY", "made-up")] == [True, True, False, False]


def test_in_real_time_a_service_that_listens_has_one_instance():
    assert real_test().services[0].instances == 1


def test_a_system_file_gets_the_new_addresses_in_any_field_also_those_of_its_env_file(monkeypatch, capsys):
    monkeypatch.setenv("KAFKA_HOST", "a.invalid")
    Path(".env").write_text("BROKERS=b.invalid:9092\nSHOP_PASSWORD=made-up-42\n")
    Path("shop.py").write_text("import sys\nraise ValueError(' '.join(sys.argv[1:]))")
    service = "shop: {command: python shop.py $KAFKA_HOST/x $BROKERS $SHOP_PASSWORD}"
    Path("system.yaml").write_text(f"services:\n  {service}\ntopic: orders\nrecords: samples\n")

    code = main(["service", "system.yaml", "--untraced", "--junit", "results.xml"])

    assert (code, "localhost/x localhost:9092 made-up-42" in capsys.readouterr().out) == (3, True)
    assert "made-up" not in Path("results.xml").read_text()
