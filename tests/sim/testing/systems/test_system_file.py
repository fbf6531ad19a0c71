"""A system file says all that the options can, and each mistake in it gets a message with its line."""

import codecs
import json
import struct
import uuid
from contextlib import suppress
from pathlib import Path
from random import Random

import pytest

from odradek.sim.main import BAD_COMMAND, main, parser
from odradek.sim.testing.command.setup.mechanism import service_name
from odradek.sim.testing.command.setup.options import service_test
from odradek.sim.testing.command.setup.system import system_of
from odradek.sim.testing.command.setup.system_file import read_system
from tests.docs.markdown import ROOT, blocks
from tests.support.owners import STRANGER, give

SERVICE = "services:\n  billing:\n    command: python billing.py\n"
INPUT = "inputs:\n  - topic: orders\n    records: samples\n"
STEPS = f"{SERVICE}inputs:\n  - steps:\n      - "
JOURNEY = f"""{STEPS}{{post: billing/login, form: {{user: "a b{{n}}"}}, keep: {{token: /t=(.*)/}}, status: 302}}
      - {{put: billing/cart, body: {{gift: True, price: "${{UNSET_HERE-5}}"}}, wait: 1}}
      - {{put: billing/cart}}
      - {{get: billing/cart}}
    headers: {{A: "{{token}}", B: b, C: "{{uuid}}"}}
    before: [{{post: billing/products}}]
    count: 2
"""


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("billing.py").touch()
    Path("samples").write_text('{"id": "order-{n}", "customer": "c{n%3}"}\n')


def from_file(text, *words):
    Path("system.yaml").write_bytes(text if isinstance(text, bytes) else text.encode())
    return service_test(read_system("system.yaml", ["system.yaml", *words]))


def from_options(words):
    return service_test(
        system_of(parser("service").parse_args(["service", *words.split(), "--", "python", "billing.py"]))
    )


def test_a_file_and_the_options_give_the_same_test():
    text = f"""{SERVICE}    scale: 3
    environment: {{MODE: fast, LIMIT: 010}}
topics:
  invoices: {{role: output}}
{INPUT}    key-field: customer
    headers: {{trace: "t-{{n}}"}}
count: 9
exactly_once: true
cluster-address: [kafka-1:9092, kafka-2:9092]
http:
  http://pay/charges: {{paid: true}}
"""
    options = """--instances 3 --env MODE=fast --env LIMIT=010 --output invoices --topic orders --records samples
        --key-field customer --header trace=t-{n} --count 9 --exactly-once --cluster-address kafka-1:9092,kafka-2:9092
        --http http://pay/charges={"paid":true}"""

    assert from_file(text)._replace(declared_topics={}) == from_options(options)


def test_every_option_is_a_field_of_the_file():
    service = next(action for action in parser("service")._subparsers._group_actions).choices["service"]
    for name in (option[2:] for option in service._option_string_actions if option not in ("-h", "--help")):
        try:
            from_file(f"{SERVICE}{INPUT}{name}: [[]]\n")
        except ValueError as error:
            assert f'"{name}"' in str(error) and "has no field" not in str(error)
        else:
            pytest.fail(f"{name} takes a list of lists")


def test_the_command_line_takes_precedence_and_the_top_of_the_file_applies_to_all():
    text = f"{SERVICE}    environment: {{B: own}}\n{INPUT}    count: 5\nenvironment: [A=top, B=top, C=top]\n"

    test = from_file(text, "--count", "7", "--env", "C=given")

    assert (len(test.inputs), test.services[0].environment) == (7, {"A": "top", "B": "own", "C": "given"})


def test_services_start_after_those_that_they_depend_on():
    text = f"{SERVICE}    depends_on: [orders]\n  orders:\n    command: [python, billing.py, two words]\n{INPUT}"

    services = from_file(text).services

    assert [(service.name, service.entry_point) for service in services] == [
        ("orders", "python billing.py 'two words'"),
        ("billing", "python billing.py"),
    ]


