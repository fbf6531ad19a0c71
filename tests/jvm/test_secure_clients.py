"""The programs of docs/using/secure-clients.md in Java, Go and Node.js log in over TLS, and store their record."""

import os
import shutil
import subprocess
from contextlib import ExitStack

import pytest

from tests.docs.examples import Page
from tests.docs.markdown import ROOT
from tests.support import go, jvm
from tests.support.peers import need, unavailable


@pytest.fixture(scope="module")
def page():
    with ExitStack() as stack:
        page = Page("docs/using/secure-clients.md", stack)
        for heading in ("A cluster to try it with", "Test the credentials first", "Java", "Go", "Node.js"):
            page.run(heading)
        yield page


def java(directory):
    return jvm.java(jvm.jars(), "Connect.java")


def golang(directory):
    if reason := go.why_no_go():
        unavailable(reason)
    for name in ("go.mod", "go.sum"):
        shutil.copy(go.MODULE / name, directory)
    return ["go", "run", "connect.go"]


def node(directory):
    need("node")
    modules = ROOT / "tests/compat/node_modules"
    if not modules.exists():
        unavailable("the npm packages are not installed: run `npm ci` in tests/compat")
    (directory / "node_modules").symlink_to(modules)
    return ["node", "connect.mjs"]


@pytest.mark.parametrize(("language", "prepare"), [("Java", java), ("Go", golang), ("Node.js", node)])
def test_a_program_stores_its_record(page, language, prepare):
    directory = page.session.directory
    variables = os.environ | {"KAFKA_PASSWORD": "change-me"}

    subprocess.run(prepare(directory), cwd=directory, env=variables, check=True, timeout=go.BUILD_TIMEOUT_S)

    assert f"from {language}\n" in page.shell("odradek consume orders -e --profile trial")
