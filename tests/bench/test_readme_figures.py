"""`tests.bench.readme` writes the figures of one commit into the manual and the README.

These tests give it made-up trials.
"""

import shutil
import subprocess

import pytest

from tests.bench import readme
from tests.bench.sides import CHECKOUT
from tests.bench.versus import idle, published, rates, windows
from tests.docs.markdown import long_lines

RATES = {"replicated": (300, 900, 800), "sync": (50, 150, 400), "kafka": (100, 200, 400), "kafka-flush": (10, 50, 100)}


def written_section(page=readme.BENCHMARKS):
    blank = windows.Trial(*[3.0] * (len(windows.Trial._fields) - 1))
    results = {row.load: published.Result({}, "") for row in readme.ROWS.values()}
    for row in readme.ROWS.values():
        trial = rates.Trial(1.0, 1.0) if published.LOADS[row.load].startswith("rates") else blank
        by_side = {side: [trial._replace(**{row.field: rate}) for rate in found] for side, found in RATES.items()}
        results[row.load].trials[row.key] = by_side
    measured = readme.Measured([idle.Start(270, 250, 39.2)], results)
    return readme.sections(measured, "0123abcd", "4.4.0")[page]


def git(checkout, *arguments):
    command = ["git", "-C", checkout, "-c", "user.name=Test", "-c", "user.email=test@example.com", *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stdout


@pytest.fixture
def checkout(tmp_path):
    folder = tmp_path / "checkout"
    (folder / "core/log").mkdir(parents=True)
    (folder / "core/log/partition/log.py").write_text("committed = True\n")
    git(folder, "init")
    git(folder, "add", ".")
    git(folder, "commit", "--no-gpg-sign", "-m", "Begin")
    return folder


def test_each_cell_has_the_median_and_the_range_of_the_ratios_within_turns():
    head, _, *rows = (line[2:-2].split(" | ") for line in written_section().splitlines() if line.startswith("|"))

    assert head[1:] == ["`replicated` / Kafka", "`sync` / Kafka that syncs", "`sync` / Kafka"]
    of_rates = ["3.00 (2.00 to 4.50)", "4.00 (3.00 to 5.00)", "0.75 (0.50 to 1.00)"]
    assert [row[1:] for row in rows] == [of_rates] * 9


def test_a_late_failure_loses_no_result_and_the_next_run_measures_only_the_rest(tmp_path, monkeypatch, capsys):
    def measure_only_the_first(loads, quick):
        yield loads[0], published.Result({}, f"the tables of {loads[0]}")
        if loads[1:]:
            raise SystemExit("a client has failed")

    monkeypatch.setattr(published, "measure", measure_only_the_first)
    with pytest.raises(SystemExit):
        readme.results(["readers", "full"], False, tmp_path)
    assert capsys.readouterr().out == "the tables of readers\n\n"

    found = readme.results(["readers", "full"], False, tmp_path)

    assert [result.tables for result in found.values()] == ["the tables of readers", "the tables of full"]


def test_the_section_names_the_start_the_commit_and_the_machine():
    text = written_section()

    words = " ".join(text.split())
    assert "starts in 0.3 s, and takes 39 MB" in words
    assert "at commit 0123abcd" in words
    assert " ".join(readme.terms.processor().split()) in words
    assert long_lines(text) == []


def table_of(section):
    return "\n".join(line for line in section.splitlines() if line.startswith("|"))


def test_the_readme_gets_the_medians_of_both_durabilities_against_the_default_of_kafka():
    _, _, *rows = table_of(written_section(readme.README)).splitlines()

    assert rows == [f"| {title} | 3.00 | 0.75 |" for title in readme.HEADLINE_ROWS]


def test_the_figures_of_the_readme_are_those_of_the_manual():
    section = (CHECKOUT / readme.BENCHMARKS).read_text().split("## Ratios to Apache Kafka\n")[1].split("\n## ")[0]

    assert readme.headline_table(table_of(section)) in (CHECKOUT / readme.README).read_text()


@pytest.mark.parametrize("page", [readme.README, readme.BENCHMARKS])
def test_only_the_section_of_the_figures_is_replaced(page, tmp_path):
    file = shutil.copyfile(CHECKOUT / page, tmp_path / "page.md")
    section = written_section(page)
    before, rest = file.read_text().split(section.splitlines(keepends=True)[0])
    after = rest[rest.index("\n## ") + 1 :]

    readme.write(file, section)

    assert file.read_text() == before + section + after


def test_a_readme_without_the_section_is_refused(tmp_path):
    file = tmp_path / "README.md"
    file.write_text("# Odradek\n")

    with pytest.raises(SystemExit, match="must have one section"):
        readme.write(file, written_section())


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
