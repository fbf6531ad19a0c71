"""What the quick check of JSON documents accepts, DuckDB reads, and learns nothing from."""

import json
from contextlib import closing
from random import Random

import pytest

from odradek.io.tools.sql.blobs import Blobs
from odradek.io.tools.sql.database import connect
from odradek.io.tools.sql.inference import parse, shape_of
from odradek.io.tools.sql.known import KnownDocuments
from odradek.io.tools.values.shapes import JSON, LONG_INTEGER, ListOf, merged

FIELDS = {"n": "BIGINT", "x": "DOUBLE", "é.": "VARCHAR", "b": "BOOLEAN", "z": "NULL", "j": JSON}
FIELDS |= {"w": LONG_INTEGER, "l": ListOf("BIGINT"), "s": {"t": "VARCHAR"}}
VALUES = {
    "n": [0, -7, 10**15 - 1],
    "w": [2**63 - 2, -(10**18) - 1],
    "x": [3, -0.5, 1e-50, 2.5e30],
    "é.": ["", 'a"\\/\n', "ß€\ud7ff😀\U0010ffff\x7f"],
    "b": [True, False],
    "z": [None],
    "j": [1, "a", [1.5, "a"], {"k": None}],
    "l": [[], [1, None, -2]],
    "s": [{"t": "a"}, {"t": None}],
}
FLAWS = [b"", b"\0", b"\n", b"\xed\xa0\x80", b"\xc0\x80", b"\\ud800", b"\\udc00", b"e999", b"99", b".5", b'"', b"true"]
FLAWS += [bytes([byte]) for byte in b"{}[],:-0\\ \x80\xf4\x90\xe0"]


def document(chance):
    fields = {name: chance.choice([None, *VALUES[name] * 2]) for name in chance.sample(list(VALUES), 3)}
    style = chance.choice([{}, {"separators": (",", ":")}, {"indent": 1}])
    return json.dumps(fields, ensure_ascii=chance.random() < 0.5, **style).encode()


def accepted(known, documents):
    array = Blobs.of(documents).as_arrow()
    found = known.accepts(array)
    assert array.to_pylist() == documents
    return found


def test_documents_of_known_shapes_are_accepted_in_any_order_and_style():
    chance = Random(0)

    assert accepted(KnownDocuments(FIELDS), [None, b"{}\n", *(document(chance) for _ in range(500))])


def test_a_changed_document_is_accepted_only_if_duckdb_learns_nothing_from_it():
    chance, known, passed = Random(0), KnownDocuments(FIELDS), []
    for _ in range(4000):
        sound = document(chance)
        at = chance.randrange(len(sound) + 1)
        changed = sound[:at] + chance.choice(FLAWS) + sound[at + chance.randint(0, 1) :]
        passed += [changed] * accepted(known, [sound, changed])

    with closing(connect()) as database:
        query = "select distinct json_structure(decode(unnest(?)))"
        structures = [text for (text,) in database.execute(query, [passed]).fetchall()]
    shapes = [shape_of(parse(text, [])) for text in passed]

    assert len(passed) > 200
    assert all(text.startswith("{") for text in structures)
    assert [shape for shape in shapes if merged(FIELDS, shape) != FIELDS] == []


@pytest.mark.parametrize(
    "documents",
    [[b""], [b"{}{}"], [b"{}\0}"], [b'{"j":"', b'{"}'], [b'{"j":[', b"{}]}"], [b"[]"], [b"null"], [b'{"new":1}']],
)
def test_each_document_must_be_one_known_object(documents):
    assert not accepted(KnownDocuments(FIELDS), [b"{}", *documents])


def test_fields_that_need_a_huge_pattern_accept_nothing():
    fields = {"a": JSON}
    for _ in range(12):
        fields = {"a": fields, "b": ListOf(fields)}

    assert not accepted(KnownDocuments(fields), [b"{}"])
