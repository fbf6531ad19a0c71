"""A row of the list of messages shows what differs from other rows, and what it shows can be searched for."""

import pytest

from odradek.io.web.console.contents import Lens
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.filters import compiled
from odradek.io.web.console.previews import field_columns, gist, suggestions
from tests.io.tools.values.connect_data import change
from tests.io.web.console.console_scene import record

ROW = {"id": 1, "price": "A7Y=", "day": None, "email": "a@example.com"}
UPDATE = change("u", ROW, ROW | {"price": "JxA="})


def message(value, masks=()):
    return Lens(masks).message(0, record(value, b'{"id":7}', [(b"source", b"web")]))


@pytest.mark.parametrize(
    ("value", "label", "text"),
    [
        (UPDATE, "update", '{"price": "100.00", "id": 1, "email": "a@example.com"}'),
        (change("d", {"id": 1}, None), "delete", '{"id": 1}'),
        (b'{"specversion":"1.0","type":"paid","data":{"n":1.10}}', "paid", '{"n": 1.10}'),
        (b'{"schema":"v1","payload":2}', "", '{"schema":"v1","payload":2}'),
    ],
    ids=["update", "delete", "CloudEvent", "no envelope"],
)
def test_a_row_shows_the_inside_of_an_envelope(value, label, text):
    shown = gist(message(value).value)

    assert (shown.label, shown.content.text) == (label, text)


def test_columns_show_fields_of_the_payload_the_key_and_the_headers_unless_they_are_masked():
    columns = field_columns('after.price, key.id, header.source, ["a,b"]')

    assert [column.cell(message(UPDATE)) for column in columns] == ["100.00", "7", "web", None]
    assert columns[0].cell(message(UPDATE, ["price"])) == "••••••"
    assert "example" not in gist(message(UPDATE, ["email"]).value).content.text
    assert suggestions([message(UPDATE), message(change("c", None, ROW))], []) == ["after.price", "op"]


@pytest.mark.parametrize("text", ["a b", "a..b", "key = 1", "a,b,c,d,e,f,g", "$."])
def test_a_wrong_list_of_columns_is_rejected(text):
    with pytest.raises(Rejected):
        field_columns(text)


@pytest.mark.parametrize(
    ("text", "value", "matches"),
    [
        ('"status": "failed"', b'{"status":"failed"}', True),
        ('"a":[1,2]', b'{"a" : [\n 1,\n 2\n]}', True),
        ('"city": "Zürich",', b'{"city":"Z\\u00fcrich","a":1}', True),
        ('"status": "fail ed"', b'{"status":"failed"}', False),
        ('"price": "100.00"', None, True),
        ("$.after.price > 99", None, True),
        ('$.payload.after.price = "JxA="', None, True),
    ],
)
def test_text_that_is_copied_from_a_row_finds_its_message(text, value, matches):
    assert compiled(text)(message(value or UPDATE)) == matches
