"""`tests/first` and the README's examples pass on each Python that we name, and with the lowest dependencies.

The Pythons come from conda-forge, which builds them for an old glibc, so they lack some functions of Debian's. The
versions of packages are not pinned here: these tests install what a new user gets today.
"""

import os
import re
import ssl
from functools import partial

import pytest

from tests.docs.output import RENEWING
from tests.shipping.images import DOCKERFILE
from tests.shipping.programs import PACKAGES, ROOT, copy_of_sources, output_of
from tests.support.peers import need

NAMED = re.findall(r"Python :: (3\.\d+)", (ROOT / "pyproject.toml").read_text("utf-8"))
OLDEST, NEWEST = NAMED
UV = next(package for package in PACKAGES.read_text().split() if package.startswith("uv="))
README_TEST = "tests/docs/test_examples.py::test_the_examples_of_a_page_work[README.md]"
TIMEOUT_S = 1500

pytestmark = pytest.mark.timeout(TIMEOUT_S)


class Installation:
    """A new Python from conda-forge, with a copy of the sources and the packages of the extra `test`."""

    def __init__(self, home, python):
        need("micromamba")
        prefix = home / "python"
        output_of("micromamba", "create", "-qy", "--prefix", prefix, "-c", "conda-forge", python, UV)
        of_this_run = ("PYTHON", "PYTEST", "ODRADEK", "VIRTUAL_ENV")
        variables = {name: value for name, value in os.environ.items() if not name.startswith(of_this_run)}
        variables |= {"PATH": f"{prefix}/bin:/usr/bin:/bin", "UV_PYTHON": f"{prefix}/bin/python"}
        variables |= {"ODRADEK_BUILD": "kernel", "UV_HTTP_TIMEOUT": "180"}
        if trusted := ssl.get_default_verify_paths().cafile:  # uv may reach its index through a proxy of this network.
            variables["SSL_CERT_FILE"] = trusted
        source = copy_of_sources(home / "source", "tests")
        self.run = partial(output_of, cwd=source, env=variables, timeout=TIMEOUT_S)
        self.install(".[test]")

    def install(self, *arguments):
        self.run("uv", "pip", "install", "--quiet", *arguments)

    def check(self):
        """With other releases of the dependencies, the simulator may print other details than the README shows. So that
        output is renewed in the copy, and the README's scenario checks the verdicts."""
        for variables, tests in (((), "tests/first"), ((f"{RENEWING}=1",), README_TEST)):
            summary = self.run("env", *variables, "pytest", "-n", "0", "-ra", tests)
            assert " passed" in summary
            assert "SKIPPED" not in summary, summary


def test_the_image_has_a_python_that_the_package_names():
    assert re.search(r"BASE=python:(3\.\d+)", DOCKERFILE.read_text())[1] in NAMED


def test_the_newest_python(tmp_path):
    installation = Installation(tmp_path, f"python>={NEWEST}")
    installation.check()

    assert installation.run("python", "--version").startswith(f"Python {NEWEST}."), "name it in pyproject.toml"


def test_the_oldest_python_with_the_lowest_dependencies(tmp_path):
    installation = Installation(tmp_path, f"python={OLDEST}")
    lowest = ("--upgrade", "--resolution=lowest-direct", "--only-binary=:all:")
    installation.install(*lowest, "-r", "pyproject.toml", "--extra=all")
    lowest_trio = re.search(r'"trio>=([\d.]+)"', (ROOT / "pyproject.toml").read_text("utf-8"))[1]
    assert f"\ntrio=={lowest_trio}" in installation.run("uv", "pip", "freeze")

    installation.check()