def test_variables_of_the_caller_are_filled_in(monkeypatch):
    monkeypatch.setenv("MODE", "fast")

    test = from_file(f"{SERVICE}    environment:\n      A: ${{MODE}} ${{UNSET_HERE:-slow}} $${{MODE}} $5\n{INPUT}")

    assert test.services[0].environment == {"A": "fast slow ${MODE} $5"}


@pytest.mark.parametrize(
    ("form", "value"),
    [
        ("$ITEM/${ITEM}s $$ITEM", "tea/teas $ITEM"),
        ("${UNSET_HERE-a} ${EMPTY-b} ${EMPTY:-c}", "a  c"),
        ("${UNSET_HERE+a} ${EMPTY+b} ${EMPTY:+c} ${ITEM:+d}", " b  d"),
        ("${ITEM:?name one}${EMPTY?name one}", "tea"),
        ("${ITEM:-${UNSET_HERE}} ${EMPTY:-${UNSET_HERE:-{home}}}", "tea {home}"),
        ("${IN_FILE:-a} $QUOTED", "milk $5 #1"),
    ],
)
def test_a_variable_has_the_value_that_compose_gives_it(form, value, monkeypatch):
    monkeypatch.setenv("ITEM", "tea")
    monkeypatch.setenv("EMPTY", "")
    Path(".env").write_text("ITEM=coffee\r\nIN_FILE=milk # fresh\r\nexport QUOTED='$5 #1'\r\n")

    test = from_file(f'{SERVICE}    environment: {{A: "{form}", B: True, ITEM: null, UNSET_HERE: ~}}\n{INPUT}---\n')

    assert test.services[0].environment == {"A": value, "B": "true", "ITEM": "tea"}


def test_no_variable_comes_from_the_file_of_another_user():
    Path(".env").write_text("PROGRAM=billing.py\n")
    give(Path(".env"), STRANGER)

    with pytest.raises(ValueError, match=r"PROGRAM would come from \.env, which belongs to another user"):
        from_file(SERVICE.replace("billing.py", "$PROGRAM") + INPUT)
    assert from_file(SERVICE + INPUT).services[0].name == "billing"


def test_an_approved_file_of_another_user_is_read_only_if_it_is_named():
    Path("billing.outcomes").touch()
    give(Path("billing.outcomes"), STRANGER)

    with pytest.raises(ValueError, match=r"billing\.outcomes belongs to another user"):
        from_file(SERVICE + INPUT)
    assert from_file(SERVICE + INPUT, "--approved-file", "billing.outcomes").services[0].name == "billing"


def test_an_unset_variable_without_braces_is_left_to_the_shell_of_a_command(capsys):
    test = from_file(f"{SERVICE}    migrate: sh -c 'echo $UNSET_HERE'\n{INPUT}")

    assert test.services[0].migration == "sh -c 'echo $UNSET_HERE'"
    assert "warning: $UNSET_HERE is not set" in capsys.readouterr().err


def test_a_service_may_depend_on_all_that_the_test_serves():
    needs = "{kafka: {condition: service_healthy}, pg: {}, mail: {}, pay: {}, tracing: {required: false}}"
    served = "smtp: mail:25\nhttp: https://pay/charges\npostgres: postgresql://shop:secret@pg/shop\n"

    assert len(from_file(f"{SERVICE}    depends_on: {needs}\n{INPUT}{served}").services) == 1


def test_a_schema_may_have_several_files_and_folders():
    Path("init").mkdir()
    for name in ("init/2.sql", "init/1.sql", "init/README", "last one.sql"):
        Path(name).write_text(name)
    text = f"{SERVICE}{INPUT}stores:\n  db: {{url: 'postgresql://db/shop', schema: [init, last one.sql]}}\n"

    assert from_file(text).stores[0].schema.split("\n;\n") == ["init/1.sql", "init/2.sql", "last one.sql"]
    Path("init/3.sh").touch()
    with pytest.raises(ValueError, match=r"3\.sh is no plain SQL"):
        from_file(text)


