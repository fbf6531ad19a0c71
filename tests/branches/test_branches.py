"""These tests measure the branches of a tiny package, which runs in processes of its own."""

import signal
import subprocess
import sys

import pytest

from tests.branches import measurement

SOURCE = '''\
"""Prices."""
from __future__ import annotations
from typing import TYPE_CHECKING
if TYPE_CHECKING:
    from decimal import Decimal

class Till:
    def declared(self):
        """This body is only a docstring."""

    def total(self, prices):
        """Add the prices."""
        if prices is None:
            return 0
        total = 0
        for price in prices:
            try:
                total += int(price)
            except ValueError:
                break
        else:
            while total > 9:
                total -= 1
        match total:
            case 1 if prices:
                raise LookupError
        return total
'''
NEVER_CALLED = ["shop/till.py:11 Till.total: never called (15 lines)"]
ONLY_NONE = ["shop/till.py:13 Till.total: never false: prices is None (13 lines)"]


class Shop:
    """The package `shop`, with probes."""

    def __init__(self, root):
        self.root = root
        self.flag_file = root / "flags"
        self.sources = [root / "shop/__init__.py", root / "shop/till.py"]
        (root / "shop").mkdir()
        for path, text in zip(self.sources, ("CURRENCY = 'EUR'", SOURCE), strict=True):
            path.write_text(text)
        measurement.mark(root, self.sources, self.flag_file)

    def run(self, code, imports="import os; from shop import till; total = till.Till().total", exit_code=0):
        command = [sys.executable, "-S", "-c", f"{imports}\n{code}"]
        done = subprocess.run(command, cwd=self.root, capture_output=True, text=True, timeout=300, check=False)
        assert done.returncode == exit_code, done.stderr
        return done

    def findings(self):
        return [line for line in measurement.report(self.flag_file) if line.startswith("shop/")]


@pytest.fixture
def shop(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    return Shop(tmp_path)


def test_only_the_outermost_branch_is_listed_but_all_are_counted(shop):
    shop.run("")

    assert shop.findings() == NEVER_CALLED
    assert measurement.report(shop.flag_file)[-1].split() == ["10", "8", "80.0%", "shop"]


def test_a_module_that_was_never_imported_is_one_finding(shop):
    shop.run("", imports="import shop")

    assert shop.findings() == ["shop/till.py:1 <module>: never imported (25 lines)"]


def test_a_finding_says_what_never_happened(shop):
    shop.run("total([2])")

    assert shop.findings() == [
        "shop/till.py:13 Till.total: never true: prices is None (1 line)",
        "shop/till.py:19 Till.total: never caught: ValueError (1 line)",
        "shop/till.py:22 Till.total: never true: total > 9 (1 line)",
        "shop/till.py:25 Till.total: never matched: 1 if prices (1 line)",
    ]


def test_the_branches_of_several_processes_add_up(shop):
    shop.run("total(None), total([])")
    assert "shop/till.py:16 Till.total: always empty: prices (4 lines)" in shop.findings()

    shop.run("total([10]), total([1, 'tea'])", exit_code=1)
    assert shop.findings() == []


def test_a_killed_process_is_measured(shop):
    shop.run("total(None); os.kill(os.getpid(), 9)", exit_code=-signal.SIGKILL)

    assert shop.findings() == ONLY_NONE


def test_a_forked_process_is_measured(shop):
    shop.run("os.wait() if os.fork() else os._exit(total(None))")

    assert shop.findings() == ONLY_NONE


def test_sources_docstrings_and_line_numbers_stay(shop):
    done = shop.run("print(till.__doc__, total.__doc__); total([1])", exit_code=1)

    assert done.stdout == "Prices. Add the prices.\n"
    assert 'till.py", line 26, in total' in done.stderr
    assert shop.sources[1].read_text() == SOURCE


def test_a_process_that_cannot_open_the_flag_file_still_works(shop):
    shop.flag_file.unlink()

    assert shop.run("print(total([2, 3]))").stdout == "5\n"


def test_the_measurement_goes_on_after_pruning(shop):
    shop.run("total([]), total([10])")

    assert measurement.prune(shop.root, shop.sources, shop.flag_file) == 3
    shop.run("total(None), total(['tea'])")

    assert shop.findings() == ["shop/till.py:25 Till.total: never matched: 1 if prices (1 line)"]


def test_a_function_whose_branches_have_all_run_has_its_ordinary_bytecode_after_pruning(shop):
    show_bytecode = "print(total.__code__.co_code)"
    probed = shop.run(f"{show_bytecode}; total(None), total([10]), total([1, 'tea'])", exit_code=1).stdout

    measurement.prune(shop.root, shop.sources, shop.flag_file)
    pruned = shop.run(show_bytecode).stdout
    measurement.restore(shop.sources)

    assert probed != pruned == shop.run(show_bytecode).stdout


def test_restored_bytecode_records_nothing(shop):
    shop.run("")
    measurement.restore(shop.sources)
    shop.run("total(None)")

    assert shop.findings() == NEVER_CALLED


def test_the_report_fails_if_no_probe_has_run(shop):
    with pytest.raises(measurement.NothingMeasured, match="records no branch"):
        shop.findings()
