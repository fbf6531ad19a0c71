"""Handlers that are imported with their first request."""

import re
import subprocess
import sys

LOADED_AT_FIRST_USE = r"odradek\.core\.features\.(share_partitions|transactions|mirroring|tiering|telemetry)\."


def test_a_node_is_imported_without_the_code_and_the_messages_of_unused_features() -> None:
    code = "import sys, odradek.core.node, odradek.core.features.metric_tables; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-P", "-c", code], capture_output=True, text=True, check=True).stdout

    assert "odradek.core.features.transactions.apis" in loaded
    assert "odradek.core.wire.transactions" not in loaded.split()
    of_features = {name.rpartition(".")[2] for name in loaded.split() if re.match(LOADED_AT_FIRST_USE, name)}
    assert of_features == {"apis", "feature", "key", "metrics", "broker"}
    assert "odradek.core.wire.mirrors" not in loaded.split()
