"""This module starts earlier releases of Odradek, for tests of rolling upgrades to this one.

Real releases are the archives in `tests/released/`, and any commit of this repository. There is also a made-up one:
`python releases.py serve …` runs the present code as an earlier release. It then has no levels of `odradek.version`,
and one version less of every API that clients use and that has several, so that nodes must agree on what both know.

Invariant: the made-up release differs only in the versions and features that it advertises.
"""

import subprocess
import sys
import tarfile
from io import BytesIO
from pathlib import Path

from odradek.core.controller.brokers.features import FEATURES
from odradek.core.controller.state import level
from odradek.core.wire.registry import APIS, shapes
from odradek.io.testing import SERVE

HERE = Path(__file__)
GIT_TIMEOUT_S = 60

Command = tuple[str, ...]
"""What starts a broker (see `odradek.io.testing.Broker`)."""

MADE_UP: Command = (sys.executable, "-P", str(HERE), "serve")
PRESENT: Command = SERVE


def earlier(release: str, home: Path) -> Command:
    """What starts a broker with the code of a release (see `running`)."""
    return *running(release, home), "odradek.io.main", "serve"


def running(release: str, home: Path) -> Command:
    """`python -m` with the code of a release; a module and its arguments follow.

    `release` is a commit, which is unpacked into `home`, or the path of an archive.  An archive is unpacked into the
    cache of `peers.py`, so that its code is compiled once and not for each test.
    """
    if Path(release).is_file():
        from tests.support.peers import cached  # noqa: PLC0415  As a script, this file cannot import `tests`.

        home = cached("release", [Path(release)], lambda into: unpack(Path(release).read_bytes(), into / "odradek"))
    else:
        git = ["git", "-C", str(HERE.parents[2]), "archive", "--format=tar.gz", "-1", release]
        unpack(subprocess.run(git, stdout=subprocess.PIPE, check=True, timeout=GIT_TIMEOUT_S).stdout, home / "odradek")
    return "env", "PYTHONDONTWRITEBYTECODE=", f"PYTHONPATH={home}", sys.executable, "-P", "-m"


def unpack(archive: bytes, home: Path) -> None:
    """Unpack a tar archive."""
    with tarfile.open(fileobj=BytesIO(archive)) as packed:
        packed.extraction_filter = getattr(tarfile, "data_filter", None)  # Debian 12 has a Python without it.
        packed.extractall(home)


def become_earlier() -> None:
    """Turn this process into the made-up earlier release, by changing the tables of features and APIs before they are
    read."""
    del FEATURES[level.FEATURE]
    for key in APIS:
        shapes(key)  # A class takes its versions from the table when it is imported, and needs all of them.
    for key, api in APIS.items():
        if api.settled > api.lowest and "broker" in api.listeners:
            APIS[key] = api._replace(highest=api.settled - 1, unstable=False)


if __name__ == "__main__":
    from odradek.io.main import main

    become_earlier()
    sys.exit(main(sys.argv[1:]))
