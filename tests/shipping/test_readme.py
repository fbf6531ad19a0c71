"""The README's first two commands work as printed in a fresh clone, with the newest Python and no compiler."""

import os
import re
import select
import shutil
import signal
import subprocess
from contextlib import suppress

import pytest

from tests.docs.markdown import blocks
from tests.shipping.programs import ROOT, TIMEOUT_S, install_from_conda_forge, output_of

NEWEST_PYTHON = re.findall(r"Python :: (3\.\d+)", (ROOT / "pyproject.toml").read_text("utf-8"))[-1]
SOME_TESTS = "-n 0 -k 'test_getting_started or test_compress'"
"""pytest imports all tests of the first tier, but runs only one with a real client, and those of the codecs."""


@pytest.fixture
def clone(tmp_path):
    """The files of a fresh clone, with the changes that are not committed yet."""
    for name in output_of("git", "ls-files", cwd=ROOT).splitlines():
        (tmp_path / "clone" / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / "clone" / name, follow_symlinks=False)
    return tmp_path / "clone"


@pytest.fixture
def variables(tmp_path):
    """The environment of a new login without a C compiler. The variables that configure pip stay."""
    install_from_conda_forge(tmp_path / "python", f"python={NEWEST_PYTHON}")
    prefixes = ("PYTHON", "PYTEST", "ODRADEK", "VIRTUAL_ENV")
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(prefixes)}
    path = f"{tmp_path}/python/bin:/usr/bin:/bin"
    return inherited | {"PATH": path, "CC": "missing-cc", "PIP_QUIET": "1", "PIP_COMPILE": "0"}


@pytest.mark.timeout(3 * TIMEOUT_S)
def test_the_first_command_starts_a_broker_and_the_second_runs_tests(clone, variables, tmp_path):
    examples = blocks((ROOT / "README.md").read_text("utf-8"))
    serve, run_tests = [block.text for block in examples if block.language == "sh"][:2]
    on_free_port = variables | {"ODRADEK_LISTEN": "127.0.0.1:0"}

    with subprocess.Popen(
        ["sh", "-c", serve], cwd=clone, env=on_free_port, stdout=subprocess.PIPE, text=True, start_new_session=True
    ) as shell:
        try:
            assert select.select([shell.stdout], [], [], TIMEOUT_S)[0], "the command prints nothing"
            assert re.search(r"ready on 127.0.0.1:\d+, data in \S*odradek-data", shell.stdout.readline())
        finally:
            with suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)

    assert " passed" in output_of("sh", "-c", run_tests, cwd=clone, env=variables | {"PYTEST_ADDOPTS": SOME_TESTS})
    check = (clone / ".venv/bin/python", "-P", ROOT / "tests/wheel/installed.py", "pure")
    assert "serves records" in output_of(*check, cwd=tmp_path, env=variables)
