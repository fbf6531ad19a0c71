"""A file is searched for the inputs, whatever it is called and however it writes them."""

import json

import pytest

from odradek.sim.testing.command.trial.file_contents import Holds, InputFinder
from odradek.sim.testing.judging.fields import flattened
from tests.sim.testing.verdict.test_judge import INPUTS, ORDERS

LINES = {
    "JSON": (json.dumps, Holds.WHOLE_INPUTS),
    "indented JSON": (lambda order: json.dumps(order, indent=4), Holds.WHOLE_INPUTS),
    "metrics": (
        'orders,customer={customer} id="{id}",n={n}i,amount={amount}.0 1700000000'.format_map,
        Holds.WHOLE_INPUTS,
    ),
    "a log of the work": ("2023-11-14 22:13:20,100 INFO handled {id} for {customer}".format_map, Holds.IDS),
    "a log without ids": ("committed the offset {n}".format_map, Holds.NO_IDS),
}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
@pytest.mark.parametrize("name", LINES)
def test_a_file_holds_whole_inputs_or_their_ids_or_neither(name, encoding, tmp_path):
    line_of, holds = LINES[name]
    (tmp_path / "file").write_text("\r\n".join(map(line_of, ORDERS)), encoding)

    assert InputFinder(INPUTS).search(str(tmp_path / "file")) is holds


@pytest.mark.parametrize(("orders", "holds"), [(ORDERS, Holds.WHOLE_INPUTS), (ORDERS[:3], Holds.NO_IDS)])
def test_numbers_count_as_ids_only_if_a_file_has_most_of_them(orders, holds, tmp_path):
    inputs = [record._replace(fields=flattened(value={"n": record.number, "item": "tea"})) for record in INPUTS]
    (tmp_path / "file").write_text("".join(f"{order['n']},tea\n" for order in orders))

    assert InputFinder(inputs).search(str(tmp_path / "file")) is holds


def test_a_file_that_has_vanished_holds_no_ids(tmp_path):
    assert InputFinder(INPUTS).search(str(tmp_path / "file")) is Holds.NO_IDS
