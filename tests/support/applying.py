"""A scenario for `odradek apply` that any Kafka with an authorizer must pass."""

import json
import time

from odradek.io.cli.commands import main

LAG_S_MAX = 60


def write_lines(path, *lines):
    path.write_text("".join(f"{json.dumps(line)}\n" for line in lines))
    return str(path)


def check_applying(brokers, directory, capfd):
    """Create one resource of each kind, and then change them. A cluster may show a change some time after making it."""

    def apply(*options):
        file = write_lines(directory / "cluster.jsonl", *lines)
        code = main(["apply", file, "-b", brokers, "--json", *options])
        rows = map(json.loads, capfd.readouterr().out.splitlines())
        return code, {(row["resource"], row["property"]) for row in rows if row["result"] in ("differs", "failed")}

    def wait_for(expected):
        deadline = time.monotonic() + LAG_S_MAX
        while (outcome := apply()) != expected:
            assert time.monotonic() < deadline, outcome
            time.sleep(0.1)

    (directory / "password").write_text("secret\n")
    configs = {"retention.ms": "3d", "cleanup.policy": "compact, delete", "min.cleanable.dirty.ratio": ".50"}
    topic = {"create": "applied", "partitions": 2, "replicas": 1, "configs": configs}
    quota = {"producer_byte_rate": 1048576}
    lines = [
        topic,
        {"broker": "defaults", "configs": {"log.cleaner.backoff.ms": 14000}},
        {"group": "applied", "configs": {"share.auto.offset.reset": "earliest"}},
        {"user": "applied", "password": {"file": "password"}},
        {"allow": "User:applied", "operations": ["Write", "DescribeConfigs"], "topic": "applied-", "prefixed": True},
        {"quota": quota, "user": "applied", "client": None},
    ]
    code, missing = apply()
    assert (code, len({resource for resource, _ in missing})) == (3, len(lines))
    assert apply() == (3, missing)
    assert apply("--execute") == (0, set())
    wait_for((0, set()))

    topic["partitions"] = 3
    configs["retention.ms"] = "1d"
    quota["producer_byte_rate"] = 1024
    assert apply("--execute") == (1, {("topic applied", "retention.ms")})
    wait_for((3, {("topic applied", "retention.ms")}))
    assert apply("--execute", "--allow-shorter-retention") == (0, set())
    wait_for((0, set()))

    lines[:] = [{"broker": "defaults", "configs": {"log.retention.ms": "1h"}}]
    assert apply("--execute") == (1, {("broker defaults", "log.retention.ms")})

    lines[:] = [{"group": "applied", "configs": {"consumer.session.timeout.ms": 50000}}]
    assert main(["group", "alter", "applied", "-c", "consumer.session.timeout.ms=50s", "-b", brokers]) == 0
    assert capfd.readouterr().out == "Completed updating config for group applied.\n"
    wait_for((0, set()))
