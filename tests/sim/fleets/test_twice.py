"""The same seed in two processes with other hash seeds, locales and cores."""

import pytest

from odradek.sim.fleets.twice import divergence, twice


@pytest.mark.parametrize("nodes", [3, 1])
def test_a_seed_takes_the_same_steps_whatever_the_process(capsys, nodes):
    assert twice("7", 12_000, nodes) == 0

    assert "alike: " in capsys.readouterr().out


def test_the_first_line_that_differs_is_found():
    assert divergence(["a", "b", "c"], ["a", "b", "c"]) is None
    assert divergence(["a", "b", "c"], ["a", "x", "c"]) == 1
    assert divergence(["a"], ["a", "b"]) == 1


def test_a_divergence_is_shown_from_both_sides(capsys, monkeypatch):
    def run_in_child(seed, safety_ms, nodes, settings, cores, file):
        file.write_text(f"1 0 n1 started\n2 0 n1 {settings['PYTHONHASHSEED']}\n")

    monkeypatch.setattr("odradek.sim.fleets.twice.run_in_child", run_in_child)

    assert twice("7", 1000) == 2
    told = capsys.readouterr().out
    assert "diverges at line 2" in told
    assert "n1 0\n" in told
    assert "n1 4711\n" in told
