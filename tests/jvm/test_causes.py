"""Apache Kafka keeps no notes. Against it, the commands say what the ordinary requests show, and fail nothing."""

import re
import subprocess
import sys

import pytest

from odradek.io.tools.health.findings import DISK_NEARLY_FULL
from tests.compat.incidents import table
from tests.compat.incidents.scene import Stage
from tests.io.web.console.console_scene import ask
from tests.support.waiting import BOUND_S, wait_until

PENDING = "a new member cannot begin to read, because the group's offsets of pending-0 are pending"
WAITING = "at offset 3 of waiting-0: it has the transactional id payout-7"


@pytest.fixture(scope="module")
def stage(kafka):
    """The group `pending` waits for its offsets, and `waiting` for records; each is behind an open transaction."""
    pending, waiting = Stage(kafka, "pending"), Stage(kafka, "waiting")
    try:
        table.hold_offset_in_transaction(pending)
        preview = pending.must("group reset-offsets pending --topic pending --shift-by 1")
        assert "offsets of pending-0 are pending in an open transaction. That stops a new member" in preview
        pending.keep_working(pending.consumer())
        table.open_transaction(waiting)
        wait_until(
            lambda: any(member.assigned for member in pending.admin.describe_group("pending").members), "a member"
        )
        yield pending
    finally:
        pending.close()
        waiting.close()


def test_the_status_of_a_group_names_the_transaction_and_blames_no_record(stage):
    output = stage.must("group describe --status --watch 1 pending waiting")

    assert f"Observed: group pending: {PENDING} in an open transaction; skip no record" in output
    assert re.search(f"Observed: group waiting: .*{WAITING}.*`odradek txn abort payout-7 ", output)
    assert not re.search(f"{table.BLAME}|Warning", output)


def test_the_list_of_groups_has_the_same_reasons(stage):
    output = stage.must("group list --status --watch 1")

    assert re.search(f"ERR +pending-0 STALL: {PENDING}", output)
    assert re.search(f"ERR +waiting-0 STALL: .*{WAITING}", output)


def test_a_topic_has_no_writers_but_its_timestamps_are_examined(stage):
    stage.create(name="ahead", configs={"message.timestamp.after.max.ms": str(2**63 - 1)})
    stage.write(1, topic="ahead", timestamp=2**42)

    output = stage.must("topic describe ahead pending waiting")

    assert "Observed: topic ahead: the record at offset 0 of ahead-0 has a timestamp" in output
    assert "Writer:" not in output


def test_health_is_that_of_the_cluster(stage):
    assert stage.must(f"cluster health --ignore {DISK_NEARLY_FULL.name}").startswith("HEALTHY")


def test_the_monitor_exports_the_causes(stage, kafka):
    options = ["-b", kafka.bootstrap_servers, "--listen", "127.0.0.1:0", "--interval", "0.2"]
    command = [sys.executable, "-P", "-m", "odradek.io.main", "lag", *options]
    causes = {"pending": "pending-offsets", "waiting": "open-transaction"}
    series = [f'odradek_group_cause{{consumergroup="{group}",cause="{cause}"}} 1' for group, cause in causes.items()]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as monitor:
        try:
            url = re.search(r"http://[^,]+", monitor.stdout.readline())[0]
            wait_until(lambda: all(line in ask(f"{url}/metrics").text for line in series), "both causes", 0.5)
        finally:
            monitor.terminate()
        _, log = monitor.communicate(timeout=BOUND_S)

    assert not re.search("Traceback|cannot be read|payout-7", log)
