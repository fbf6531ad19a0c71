"""The memory limit of a process is the lowest one of its control group and that group's ancestors."""

import pytest

from odradek.io.base.container import memory_limit

HIDDEN_LIMIT = "hierarchical_memory_limit "


@pytest.mark.parametrize(
    ("membership", "files", "limit"),
    [
        ("0::/", {"memory.max": "134217728\n"}, 134217728),
        ("0::/", {"memory.max": "max\n"}, None),
        ("0::/a/b", {"a/memory.max": "500", "a/b/memory.max": "max", "a/c/memory.max": "1"}, 500),
        ("0::/a", {"a/memory.max": "500", "a/memory.high": "400"}, 400),
        ("4:memory:/docker/1f\n0::/", {"memory/memory.limit_in_bytes": "300"}, 300),
        ("4:cpu,memory:/a", {"memory/a/memory.limit_in_bytes": "9223372036854771712"}, None),
        ("4:memory:/task/a", {"memory/memory.stat": "rss 1\nhierarchical_memory_limit 200\ntotal_rss 1\n"}, 200),
        ("4:memory:/a", {"memory/memory.limit_in_bytes": "300", "memory/memory.stat": HIDDEN_LIMIT + "400"}, 300),
        ("4:memory:/a", {"memory/memory.stat": HIDDEN_LIMIT + "9223372036854771712\nrss 1\n"}, None),
        ("4:memory:/a", {"memory/memory.limit_in_bytes": "300", "memory/memory.stat": HIDDEN_LIMIT + "?"}, 300),
        ("nonsense", {}, None),
    ],
)
def test_the_limit_is_found_in_both_versions_of_control_groups(tmp_path, membership, files, limit):
    texts = {"proc/self/cgroup": membership + "\n"} | {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    for name, text in texts.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert memory_limit(str(tmp_path)) == limit


def test_a_system_without_control_groups_has_no_limit(tmp_path):
    assert memory_limit(str(tmp_path)) is None