def test_a_journey_is_named_after_its_last_write_and_has_its_header_after_the_login():
    test = from_file(JOURNEY)

    journey = test.inputs[1]
    assert [journey.topic] == list(test.before) == ["PUT billing:80/cart#2"]
    assert [step.body for step in journey.steps] == [b"user=a+b1", b'{"gift":true,"price":"5"}', b"", b""]
    assert [b"A" in dict(step.headers) for step in journey.steps] == [False, True, True, True]
    assert test.before[journey.topic][0].headers == ((b"B", b"b"),)


def test_the_journey_of_the_manual_is_read(monkeypatch):
    monkeypatch.setenv("PASSWORD", "made-up")
    page = blocks((ROOT / "docs" / "reference" / "sim-service.md").read_text("utf-8"))

    test = from_file(SERVICE + next(block.text for block in page if block.text.startswith("inputs:")))

    assert test.inputs[0].topic == "POST shop:8080/carts/{cart}/checkout"


def test_a_file_from_windows_is_read():
    text = (SERVICE + INPUT).replace("\n", "\r\n")

    assert from_file(codecs.BOM_UTF8 + text.encode()) == from_file(text)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "line 1: a system file is one YAML mapping"),
        (INPUT, 'needs "services"'),
        (SERVICE, "the service needs input"),
        (f"{SERVICE}    image: shop\n", 'line 4: a service runs without a container, so it has no "image"'),
        (f"{SERVICE}    instanses: 2\n", 'line 4: a service has no field "instanses"'),
        (f"{SERVICE}    instances: 0\n", "line 4: \"instances\": '0' is no number from 1 on"),
        (f"{SERVICE}    depends_on: [db]\n", 'line 4: there is no service or store "db"'),
        (f"{SERVICE}    depends_on: [billing]\n", "depend on each other: billing"),
        (f"{SERVICE}    environment: [=A]\n{INPUT}", "takes NAME=VALUE"),
        (f"{SERVICE}    migrate: ${{UNSET_HERE}}\n", "line 4: the variable UNSET_HERE is not set"),
        (SERVICE + "    migrate: ${UNSET_HERE:?name it}\n", "line 4: the variable UNSET_HERE is not set: name it"),
        (SERVICE + "    migrate: ${HOME/a/b}\n", 'line 4: a compose file has no form "${HOME/a/b}"'),
        (SERVICE + "    migrate: ${HOME\n", "has no closing brace"),
        (SERVICE + "    depends_on: {billing: {condition: service_completed_successfully}}\n", "cannot hold"),
        (SERVICE + "    environment: [A=$UNSET_HERE]\n", "line 4: the variable UNSET_HERE is not set"),
        (STEPS + "{get: billing, put: billing}\n", "line 6: a step needs exactly one of"),
        (STEPS + "get: billing/{id}\n", "line 6: no earlier step keeps {id}"),
        (STEPS + "{get: billing, keep: {n: id}}\n", 'cannot be called "n"'),
        (STEPS + "{get: billing, keep: {id: /(/}}\n", "no valid regular expression"),
        (STEPS + "{get: billing}\n    samples: [a]\n", 'an input with steps has no field "samples"'),
        (f"{SERVICE}    working_dir: nowhere\n{INPUT}", "no working directory nowhere"),
        (f"{SERVICE}\tinputs: []\n", "line 4: invalid YAML: it is indented with a tab"),
        (f"{SERVICE}{INPUT}    samples: [a]\n", 'line 5: an input needs one "topic", "post" or "table"'),
        (f"{SERVICE}{INPUT}  - {{topic: orders, samples: [a]}}\n", "line 7: orders has an input already"),
        (f"{SERVICE}{INPUT}    key-type: uint\n", 'line 7: "key-type" is one of string, short'),
        (f"{SERVICE}{INPUT}    key-type: long\n    key-field: id\n", "--key-type long cannot write b'order-0'"),
        (f"{SERVICE}{INPUT}    envelope: true\n", "is no envelope: unknown field 'id'"),
        (f"{SERVICE}{INPUT}topics:\n  out: {{role: main}}\n", 'line 8: there is no role "main"'),
        (f"{SERVICE}inputs:\n  - {{post: 'https://billing/', samples: [a]}}\n", "without TLS"),
        (f'{SERVICE}inputs:\n  - {{post: billing, samples: [a], header: "a=b\\nc: d"}}\n', "HTTP does not allow"),
    ],
)
def test_a_mistake_is_refused_at_once(text, message, capsys):
    Path("system.yaml").write_text(text)

    with pytest.raises(SystemExit) as ending:
        main(["service", "system.yaml"])

    assert (ending.value.code, message in (error := capsys.readouterr().err)) == (BAD_COMMAND, True), error


