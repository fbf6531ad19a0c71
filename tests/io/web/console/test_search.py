"""Pages of a search, over logs with holes and with times in any order."""

from random import Random

import pytest

from odradek.core.records.read import Record
from odradek.io.client.columns import RecordColumns
from odradek.io.web.console import search
from odradek.io.web.console.contents import Lens
from odradek.io.web.console.filters import compiled
from odradek.io.web.console.windows import Window


def window(records, covered):
    return Window(RecordColumns(records), covered, 1)


def pages(chance, backward, ordered):
    """All messages that the pages have, and the logs."""
    logs = {}
    for number in range(chance.randint(1, 12)):
        offsets = sorted(chance.sample(range(60), chance.randint(0, 30)))
        times = sorted(chance.choices(range(99), k=len(offsets)), key=lambda ms: ms * ordered)
        logs[number] = [
            Record(*pair, None, chance.choice([b"yes", b"no"])) for pair in zip(offsets, times, strict=True)
        ]

    def read(wanted, backward):
        most = chance.randint(1, 40)
        parts = {number: some[-most:] if backward else some[:most] for number, some in wanted.items()}
        parts = dict(chance.sample(list(parts.items()), chance.choice([1, len(parts)])))  # Memory may run short.
        return {
            number: window([record for record in logs[number] if record.offset in part], part)
            for number, part in parts.items()
        }

    asked = search.Search(Lens(), backward, chance.randint(1, 20), compiled("yes"))
    left, seen = dict.fromkeys(logs, range(60)), []
    while any(left.values()):
        found = search.find(read, left, asked)
        assert len(found.messages) <= asked.limit
        assert sum(map(len, found.left.values())) < sum(map(len, left.values()))
        left, seen = found.left, seen + found.messages
    return seen, logs


@pytest.mark.parametrize("backward", [False, True])
def test_a_search_that_continues_finds_each_match_once_whatever_stops_it(monkeypatch, backward):
    for seed in range(40):
        chance = Random(seed)
        monkeypatch.setattr(search, "RECORDS_MAX", chance.choice([1, 30, 10_000]))
        monkeypatch.setattr(search, "PAGE_BYTES_MAX", chance.choice([10, 10_000]))
        seen, logs = pages(chance, backward, ordered=False)
        for number, log in logs.items():
            expected = sorted((record.offset for record in log if record.value == b"yes"), reverse=backward)
            assert [message.offset for message in seen if message.partition == number] == expected, seed


@pytest.mark.parametrize("backward", [False, True])
@pytest.mark.parametrize("records_max", [1, 30, 10_000])
def test_partitions_are_merged_by_time_also_across_pauses(monkeypatch, backward, records_max):
    monkeypatch.setattr(search, "RECORDS_MAX", records_max)
    monkeypatch.setattr(search, "SEARCH_S", 600)
    for seed in range(40):
        times = [message.timestamp for message in pages(Random(seed), backward, ordered=True)[0]]
        assert times == sorted(times, reverse=backward), seed


def test_a_search_stops_within_a_window_when_its_time_is_over(monkeypatch):
    monkeypatch.setattr(search, "SEARCH_S", 0)
    log = [Record(offset, 1, None, b"yes") for offset in range(100)]

    def read(wanted, backward):
        return {0: window(log, range(100))}

    found = search.find(read, {0: range(100)}, search.Search(Lens(), False, 10, compiled("yes")))

    assert (found.left, found.stopped) == ({0: range(1, 100)}, True)


def test_headers_count_for_the_size_of_a_page(monkeypatch):
    monkeypatch.setattr(search, "PAGE_BYTES_MAX", 1_000_000)
    log = [Record(offset, 1, None, None, ((b"", None),) * 1000) for offset in range(20)]

    def read(wanted, backward):
        return {0: window(log[wanted[0].start : wanted[0].stop], wanted[0])}

    assert len(search.find(read, {0: range(20)}, search.Search(Lens(), False, 500)).messages) == 2
