"""The text format, read back by the parser of Prometheus's Python client."""

import os

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.core.metrics.durations import Durations
from odradek.core.metrics.metric import Kind, Metric, Table
from odradek.io.broker.metrics import process
from odradek.io.broker.metrics.exposition import LINES_AT_ONCE, SECOND, Exposition
from tests.support.scraping import parsed


def of_values(kind, flat=False):
    """Its source is a dictionary from labels to values."""
    figure = Metric("n_total" if kind is Kind.COUNTER else "n", "Help.", lambda one: one[1], kind, "npersec")
    return Exposition([Table(dict.items, ("clientId",), lambda one: (one[0],), each=(figure,))], flat)


def page(exposition, source, second=0):
    return parsed("".join(filter(None, exposition.pieces(source, second * SECOND))))


@given(st.text('"\\\n%s{}=,# né', min_size=1))
def test_any_label_is_read_back_as_it_was(text):
    assert page(of_values(Kind.GAUGE), {text: 1}) == {f"n{{clientId={text}}}": 1}


def test_a_counter_keeps_its_name_in_both_spellings():
    assert page(of_values(Kind.COUNTER), {"a": 3}) == {"n_total{clientId=a}": 3}
    assert page(of_values(Kind.COUNTER, flat=True), {"a": 3}) == {"npersec{clientid=a}": 3}


def test_a_rate_is_that_of_the_last_minute():
    exposition = of_values(Kind.RATE)
    rates = {at: list(page(exposition, {"a": 500 + 10 * min(at, 100)}, at).values()) for at in range(0, 200, 5)}
    assert [rates[at] for at in (0, 5, 100, 130, 160)] == [[], [10], [10], [5], [0]]


def test_a_rate_starts_anew_after_a_page_without_its_counter():
    exposition = of_values(Kind.RATE)
    assert [page(exposition, {"a": value}, at) for at, value in enumerate((1, None, 900))] == [{}, {}, {}]


def test_durations_are_shown_as_seconds_in_buckets_or_as_milliseconds():
    durations = Durations()
    for ms in (1, 1, 100, 50_000):
        durations.add(ms * 1_000_000)
    found = page(of_values(Kind.HISTOGRAM), {"a": durations})
    bounds = ("0.000524288", "0.001048576", "34.359738368", "+Inf")

    assert [found[f"n_bucket{{clientId=a,le={bound}}}"] for bound in bounds] == [0, 2, 3, 4]
    assert (found["n_sum{clientId=a}"], found["n_count{clientId=a}"]) == (50.102, 4)
    assert page(of_values(Kind.TIMES), {"a": durations})["n{clientId=a,quantile=0.75}"] == pytest.approx(100, rel=1 / 8)


def test_a_long_table_is_written_in_short_pieces():
    pieces = of_values(Kind.GAUGE).pieces({str(number): number for number in range(4000)}, 0)
    lines = [piece.count("\n") for piece in pieces if piece]
    assert (max(lines), sum(lines)) == (LINES_AT_ONCE, 4002)


def test_a_system_without_proc_has_the_other_figures_of_the_process(monkeypatch, tmp_path):
    monkeypatch.setattr(process, "PROC", str(tmp_path))
    with open(os.devnull):
        found = page(Exposition(process.TABLES, flat=False), "any source")

    assert "process_resident_memory_bytes" not in found
    assert found["process_open_fds"] > 3
    assert found["odradek_peak_memory_bytes"] > 10_000_000
