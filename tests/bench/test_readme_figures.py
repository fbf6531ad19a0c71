"""`tests.bench.readme` writes the figures of one commit into the manual and the README.

These tests give it made-up trials.
"""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.bench import figures, readme
from tests.bench.sides import CHECKOUT
from tests.bench.suite import trials as suite
from tests.bench.versus import fairness, idle, listings, published, rates, windows
from tests.docs.markdown import long_lines

VALUES = {"replicated": (300, 900, 800), "sync": (50, 150, 400), "kafka": (100, 200, 400), "kafka-flush": (10, 50, 100)}
VALUES[published.LAST_RELEASE] = VALUES["sync"]
VALUES[published.COMPILED] = (40, 100, 400)
TRIALS = {"idle": idle.Start, "listings": listings.Trial, "rates": rates.Trial}


SUITE_VALUES = dict(zip(suite.SIDES, (10, 20, 50, 40), strict=True))


def made_up_trial(kind, value, **conditions):
    conditions = {"jit_percent": 1, "sent_per_received": 1} | conditions
    return kind(*(conditions.get(field, value) for field in kind._fields))


def made_up_run(sync_factor=1, **conditions):
    """A run of the real loads and sides, in which each figure of a trial has one of `VALUES`."""
    by_side = {side: [made_up_trial(suite.Trial, value)] for side, value in SUITE_VALUES.items()}
    run = {published.SUITE: published.Result({row.key: by_side for row in figures.SUITE_ROWS.values()}, "")}
    for load in published.LOADS:
        options = published.options_of(load, quick=False, compiled=Path("build"))
        kind = TRIALS.get(options.measure, windows.Trial)
        by_side = {}
        for side in options.sides:
            factor = sync_factor if side == "sync" else 1
            by_side[side] = [made_up_trial(kind, value * factor, **conditions) for value in VALUES[side]]
        keys = [f"produce {load}", f"consume {load}"] if options.measure == "rates" else [load]
        run[load] = published.Result(dict.fromkeys(keys, by_side), "")
    return run


def written(page=readme.BENCHMARKS):
    return readme.pages([made_up_run(), made_up_run(4), made_up_run(2)], "0123abcd", "4.4.0")[page]


def table_of(page, heading):
    section = page.partition(f"# {heading}\n")[2].partition("\n#")[0]
    return "\n".join(line for line in section.splitlines() if line.startswith("|"))


def cells(table):
    return [line[2:-2].split(" | ") for line in table.splitlines() if not line.startswith("|---")]


