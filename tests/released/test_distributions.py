"""A wheel that is built from the sdist, and installed outside the checkout, serves a real client through `kill -9`."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from confluent_kafka import Producer

from odradek.core.types import VERSION
from odradek.io.testing import Broker
from tests.released.contents_2 import records

ROOT = Path(__file__).parents[2]
PACKAGES = ("core", "io", "sim", "specs")
SHIPPED = (".py", ".pyi", ".pxd", ".typed", ".tla", ".cfg", ".html", ".css", ".js", ".svg")
TIMEOUT_S = 300


def run(*command, cwd, **environment):
    done = subprocess.run(
        command, cwd=cwd, env=os.environ | environment, capture_output=True, text=True, check=False, timeout=TIMEOUT_S
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def distributions(tmp_path_factory):
    """Built from a copy: a build leaves files beside its sources."""
    source = tmp_path_factory.mktemp("source")
    for name in PACKAGES:
        shutil.copytree(
            ROOT / name, source / name, ignore=shutil.ignore_patterns("__pycache__", "*.egg-info", "compiled_*")
        )
    for name in ("pyproject.toml", "setup.py", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, source)
    run(sys.executable, "-P", "-m", "build", "--no-isolation", cwd=source, ODRADEK_BUILD="pure")
    return source / "dist"


def test_a_wheel_has_all_files_and_serves_through_a_kill(distributions, tmp_path):
    site = tmp_path / "site"
    install = ["install", "--no-deps", "--no-index", "--no-build-isolation", "--no-compile", "--no-cache-dir"]
    archive = distributions / f"odradek-{VERSION}-py3-none-any.whl"
    run(sys.executable, "-m", "pip", *install, "--target", site, archive, cwd=tmp_path)
    shipped = [path for name in PACKAGES for path in (ROOT / name).rglob("*") if path.suffix in SHIPPED]
    where = "import odradek.io; print(odradek.io.__file__)"

    assert [path for path in shipped if not (site / "odradek" / path.relative_to(ROOT)).exists()] == []
    assert run(sys.executable, "-c", where, cwd=tmp_path, PYTHONPATH=str(site)).startswith(str(site))
    version = run(
        sys.executable, site / "bin" / "odradek", "version", "--output", "json", cwd=tmp_path, PYTHONPATH=str(site)
    )
    assert json.loads(version)["kernel"] == "interpreted"
    with Broker(
        command=("env", f"PYTHONPATH={site}", sys.executable, str(site / "bin" / "odradek"), "serve")
    ) as broker:
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "log_level": 0})
        producer.produce("orders", b"one", b"key")
        assert producer.flush(60) == 0
        broker.kill()
        broker.start()

        assert broker.ready_line.startswith(f"odradek {VERSION} ready on ")
        assert records(broker.bootstrap_servers, "orders") == [(0, b"key", b"one")]