@pytest.mark.parametrize(
    "text",
    [
        f"{SERVICE}    environment: {{A: b}}\n    depends_on: []\ntopics:\n  out: {{partitions: 2}}\n{INPUT}count: 2\n",
        JOURNEY,
    ],
    ids=["records", "journey"],
)
def test_any_damage_to_a_file_is_a_value_error(text):
    pieces = [*":-[]{}\n \t\"'&*$#é\0", "{n}", "null", "- ", ": "]
    randomness = Random(1)
    read = 0
    for _ in range(500):
        at = randomness.randrange(len(text))
        with suppress(ValueError):
            read += bool(
                from_file(text[:at] + randomness.choice(pieces) + text[at + randomness.randrange(12) :]).inputs
            )

    assert 0 < read < 500


def test_an_envelope_gives_the_key_the_value_and_the_headers_of_a_record():
    printed = {"topic": "t", "partition": 1, "offset": 7, "timestamp": 5, "key": "17", "value_base64": "/w=="}
    printed["headers"] = [{"key": "empty", "value": None}]
    written = '{"key": {n}, "value": {"id": "{uuid}", "at": "{time}", "ms": {time_ms}}, "headers": {"type": "Order"}}'
    Path("samples").write_text(f'{json.dumps(printed)}\n{written}\n{{"key": 3, "value": null}}\n')

    first, second, tombstone = from_options("--topic t --records samples --envelope --key-type long --count 3").inputs

    assert (first.key, first.value, first.headers) == (struct.pack(">q", 17), b"\xff", ((b"empty", None),))
    assert (second.key, second.headers) == (struct.pack(">q", 1), ((b"type", b"Order"),))
    value = json.loads(second.value)
    assert (uuid.UUID(value["id"]).version, value["at"], value["ms"]) == (4, "2023-11-14T19:13:20.100Z", 1699989200100)
    assert tombstone.value is None


def test_a_request_has_its_number_in_its_url_and_one_route():
    test = from_options("--post localhost:8080/orders/{n}?at={n} --method PUT --records samples --count 2")

    assert [(request.topic, request.url) for request in test.inputs] == [
        ("PUT localhost:8080/orders/{n}", f"http://localhost:8080/orders/{number}?at={number}") for number in (0, 1)
    ]


@pytest.mark.parametrize(
    ("command", "name"),
    [
        ("java -Xmx1g -jar target/orders-0.0.1-SNAPSHOT.jar", "orders"),
        ("java -cp lib/a.jar -Dx=y com.shop.Billing argument", "Billing"),
        ("env A=b node --no-warnings src/invoicing.js", "invoicing"),
        ("python billing.py", "billing"),
        ("./bin/shipping --fast", "shipping"),
    ],
)
def test_a_service_is_named_after_its_code(command, name):
    assert service_name(command) == name
