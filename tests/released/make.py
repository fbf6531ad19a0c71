"""Writes data with the installed release, to be kept for all that follow.

    python -m tests.released.make tests/released/format-12

The folder gets the directories of one node that was stopped, of one that was killed, and of three that were stopped,
each with its bucket, a backup, a cluster with held records, an export, a cluster with derived defaults, a converted
quorum and a marked directory, all as archives; `expected.json` with what clients must find in the first four; and the
release itself with its Helm chart, for the tests that upgrade a running cluster of it to the next release.
"""

import json
import shutil
import sys
import tarfile
import tempfile
from pathlib import Path

import odradek.core.types
from odradek.io.testing import Broker, Cluster
from tests.released import derived, exported, held_records, quorums
from tests.released.contents import Found
from tests.released.contents_2 import back_up, restored
from tests.released.contents_3 import BUCKET, restored_from_bucket
from tests.released.contents_5 import config
from tests.released.contents_7 import COPYING_NODE, begin_copy
from tests.released.contents_8 import fill, found

RELEASE, BACKUP, CHART = "release", "backup", "chart"


def make(folder: Path) -> None:
    """Write all that belongs to a format.  Raises FileExistsError where there is one."""
    folder.mkdir()
    with tempfile.TemporaryDirectory() as home:
        expected = keep_single_node(folder, Path(home, "single")) | keep_cluster(folder, Path(home, "cluster"))
        for sample in (held_records, exported, derived):
            pack(folder, sample.NAME, Path(home, sample.NAME), *sample.write(Path(home, sample.NAME)))
        for name, write in ((quorums.CONVERTED, quorums.write_converted), (quorums.MARKED, quorums.write_marked)):
            pack(folder, name, Path(home, name), *write(Path(home, name)))
        shutil.copytree(Path(__file__).parents[2] / "io/deploy/chart", Path(home, CHART))  # This resolves its links.
        pack(folder, CHART, Path(home), CHART)
    packages = Path(odradek.core.types.__file__).parents[1]
    pack(folder, RELEASE, packages, *(str(path.relative_to(packages)) for path in sources(packages)))
    (folder / "expected.json").write_text(json.dumps(expected, indent=1, sort_keys=True) + "\n")


def keep_single_node(folder: Path, home: Path) -> dict[str, Found]:
    """Write the archives of one node and of its backup; returns what must be found in each, and in the bucket alone."""
    expected: dict[str, Found] = {}
    broker = Broker(home=str(home), config=config(home))
    try:
        broker.start()
        fill(broker.bootstrap_servers, replicas=1)
        expected["single-stopped"] = found(broker.bootstrap_servers)
        back_up(broker.bootstrap_servers, home / BACKUP)
        broker.stop()
        pack(folder, "single-stopped", home, "data", BUCKET)
        with Broker() as empty:
            expected[BUCKET] = restored_from_bucket(empty.bootstrap_servers, home / BUCKET)
        broker.start()
        expected["single-killed"] = found(broker.bootstrap_servers)
        broker.kill()
        pack(folder, "single-killed", home, "data", BUCKET)
    finally:
        broker.close()
    with Broker() as empty:
        expected[BACKUP] = restored(empty.bootstrap_servers, home / BACKUP)
    pack(folder, BACKUP, home, BACKUP)
    return expected


def keep_cluster(folder: Path, home: Path) -> dict[str, Found]:
    """Write the archive of three nodes; returns what must be found in it."""
    cluster = Cluster(home=str(home), config=config(home))
    try:
        cluster.start()
        fill(cluster.bootstrap_servers, replicas=len(cluster.nodes))
        expected = found(cluster.bootstrap_servers)
        begin_copy(cluster.bootstrap_servers, Path(cluster.nodes[COPYING_NODE - 1].data_dir))
        cluster.stop()
        pack(folder, "cluster-stopped", home, BUCKET, *(f"{Path(node.home).name}/data" for node in cluster.nodes))
    finally:
        cluster.close()
    return {"cluster-stopped": expected}


def sources(packages: Path) -> list[Path]:
    """The code of the broker and of its commands."""
    return sorted(path for floor in ("core", "io") for path in (packages / floor).rglob("*.py"))


def pack(folder: Path, name: str, root: Path, *paths: str) -> None:
    """Make an archive of files and directories below `root`."""
    with tarfile.open(folder / f"{name}.tar.xz", "w:xz", preset=9) as archive:
        for path in paths:
            archive.add(root / path, path, filter=anonymous)


def anonymous(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    """Remove the owner from an entry of the archive."""
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = "root"
    return entry


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    make(Path(sys.argv[1]))
