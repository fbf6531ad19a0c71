"""The scenarios of `docs/using/`."""

import json
import re
import shutil
import time

from odradek.sim.testing.stores.installation import find_postgres
from tests.docs.examples import PAUSE_S
from tests.docs.markdown import ROOT
from tests.docs.scenarios.records import AWKWARD, read, values, write
from tests.sim.testing.databases.cases import require
from tests.support.lake import catalog_properties, configured
from tests.support.waiting import wait_until

DAY_MS = 86_400_000
NUMBERS = r"\d+"
"""In the report on a service, the offsets and counts depend on the release of its client library."""


def getting_started(page):
    page.run()

    assert values(page.session.broker, "orders") == [b"2 teas", b"1 coffee"]


def secure_clients(page):
    """`tests/jvm/test_secure_clients.py` also runs the programs in Java, Go and Node.js."""
    page.run()

    stored = page.shell("odradek consume orders -e --command-config client.properties")
    assert stored == "from confluent-kafka\nfrom kafka-python\n"


def large_messages(page):
    page.serve("--override group.initial.rebalance.delay.ms=0")
    assert "stored" in page.run()

    page.shell("odradek topic create scans; head -c 5000000 /dev/zero | tr '\\0' x | odradek produce scans")
    assert values(page.session.broker, "scans") == [b"x" * 5_000_000]


def retention(page):
    broker = page.session.broker
    page.serve("--override log.retention.check.interval.ms=100")
    now_ms = time.time_ns() // 10**6
    write(broker, "events", [{"value": b"old", "timestamp": now_ms - 4 * DAY_MS}])
    write(broker, "clicks", [{"value": b"%d" % number} for number in range(1002)])

    # The reader waits for the shorter retention before going on to remove it.
    page.step()
    wait_until(lambda: page.shell("odradek consume events -e") == "", "the deletion of the old record", PAUSE_S)
    page.step()
    write(broker, "events", [{"value": b"new"}])
    page.run()

    write(broker, "events", [{"value": b"after the purge"}])
    assert page.shell("odradek consume events -e -f '%o %s'") == "2 after the purge"
    assert page.shell("odradek consume clicks -e") == "1000\n1001\n"

    page.shell("odradek topic create keys -c cleanup.policy=compact")
    write(broker, "keys", [{"key": b"k", "value": b"v"}])
    purge = "odradek topic delete-records keys --before end --execute"
    assert "refused" in page.shell(f"{purge} || echo refused")
    page.shell(f"odradek topic alter keys -c cleanup.policy=compact,delete -c retention.ms=-1; {purge}")
    assert page.shell("odradek consume keys -e") == ""


def iceberg(page):
    configured(page.session.directory, catalog_properties(page.session.directory))
    page.serve()
    page.run()


def integration_tests(page):
    assert re.match(r"127\.0\.0\.1:\d+\n", page.run("A broker or a cluster of your own"))
    assert '{"item":"tea"}' in page.run()


def simulation(page):
    page.varying = [NUMBERS]
    quick = "--untraced --quiet-seconds 3"
    page.replace("--seeds 20", f"--seeds 1 --faults kill --nodes 1 --count 30 {quick}")
    verdict = page.run()

    assert re.search(r"(?s)no proven loss\nchecked: +invoices, for each of 60 inputs.*survived:.*outage:", verdict)
    assert re.search(r"(?s)Data was lost: .*Cause: .* committed past it", verdict)
    assert 'name="seed 0"' in page.shell("cat results.xml")


def failing_seed(page):
    """The reader's clone is a copy of the sources, from which the session imports Odradek."""
    clone = page.session.directory
    for folder in ("core", "traces"):
        shutil.copytree(ROOT / folder, clone / folder)
    (clone.parent / "path/odradek").mkdir(parents=True)
    (clone.parent / "path/odradek/core").symlink_to(clone / "core")
    page.shell("export PYTHONPATH=~/path")
    page.varying = [r"commit +\S+"]

    page.run("Plant a bug")
    assert re.search(r"(?s)rule +FlushedPrefixSurvives.*exit code 2", page.run("Run a seed"))
    assert re.search(r" done +Appended.* send #.*; sync ", page.run("Explain the last steps"))
    page.run("Shrink the plan")
    plan = json.loads((clone / "small.json").read_text())
    assert (len(plan["clients"]), plan["faults"]) == (1, [])
    assert page.run().startswith("ok ")


