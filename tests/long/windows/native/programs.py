"""This module builds the test of the Go library for Windows."""

import os
import shutil
import subprocess
from pathlib import Path

LIBRARIES = Path(__file__).parents[4] / "io/libraries"
SOURCES = Path(__file__).with_name("libraries")
TIMEOUT_S = 600

GO_TEST_VARIABLE = "WINDOWS_GO_TEST"
"""It names that test if it is built already. Wine has no Go, so Linux builds it."""


def build_go_test(folder: Path) -> Path:
    module = shutil.copytree(LIBRARIES / "go", folder / "go")
    shutil.copy(SOURCES / "cluster_test.go", module)
    program = folder / "cluster_test.exe"
    variables = os.environ | {"GOOS": "windows", "GOARCH": "amd64"}
    command = ["go", "test", "-c", "-vet=off", "-o", program]
    subprocess.run(command, cwd=module, env=variables, timeout=TIMEOUT_S, check=True)
    return program
