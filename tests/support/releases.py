"""This module starts other releases of Odradek, for tests of rolling upgrades and for benches.

The code of the previous release is an archive in `tests/released/`. Any commit of this repository serves too.
"""

import subprocess
import sys
import tarfile
from io import BytesIO
from pathlib import Path

from odradek.core.controller.state import level
from odradek.io.testing import SERVE
from tests.support.peers import cached

ROOT = Path(__file__).parents[2]
PREVIOUS_FORMAT = ROOT / "tests/released" / f"format-{level.OLDEST}"
PREVIOUS_CODE = PREVIOUS_FORMAT / "release.tar.xz"
GIT_TIMEOUT_S = 60

Command = tuple[str, ...]
"""What starts a broker (see `odradek.io.testing.Broker`)."""

PRESENT: Command = SERVE


def previous() -> Command:
    """What starts a broker of the previous release."""
    return earlier(str(PREVIOUS_CODE), Path())


def earlier(release: str, home: Path) -> Command:
    """What starts a broker with the code of a release (see `running`)."""
    return *running(release, home), "odradek.io.main", "serve"


def running(release: str, home: Path) -> Command:
    """`python -m` with the code of a release; a module and its arguments follow.

    `release` is a commit, which is unpacked into `home`, or the path of an archive.  An archive is unpacked into the
    cache of `peers.py`, so that its code is compiled once and not for each test.
    """
    if Path(release).is_file():
        home = cached("release", [Path(release)], lambda into: unpack(Path(release).read_bytes(), into / "odradek"))
    else:
        git = ["git", "-C", str(ROOT), "archive", "--format=tar.gz", "-1", release]
        unpack(subprocess.run(git, stdout=subprocess.PIPE, check=True, timeout=GIT_TIMEOUT_S).stdout, home / "odradek")
    return "env", "PYTHONDONTWRITEBYTECODE=", f"PYTHONPATH={home}", sys.executable, "-P", "-m"


def unpack(archive: bytes, home: Path) -> None:
    """Unpack a tar archive."""
    with tarfile.open(fileobj=BytesIO(archive)) as packed:
        packed.extraction_filter = getattr(tarfile, "data_filter", None)  # Debian 12 has a Python without it.
        packed.extractall(home)