def simulation_scenarios(page):
    require(find_postgres)
    page.varying = [NUMBERS]
    reports = page.run().split("found it\n")

    advice = ["commit after processing", "commit after processing", "Send an idempotency key", "only after the ack"]
    assert len(reports) == len(advice) + 1
    assert all(re.search(f"Cause: .*{text}", report) for text, report in zip(advice, reports, strict=False))


def fault_injection(page):
    page.run("In Python")
    page.step()

    assert "NOT_ENOUGH_REPLICAS" in page.step()
    assert "NOT_ENOUGH_REPLICAS" not in page.shell("odradek fault list")


def command_line(page):
    broker = page.session.broker
    page.serve()

    page.run("Write records")
    assert re.search(r"time \d{13}, ", page.run("Read records"))

    printed = page.run("Read as a group")
    assert {"hello", "hi", "LAG"} <= set(printed.split())
    assert sorted(page.shell("odradek consume events -g readers -e").split()) == ["hello", "hi"]

    write(broker, "events")
    page.run("Copy a topic")
    original = read(broker, "events")
    assert len(original) == 2 + len(AWKWARD)
    assert read(broker, "copy") == original

    assert {"events", "copy", "local", "*"} <= set(page.run("Profiles").split())


def topics(page):
    page.varying = [r"(?<= )\d+ +\d+$"]  # The size of a batch depends on its timestamps.
    page.serve()

    page.run()

    assert re.search(r"PartitionCount: 6\b.*retention.ms=3600000", page.shell("odradek topic describe orders"))
    assert page.shell("odradek topic list") == "orders\n"


def producers(page):
    page.serve("--override num.partitions=7")

    printed = page.run()

    page.shell("echo alice:shipped | odradek produce orders -K:")
    partitions, keys, stored, headers, _ = zip(*read(page.session.broker, "orders"), strict=True)
    assert printed == "".join(f"stored in partition {partitions[0]} at offset {offset}\n" for offset in (0, 1))
    assert len(set(partitions)) == len(set(keys)) == 1, "the example and the command use the same hash"
    assert stored == (b'{"id": 7, "status": "placed"}', b'{"id": 7, "status": "paid"}', b"shipped")
    assert headers[0] == [("source", b"web")]


def consumers(page):
    page.serve()
    yesterday_ms = time.time_ns() // 10**6 - DAY_MS
    write(page.session.broker, "orders", [{"value": b"old", "timestamp": yesterday_ms}])
    write(page.session.broker, "orders", [{"value": value} for value in (b"tea", b"milk", b"jam")])

    assert re.findall(r"b'(\w+)'", page.step()) == ["old", "tea", "milk"]
    assert page.shell("odradek consume orders -g billing -e") == "jam\n"
    assert page.step() == "1 b'tea'\n2 b'milk'\n3 b'jam'\n"


def consumer_groups(page):
    page.serve()
    page.run("List groups, and see their offsets and lag")
    assert "reports" in page.shell("odradek group describe $(odradek group list) | grep clicks")

    page.run("Reset the offsets of a group")
    assert page.shell("odradek consume clicks -g reports -e") == "5\n"
    assert '"reports"' in page.shell(
        "odradek consume __consumer_offsets -e --value-decoder auto --key-decoder auto -o json"
    )

    page.run()
    assert "reports" not in page.shell("odradek group list")


def transactions(page):
    page.serve("--override transaction.state.log.num.partitions=2")
    page.shell(r"printf 'tea\ncoffee\n' | odradek produce orders")

    page.run()

    assert values(page.session.broker, "invoices") == [b"invoice for tea"]
    assert page.shell("odradek consume orders -g billing -e") == "coffee\n"


def compaction(page):
    page.serve()

    page.run()

    assert "cleanup.policy=compact" in page.shell("odradek topic describe prices")
    assert read(page.session.broker, "prices")[-1][1:3] == (b"coffee", None)


def console(page):
    page.run()

    page.shell("echo two-teas | odradek produce orders")
    assert "two-teas" in page.shell("curl -fsS 'http://127.0.0.1:8080/messages?topic=orders'")
    assert page.shell("curl -fsS http://127.0.0.1:8081/subjects").strip() == "[]"


def schema_validation(page):
    page.run()

    assert page.shell("odradek consume orders -e --decode").strip() == '{"total": 7}'


def kafka_tools(page):
    page.serve()

    page.run()

    assert re.search("PartitionCount: 3.*retention.ms=86400000", page.shell("odradek topic describe events"))
    assert page.shell("odradek consume events -g billing -e -f '%k %v'") == "alice hello"
