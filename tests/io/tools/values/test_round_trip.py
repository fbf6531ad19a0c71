"""For drawn schemas and values, every path gives what the format's own library has written, or says what it has
lost."""

import json
import re
from base64 import b64decode
from contextlib import closing
from functools import partial

import pytest
from arro3.core import Table

from odradek.io.client import Client, TopicPartition
from odradek.io.client.columns import RecordColumns
from odradek.io.tools.sql.arrays import RecordArrays
from odradek.io.tools.sql.database import connect
from odradek.io.tools.sql.table import Problems, TopicTable
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.columns import record_decoder
from odradek.io.web.registry.decoding import Decoder
from odradek.io.web.registry.encoding import Encoder
from odradek.io.web.site import Site, bound
from tests.io.tools.values.drawn_values import CASES, exact_json
from tests.io.web.console.console_scene import ask, record, register, topic, write
from tests.io.web.registry.schema_kit import Machine, client_of

PREFIX = b"\0\0\0\0\1"


def decoder_of(case):
    machine = Machine()
    machine.add("t-value", case.schema, schemaType=case.kind)
    return Decoder(client_of(machine))


@pytest.mark.parametrize("seeds", [range(60), range(60, 160)], ids=str)
@pytest.mark.parametrize("kind", CASES)
def test_decoding_and_encoding_gives_the_library_the_same_value(kind, seeds):
    for seed in seeds:
        case = CASES[kind](seed)
        decoder = decoder_of(case)
        encoder = Encoder(decoder)
        for payload in case.payloads:
            text, losses = decoder.decode(PREFIX + payload, topic="t").text(), []

            again = encoder.encode_text("t-value", text.encode(), losses=losses)

            assert (case.read(again[5:]), losses) == (case.read(payload), []), (seed, text)


@pytest.mark.parametrize("seeds", [range(15), range(15, 60)], ids=str)
@pytest.mark.parametrize("kind", CASES)
def test_a_column_has_the_librarys_value_or_a_warning_names_it(kind, seeds):
    compared = excused = 0
    with closing(connect(threads=1)) as database:
        for seed in seeds:
            case = CASES[kind](seed)
            decoder = decoder_of(case)
            table = TopicTable("t", database, record_decoder(decoder))
            records = [record(PREFIX + payload)._replace(offset=at) for at, payload in enumerate(case.payloads)]
            arrays = RecordArrays.of(RecordColumns(records))
            table.batch(TopicPartition("t", 0), arrays, Problems())
            batch = table.batch(TopicPartition("t", 0), arrays, problems := Problems())
            database.register("raw", Table.from_batches([batch]))
            database.execute(f"create or replace table t as {table.select('raw')}")
            named = set(re.findall(r"field (\w+)\S* (?:is|has a number)", " ".join(problems.sentences())))

            texts = [text for (text,) in database.execute("select _value from t order by _offset").fetchall()]
            assert texts == [
                decoder.decode(read_record.value, topic="t").text(compact=True) for read_record in records
            ], seed
            for offset, conditions in enumerate(case.conditions):
                due = [condition for condition in conditions if re.search(r'"(\w)"', condition)[1] not in named]
                query = f"select {', '.join(due) or 'true'} from t where _offset = {offset}"
                results = database.execute(query).fetchall()[0]
                assert [c for c, holds in zip(due, results, strict=False) if not holds] == [], (seed, texts[offset])
                compared += len(due)
                excused += len(conditions) - len(due)

    assert excused < compared / 2


@pytest.fixture(scope="module")
def console_url(cli_broker, values_registry):
    connect_client, options = partial(Client, cli_broker.bootstrap_servers), Options(interval_s=3600)
    with console(connect_client, Site(bound("127.0.0.1:0")), options, RegistryClient(values_registry)) as server:
        yield server.url


@pytest.mark.parametrize("seed", (1, 2, 3, 4))
@pytest.mark.parametrize("kind", CASES)
def test_the_commands_the_export_and_the_console_agree(
    odradek, at_broker, values_registry, console_url, name, tmp_path, kind, seed
):
    case, registry = CASES[kind](seed), ("--registry", values_registry)
    prefix = register(values_registry, f"{name}-value", case.schema, kind)
    with Client(at_broker.bootstrap_servers) as client:
        topic(client, name)
        for half in (case.payloads[:3], case.payloads[3:]):
            write(client, name, [record(prefix + payload) for payload in half])
            odradek.ok("export", name, tmp_path / "lake", *registry)

    printed = odradek.ok("consume", name, "-e", *registry)
    odradek.ok(
        "produce",
        f"{name}-copy",
        "-p",
        0,
        "--value-schema",
        f"{name}-value",
        "--strict",
        *registry,
        stdin=printed.bytes,
    )
    copies = odradek.ok("consume", f"{name}-copy", "-e", "-f", "%v{base64}\\n").lines
    files = f"read_parquet('{tmp_path}/lake/*.parquet', union_by_name = true)"
    answers = [
        list(
            map(
                exact_json,
                odradek.ok("sql", f"from {source} order by _offset", "-o", "json", *registry).bytes.splitlines(),
            )
        )
        for source in (f'"{name}"', files)
    ]
    download = ask(f"{console_url}/download?topic={name}&from=oldest&format=jsonl").body.splitlines()

    values = list(map(exact_json, printed.bytes.splitlines()))
    assert [case.read(b64decode(copy)[5:]) for copy in copies] == list(map(case.read, case.payloads))
    assert [exact_json(row["_value"]) for row in answers[0]] == values
    assert answers[1] == answers[0]
    assert [exact_json(json.loads(line)["value"]) for line in download] == values
