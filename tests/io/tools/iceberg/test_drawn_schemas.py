"""For drawn schemas and values, an Iceberg table has what the format's own library has written, or a warning names the
field."""

import re
from contextlib import closing

import pytest

from odradek.io.tools.sql.database import connect
from odradek.io.web.registry.columns import record_decoder
from odradek.io.web.registry.decoding import Decoder
from tests.io.tools.values.drawn_values import CASES
from tests.io.web.console.console_scene import topic
from tests.io.web.registry.schema_kit import Machine, client_of

FIRST_SCHEMA = b"\0\0\0\0\1"


@pytest.mark.parametrize("kind", CASES)
def test_a_column_has_the_librarys_value_or_a_warning_names_it(lake, name, kind):
    compared = excused = 0
    with closing(connect(threads=1)) as database:
        for seed in range(6):
            case = CASES[kind](seed)
            lake.topic = f"{name}-{seed}"
            lake.table_name = f"drawn.seed{seed}"
            lake.warnings.clear()
            topic(lake.client, lake.topic)
            registry = Machine()
            registry.add(f"{lake.topic}-value", case.schema, schemaType=case.kind)
            lake.write(*[FIRST_SCHEMA + payload for payload in case.payloads])
            lake.export(decoder=record_decoder(Decoder(client_of(registry))))

            database.register("t", lake.table.scan().to_arrow())
            named = set(re.findall(r"field (\w+)\S* (?:is|has a number)", " ".join(lake.warnings)))
            for offset, conditions in enumerate(case.conditions):
                due = [condition for condition in conditions if re.search(r'"(\w)"', condition)[1] not in named]
                (results,) = database.execute(
                    f"select true, {', '.join(due)} from t where _offset = {offset}"
                ).fetchall()
                assert [text for text, holds in zip(due, results[1:], strict=True) if not holds] == [], (seed, offset)
                compared += len(due)
                excused += len(conditions) - len(due)

    assert excused < compared / 2
