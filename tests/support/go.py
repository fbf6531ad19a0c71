"""This module builds the Go programs in `tests/go/`, with the modules that its `go.mod` and `go.sum` pin."""

import re
import subprocess
from functools import cache
from pathlib import Path

from tests.support.peers import cached, missing, run, unavailable

MODULE = Path(__file__).parents[1] / "go"
BUILD_TIMEOUT_S = 1500


@cache
def why_no_go() -> str | None:
    """Why the program cannot be built here, or None."""
    if reason := missing("go"):
        return reason
    # In the module's folder, `go` downloads the version that go.mod asks for, unless GOTOOLCHAIN forbids it.
    probe = subprocess.run(["go", "list", "-m"], cwd=MODULE, capture_output=True, timeout=BUILD_TIMEOUT_S, check=False)
    wanted = re.findall(r"(?m)^go (\S+)", (MODULE / "go.mod").read_text())[0]
    return f"needs go {wanted} or newer on PATH" if probe.returncode else None


def built(package: str = "", architecture: str = "") -> Path:
    """Return the path of the program in the folder `package`, and build it if necessary. Skips the test without a Go
    that is new enough. `architecture` is a value of GOARCH; the default is that of this machine."""
    if reason := why_no_go():
        unavailable(reason)

    def build(into: Path) -> None:
        command = ["go", "build", "-C", MODULE / package, "-buildvcs=false", "-o", into / "worker"]
        run(["env", f"GOARCH={architecture}", *command], BUILD_TIMEOUT_S)

    sources = sorted((MODULE / package).glob("*.go"))
    return cached(f"go{architecture}", [*sources, MODULE / "go.mod", MODULE / "go.sum"], build) / "worker"
