"""Power cuts of real ext4 and XFS images under load lose no acknowledged record, with and without a new boot id.

The tests need root, loop devices, and the packages e2fsprogs, xfsprogs, mount and util-linux.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.long.filesystems.trial import HIDDEN_REMOUNT, REBOOT, REMOUNT, Outcome, Trial
from tests.long.filesystems.volume import mount_namespace, require_loop_device, require_private_namespace

ROOT = Path(__file__).parents[3]
UNSHARE = ("unshare", "--mount", "--propagation", "private")
FALSE_ALARMS = ("may be missing", "went-back-in-time", "ends in a broken frame")

pytestmark = [pytest.mark.timeout(900), pytest.mark.expects_errors("the data directory failed")]


def outcome_of(file_system: str, restart: str, nodes: int, cuts: int) -> Outcome:
    if os.geteuid() != 0 or not os.path.exists("/dev/loop-control") or not shutil.which(f"mkfs.{file_system}"):
        pytest.skip(f"this needs root, loop devices and mkfs.{file_system}")
    with tempfile.TemporaryDirectory() as home:
        trial = Trial(file_system, restart, nodes, cuts, home, mount_namespace())
        command = [*UNSHARE, sys.executable, "-m", "tests.long.filesystems.trial", json.dumps(trial)]
        output = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=True, timeout=800).stdout
    return Outcome(*json.loads(output))


@pytest.mark.parametrize("file_system", ["ext4", "xfs"])
@pytest.mark.parametrize(
    ("restart", "nodes", "cuts"),
    [(REBOOT, 1, 6), (REMOUNT, 1, 6), (HIDDEN_REMOUNT, 1, 12), (REBOOT, 3, 3), (REMOUNT, 3, 3)],
)
def test_power_cuts_lose_no_acknowledged_record(file_system, restart, nodes, cuts):
    outcome = outcome_of(file_system, restart, nodes, cuts)

    assert outcome.missing == []
    assert outcome.acknowledged > 500 * cuts
    assert outcome.lossy_cuts > 0
    assert "journaled bytes restored" in outcome.log, "no cut has taken records that only the journal had"
    assert "quarantined" not in outcome.log
    if restart != HIDDEN_REMOUNT:  # A node that cannot see the new mount must allow for damage.
        assert [line for line in outcome.log.splitlines() if any(alarm in line for alarm in FALSE_ALARMS)] == []


def test_a_directory_that_is_not_on_the_volumes_loop_device_is_rejected(tmp_path):
    descriptor = os.open(tmp_path, os.O_RDONLY)
    try:
        with pytest.raises(RuntimeError, match="not on the loop device"):
            require_loop_device(descriptor, tmp_path / "volume.img")
    finally:
        os.close(descriptor)


def test_the_mount_namespace_of_the_tests_is_rejected():
    with pytest.raises(RuntimeError, match="no private mount namespace"):
        require_private_namespace(mount_namespace())
