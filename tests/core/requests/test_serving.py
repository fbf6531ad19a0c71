"""Handlers that are imported with their first request."""

import subprocess
import sys


def test_a_node_is_imported_without_the_code_of_transactions_and_the_messages_of_mirrors() -> None:
    code = "import sys, odradek.core.node, odradek.core.features.metric_tables; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-P", "-c", code], capture_output=True, text=True, check=True).stdout

    assert "odradek.core.features.transactions.apis" in loaded
    assert [name for name in loaded.split() if ".txn" in name or name.endswith("wire.transactions")] == []
    assert "odradek.core.wire.mirrors" not in loaded.split()
