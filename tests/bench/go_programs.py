"""This module builds the Go programs of the benches, with the modules that `go.mod` and `go.sum` beside it pin."""

from pathlib import Path

from tests.support import go
from tests.support.peers import cached, run, unavailable

MODULE = Path(__file__).parent
LIBRARY = MODULE.parents[1] / "io/libraries/go"


def built(folder: Path) -> Path:
    """Return the path of the program in this folder, and build it if necessary."""
    if reason := go.why_no_go():
        unavailable(reason)

    def build(into: Path) -> None:
        run(["go", "build", "-C", folder, "-buildvcs=false", "-o", into / folder.name], go.BUILD_TIMEOUT_S)

    sources = [*sorted(folder.glob("*.go")), MODULE / "go.sum", *sorted(LIBRARY.rglob("*.go"))]
    return cached(f"go-{folder.name}", sources, build) / folder.name
