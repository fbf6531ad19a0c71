"""Every example of the manual runs, and the runner notices one that is wrong."""

import inspect
from contextlib import ExitStack
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path

import pytest

from tests.docs.examples import NOT_RUN, Page, examples
from tests.docs.markdown import ROOT, blocks

NAMES = ["README.md", *sorted(str(path.relative_to(ROOT)) for path in (ROOT / "docs").rglob("*.md"))]
WITH_EXAMPLES = [name for name in NAMES if examples(name)]


def scenarios(name):
    """The functions in the module for the folder of this page."""
    module = f"tests.docs.scenarios.{Path(name).parent.name or 'top'}"
    found = inspect.getmembers(import_module(module), inspect.isfunction) if find_spec(module) else []
    return {word: value for word, value in found if value.__module__ == module and not word.startswith("_")}


def scenario_of(name):
    return scenarios(name).get(Path(name).stem.lower().replace("-", "_"), Page.serve)


@pytest.mark.parametrize("name", WITH_EXAMPLES)
def test_the_examples_of_a_page_work(name, request):
    if name == "README.md" or "/simulation" in name:
        request.getfixturevalue("one_core")
    with ExitStack() as stack:
        page = Page(name, stack)
        scenario_of(name)(page)
        page.run()


def test_every_scenario_has_a_page_with_examples():
    written = {scenario for name in NAMES for scenario in scenarios(name).values()}

    assert len(written) > 10
    assert written - {scenario_of(name) for name in WITH_EXAMPLES} == set()


@pytest.mark.parametrize(("name", "beginning"), NOT_RUN)
def test_a_reason_not_to_run_is_for_one_block(name, beginning):
    assert sum(block.text.startswith(beginning) for block in blocks((ROOT / name).read_text("utf-8"))) == 1


@pytest.mark.parametrize(
    ("block", "complaint"),
    [
        ("sh\nfalse\ntrue", "this failed"),
        ("sh\nfalse | cat", "this failed"),
        ("sh\nodradek serve --no-such-option", "ended before it was ready"),
        ("console\n$ echo one\ntwo", "`echo one` printed"),
        ("console\n$ seq 2\n1", "`seq 2` printed"),
        ("console\n$ echo one two\none ...", "`echo one two` printed"),
        ("python\nassert 1 == 2", "AssertionError"),
        ("python\ndef test_it():\n    assert 1 == 2", "1 failed"),
        ("yaml\na: b", "name its file"),
    ],
)
def test_a_wrong_example_fails(block, complaint, tmp_path):
    (tmp_path / "page.md").write_text(f"```{block}\n```\n")

    with ExitStack() as stack, pytest.raises(AssertionError, match=complaint):
        Page("page.md", stack, tmp_path).run()


def test_addresses_and_paths_become_those_of_the_session():
    with ExitStack() as stack:
        first, second = Page("README.md", stack).session, Page("README.md", stack).session
        port = 9092 + first.shift

        assert first.shift != second.shift
        assert first.checked("kafka:9092 node2:9092 --http 9092 -n 9092 =/var/lib/x") == (
            f"127.0.0.1:{port} 127.0.0.2:{port} --http {port} -n 9092 ={first.home}/var/lib/x"
        )
        for text in ("true && sudo true", "pip install x", "ls /opt/x", "https://example.invalid/keys"):
            with pytest.raises(AssertionError, match="a test cannot run"):
                first.checked(text)
