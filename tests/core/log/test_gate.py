"""Each call in the core that can remove committed records has its row in the table of `core/log/partition/gate.py`."""

import ast
import re
from pathlib import Path

from hypothesis import given
from hypothesis import strategies as st

import odradek.core
from odradek.core.base.offset_ranges import OffsetInterval
from odradek.core.log.files.gap_files import announced_gap, gap_file

CORE = Path(odradek.core.__file__).parent
REMOVING_CALL = re.compile(
    r"(.*\.)?(log\.(reset|truncate|raise_start|advance_start|swap|swap_erased)|store\.delete|_start_at|_reset_to)|DeleteObject"
)

DECISION = "a setting or a request has decided it"
UNCOMMITTED = "the records are not committed, or there are none"
RAFT = "the rules of the metadata quorum apply"
EVIDENCE = "the function or its caller asks the gate"

REMOVALS = {
    "coordinator/history.py": {"log.advance_start": "a later copy of the coordinator's state is committed"},
    "features/mirroring/broker/appending.py": {"log.advance_start": DECISION},
    "features/mirroring/broker/replicas.py": {"log.reset": DECISION},
    "features/tiering/backup/cluster_backup.py": {"DeleteObject": "a newer backup is stored"},
    "features/tiering/backup/janitor.py": {"DeleteObject": DECISION},
    "features/tiering/service.py": {"log.raise_start": DECISION, "log.reset": EVIDENCE},
    "kernel/discards.py": {"store.delete": EVIDENCE},
    "log/partition/log.py": {"_start_at": "DeleteRecords has decided it, or `retention.retained_start` asks the gate"},
    "log/recovery/replay.py": {"log.swap": "a recovery repeats a compaction"},
    "maintenance/compaction/cleaner.py": {"log.swap": DECISION, "log.swap_erased": DECISION},
    "metadata/raft_log.py": {"log.truncate": RAFT, "log.reset": RAFT},
    "metadata/metadata_log.py": {"log.truncate": UNCOMMITTED, "log.advance_start": RAFT},
    "raft/following.py": {"log.truncate": RAFT},
    "raft/raft.py": {"log.reset": RAFT},
    "replica/follower.py": {
        "log.raise_start": DECISION,
        "log.truncate": "`_must_keep` demands an unclean election for committed records",
        "log.reset": EVIDENCE,
        "_reset_to": EVIDENCE,
    },
    "requests/deletion.py": {"log.advance_start": DECISION},
    "trash/trash.py": {"store.delete": DECISION},
}
"""By file, the calls that remove records, each with what lets it pass. A new call needs a decision or evidence."""


def test_no_other_code_removes_records():
    found = {}
    for path in sorted(CORE.rglob("*.py")):
        source = path.read_text()
        if not re.search(r"(reset|truncate|_start|swap|delete|_at|DeleteObject)\(", source):
            continue
        calls = [ast.unparse(node.func) for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Call)]
        if names := {match[2] or match[0] for match in map(REMOVING_CALL.fullmatch, calls) if match}:
            found[str(path.relative_to(CORE))] = names

    assert found == {file: set(calls) for file, calls in REMOVALS.items()}


@given(st.integers(0, 2**62), st.integers(1, 2**62 - 1), st.integers(0, 99_999))
def test_the_name_of_a_gap_file_is_read_back(first, count, partition):
    log, gap = f"{'ab' * 16}-{partition}", OffsetInterval(first, first + count)

    assert announced_gap(gap_file(log, gap)) == (log, gap)


@given(st.text("0123456789-.gap\n٣", max_size=50))
def test_only_a_name_that_a_repair_would_write_announces_a_gap(ending):
    file = f"{'ab' * 16}-{ending}"

    announced = announced_gap(file)

    assert announced is None or gap_file(*announced) == file
