"""The look at stored bytes passes over most records, and over none that matches."""

import json
from random import Random

import pytest

from odradek.io.client.columns import RecordColumns
from odradek.io.web.console.contents import Decoded, Lens
from odradek.io.web.console.filters import compiled
from odradek.io.web.console.sieve import candidates
from tests.io.web.console.console_scene import order, record

NUMBERS = ["0", "-0.0", "7", "70", "7.0", "0.7e1", "47.11", "4711e-2", "1e3", "1000", "1E+3", "0.0000001"]
STRINGS = [
    "",
    "7",
    "007",
    " 7",
    "Lyon",
    "LYON",
    "Straße",
    "strasse",
    "\u212a",
    "k",
    "😀",
    "a/b",
    'a"b',
    "a b",
    "\n",
    "é",
]
STRINGS += ["true", "null", "a\\", "\ufffd", "\ud83d", "a, b"]
NAMES = ["a", "é", "a b"]


def text(chance, value):
    written = json.dumps(value, ensure_ascii=chance.random() < 0.5)
    return written.replace("/", "\\/").replace("L", "\\u004C") if chance.random() < 0.3 else written


def document(chance, depth=0):
    kind = chance.randrange(3 if depth > 1 else 6)
    if kind < 3:
        return chance.choice([chance.choice(NUMBERS), text(chance, chance.choice(STRINGS)), "true", "null"])
    if kind == 3:
        return f"[{document(chance, depth + 1)}]"
    blank = chance.choice(["", " ", "\n\t"])
    members = [f"{text(chance, name)}{blank}:{blank}{document(chance, depth + 1)}" for name in chance.sample(NAMES, 2)]
    return "{" + ",".join(members) + "}"


def data(chance):
    written = chance.choice([document(chance), document(chance), chance.choice(STRINGS)])
    return chance.choice([None, b"\xff", *[written.encode(errors="surrogatepass")] * 8])


def some_filter(chance):
    literal = chance.choice([*NUMBERS, "true", "null", *(json.dumps(string) for string in STRINGS)])
    if chance.random() < 0.2:
        return chance.choice([literal, f'"a" : {literal}', f"a={literal}"])
    steps = chance.choices([*(f"[{json.dumps(name)}]" for name in NAMES), "[0]", ".*"], k=chance.randrange(3))
    path = chance.choice(["value", "key", "header.a"]) + "".join(steps)
    return f"{path} {chance.choice(['=', '=', '~', '>', '<=', '!='])} {literal}"


def test_no_match_is_passed_over():
    chance, lens, matches = Random(1), Lens(), 0
    records = [record(data(chance), data(chance), [(b"a", data(chance))]) for _ in range(200)]
    messages = [lens.message(0, read_record) for read_record in records]
    for _ in range(500):
        typed = some_filter(chance)
        wanted = compiled(typed)
        for read_record, message in zip(records, messages, strict=True):
            if wanted(message):
                matches += 1
                assert list(candidates(RecordColumns([read_record]), wanted.needles, lens)) == [0], typed
    assert matches > 1500


@pytest.mark.parametrize(
    "typed", ["id = 1000", "$.id = 1e3", "key = order-1000", "ORDER-1000", "id > 999 and id <= 1000", '"id": 1000,']
)
def test_one_order_among_many_is_found_by_decoding_few(typed):
    orders = RecordColumns([order(number) for number in range(5000)])
    kept = list(candidates(orders, compiled(typed).needles, Lens()))
    assert 1000 in kept
    assert len(kept) < 50


def test_records_that_are_not_shown_as_their_bytes_are_kept():
    def is_kept(one, lens):
        return list(candidates(RecordColumns([one]), compiled("$.n = 7").needles, lens)) == [0]

    by_schema = Lens(decode=lambda *_: Decoded('{"n": 7}'), only_schemas=True)
    assert is_kept(record(b"\0\0\0\0\1x"), by_schema)
    assert is_kept(record(b"x", headers=[(b"__value_schema_id", b"\1guid")]), by_schema)
    assert is_kept(record(b"x"), Lens(decode=lambda *_: Decoded('{"n": 7}')))
    assert is_kept(record(b'{"schema":null,"payload":{}}'), Lens())
    assert is_kept(record(b"x"), Lens(["pin"]))
    assert not is_kept(record(b"x"), by_schema)
