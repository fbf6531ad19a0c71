"""These helpers run the shipped alert rules in Prometheus's own rule engine."""

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

RULES_FILE = Path(__file__).parents[2] / "io/deploy/alerts.yml"


def require_promtool() -> None:
    if not shutil.which("promtool"):
        (pytest.fail if os.environ.get("CI") == "true" else pytest.skip)("promtool is not installed")


def run_rule_tests(folder: Path, cases: list[dict[str, object]]) -> None:
    """Assert that the shipped rules pass these unit tests of promtool."""
    (folder / "cases.yml").write_text(json.dumps({"rule_files": [str(RULES_FILE)], "tests": cases}), "utf-8")
    ran = subprocess.run(["promtool", "test", "rules", "cases.yml"], cwd=folder, capture_output=True, check=False)
    assert ran.returncode == 0, (ran.stdout + ran.stderr).decode()