def git(checkout, *arguments):
    command = ["git", "-C", checkout, "-c", "user.name=Test", "-c", "user.email=test@example.com", *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stdout


@pytest.fixture
def checkout(tmp_path):
    folder = tmp_path / "checkout"
    (folder / "core/log/partition").mkdir(parents=True)
    (folder / "core/log/partition/log.py").write_text("committed = True\n")
    git(folder, "init")
    git(folder, "add", ".")
    git(folder, "commit", "--no-gpg-sign", "-m", "Begin")
    return folder


def test_a_ratio_has_the_median_and_the_range_of_separate_runs():
    head, *rows = cells(table_of(written(), figures.RATIOS_HEADING))

    assert head[1:] == [
        "`replicated` / Kafka",
        "`sync` / Kafka that syncs",
        "`sync` / Kafka",
        "`sync`, compiled / Kafka",
    ]
    assert [row[1:] for row in rows] == [["3.00", "8.00 (4.00 to 16.00)", "1.50 (0.75 to 3.00)", "0.50"]] * 8


def test_a_figure_stands_beside_those_of_kafka_and_of_the_last_release():
    head, first, *_ = cells(table_of(written(), "Small traffic"))

    assert head[1:] == ["Kafka", "Odradek, `sync`", "`sync`, compiled", "`sync` / release 0.11.0"]
    assert first[1:] == ["200", "300 (150 to 600)", "100", "2.00 (1.00 to 4.00)"]


def test_a_compiled_figure_stands_only_where_all_runs_agree_that_it_differs():
    runs = [made_up_run(), made_up_run(0.5)]
    for run in runs:
        by_side = run["partitions"].trials["partitions"]
        by_side[published.COMPILED] = [trial._replace(p99_ms=1) for trial in by_side[published.COMPILED]]

    tables = figures.tables(runs)

    head, *rows = cells(tables["Many clients"])
    assert [row[head.index(figures.COMPILED_COLUMN)] for row in rows] == [figures.NO_CLEAR_CHANGE] * 5 + ["1"]
    assert [heading for heading in figures.TABLES if figures.COMPILED_COLUMN in tables[heading]] == ["Many clients"]


@pytest.mark.parametrize(
    ("conditions", "why_not"),
    [({"jit_percent": 3}, fairness.NOT_WARM), ({"sent_per_received": 1.3}, fairness.FELL_BEHIND)],
)
def test_nothing_is_compared_with_a_kafka_that_is_cold_or_falls_behind(conditions, why_not):
    fair, unfair = [made_up_run(), made_up_run(2)], made_up_run(100, **conditions)

    def kafka_and_ratio(runs):
        head, rate, *_ = cells(figures.headline_tables(runs)[figures.FULL_HEADING])
        return rate[head.index("Kafka")], rate[head.index(figures.TO_KAFKA)]

    assert kafka_and_ratio([*fair, unfair]) == kafka_and_ratio(fair) == ("200", "1.12 (0.75 to 1.50)")
    assert kafka_and_ratio([fair[0], unfair]) == (why_not, why_not)
    assert why_not in windows.tables("full", unfair["full"].trials["full"])


def test_the_figures_of_the_readme_are_published_without_the_other_loads():
    runs = [{load: made_up_run()[load] for load in published.HEADLINE_LOADS}] * 2

    texts = readme.pages(runs, "0123abcd", "4.4.0")

    before = (CHECKOUT / readme.BENCHMARKS).read_text()
    others = f"# {readme.MEASUREMENT_HEADING}"
    assert texts[readme.BENCHMARKS].partition(others)[2] == before.partition(others)[2]
    assert "| 30 tests with Java, s | 10 | 50 | 40 | 0.25 | 0.50 |" in texts[readme.BENCHMARKS]
    assert "| 30 tests with Java, s | 10 | 50 | 40 |" in texts[readme.README]
    assert list(figures.regressions(runs)) == []


def test_an_installation_with_a_compiled_request_path_is_refused(monkeypatch):
    monkeypatch.setattr("sys.argv", ["readme"])
    monkeypatch.setattr(readme.signal, "signal", lambda *_: None)
    monkeypatch.setattr(readme, "chosen_build", object)

    with pytest.raises(SystemExit, match="this installation is compiled"):
        readme.main()


def test_every_load_is_published_and_no_quantity_twice():
    rows = [
        row for table in (figures.SUITE_ROWS, figures.FULL_ROWS, *figures.TABLES.values()) for row in table.values()
    ]

    assert {row.load for row in rows} == set(published.ALL_LOADS)
    assert len(set(rows)) == len(rows)


def test_a_figure_is_reported_only_if_it_is_worse_than_the_last_release_by_more_than_its_range():
    doubled = list(figures.regressions([made_up_run(2), made_up_run(2.2)]))

    assert "Small traffic, µs for a record: 2.10 (2.00 to 2.20) times that of 0.11.0" in doubled
    assert [line for line in doubled if "records/s" in line] == []
    assert any("records/s" in line for line in figures.regressions([made_up_run(0.5), made_up_run(0.6)]))
    assert list(figures.regressions([made_up_run(0.9), made_up_run(1.5)])) == []


def test_a_late_failure_loses_no_result_and_the_next_run_measures_only_the_rest(tmp_path, monkeypatch, capsys):
    def measure_only_the_first(loads, quick, compiled):
        yield loads[0], published.Result({}, f"the tables of {loads[0]}")
        if loads[1:]:
            raise SystemExit("a client has failed")

    monkeypatch.setattr(published, "measure", measure_only_the_first)
    with pytest.raises(SystemExit):
        readme.measured_run(["readers", "full"], False, tmp_path, tmp_path)
    assert capsys.readouterr().out == "the tables of readers\n\n"

    found = readme.measured_run(["readers", "full"], False, tmp_path, tmp_path)

    assert [result.tables for result in found.values()] == ["the tables of readers", "the tables of full"]


def test_the_page_names_the_commit_the_runs_and_the_machine():
    text = written()

    words = " ".join(text.split())
    assert "at commit 0123abcd" in words
    assert "the median of 3 separate runs" in words
    assert " ".join(readme.terms.processor().split()) in words
    assert long_lines(text) == []


def test_the_command_replaces_every_figure_and_commit():
    before = (CHECKOUT / readme.BENCHMARKS).read_text()
    after = written()

    def figures_in(text):
        return {line for line in text.splitlines() if re.match(r"\| [^|]+ \| [\dn]", line)}

    assert len(figures_in(before)) > 20
    assert figures_in(before) & figures_in(after) == set()
    assert re.findall(r"commit\s+([0-9a-f]{8})", after) == ["0123abcd"] * 2
    assert re.findall(r"(?m)^#.*", after) == re.findall(r"(?m)^#.*", before)


def test_the_readme_has_the_suite_the_start_the_memory_and_the_cluster_with_its_delay():
    _, *rows = cells(table_of(written(readme.README), "Figures"))

    assert rows == [
        *([title, "10", "50", "40"] for title in figures.SUITE_ROWS),
        *([title, "1.50", "1", ""] for title in figures.README_RATIOS.values()),
    ]
    assert long_lines(written(readme.README)) == []


def test_the_figures_of_the_readme_are_those_of_the_manual():
    page = (CHECKOUT / readme.BENCHMARKS).read_text()
    of_manual = figures.readme_table(table_of(page, figures.SUITE_HEADING), table_of(page, figures.FULL_HEADING))

    shown = table_of((CHECKOUT / readme.README).read_text(), "Figures").splitlines()[2:]

    assert len(shown) >= len(figures.README_RATIOS)
    assert [line for line in shown if line not in of_manual] == []


def test_only_the_table_of_the_section_is_replaced():
    page = "## A\n\n| a |\n\n## B\n\nText.\n\n| b |\n| c |\n\nMore.\n"

    assert readme.replaced(page, "B", readme.TABLE_PATTERN, "| d |") == page.replace("| b |\n| c |", "| d |")


@pytest.mark.parametrize("page", ["# Odradek\n", "## Figures\n\nText.\n\n## Next\n\n| a |\n"])
def test_a_page_without_the_table_is_refused(page):
    with pytest.raises(SystemExit, match='must have a section "Figures"'):
        readme.replaced(page, "Figures", readme.TABLE_PATTERN, "| b |")


def test_a_clean_checkout_gives_its_commit(checkout, tmp_path):
    package = shutil.copytree(checkout / "core", tmp_path / "package/core").parent

    assert readme.measured_commit(checkout, package) == git(checkout, "rev-parse", "HEAD")[:8]


@pytest.mark.parametrize("name", ["core/log/partition/log.py", "core/untracked.py"])
def test_a_checkout_with_changes_is_refused(checkout, name):
    (checkout / name).write_text("committed = False\n")

    with pytest.raises(SystemExit, match=name):
        readme.measured_commit(checkout, checkout)


def test_a_package_with_other_sources_is_refused(checkout, tmp_path):
    package = shutil.copytree(checkout / "core", tmp_path / "package/core").parent
    (package / "core/log/partition/log.py").write_text("committed = False\n")

    with pytest.raises(SystemExit, match="is not the file of this checkout"):
        readme.measured_commit(checkout, package)
