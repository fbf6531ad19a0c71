"""The table of all commands, shims and pages that only read, and the rule by which their results are judged.

The rule: a row gives the result that it gives in a healthy cluster, apart from what the user may not see, or else it
names what it lacks.
"""

import re
from typing import NamedTuple

from tests.io.partial.scene import Outcome

WHOLE = r".+"
NAMES = r"\b(?:solo|safe|gone|g\d|x\d|secret-\w+)\b"
NAMES_A_LACK = re.compile(
    r"are not shown: |covers only the|^odradek: |^Error|^Skip getting|not checked|was not saved|hidden|\b2 of 3 nodes"
    r"|Missing from this export: the settings",
    re.IGNORECASE | re.MULTILINE,
)
"""The ways in which a command says that it lacks something. A page does so with any of the notices of its frame."""
CLAIMS_OF_NOTHING = re.compile(
    r"^No (?!response|answer|.*may describe)\w+|none known|is empty|\b0 groups|No transaction hangs"
    r'|"writers": \[\]',
    re.MULTILINE,
)


class Row(NamedTuple):
    """`result` is a pattern for the parts of the output that must not depend on the time or on the state of nodes."""

    line: str
    result: str = WHOLE
    codes: tuple[int, ...] = (0, 200)
    """The exit codes or HTTP statuses of a complete result."""

    def result_of(self, outcome: Outcome, without: str = "\0") -> list[str]:
        """The parts of the result, in any order, except in the lines that have the name `without`."""
        lines = (" ".join(line.split()) for line in outcome.out.splitlines() if without not in line)
        return sorted(part for line in lines for part in re.findall(self.result, line))


def rows(*lines: str, **more) -> list[Row]:
    return [Row(line, **more) for line in lines]


GROUP_TOOL = "kafka-consumer-groups"

ROWS = [
    *rows("topic list", "topic list -v", "topic size solo", "topic size safe --partitions", "topic size solo -o json"),
    Row("topic size", r"^(?:solo|safe|secret-topic) .*"),
    Row("topic describe", r"^Topic: \S+ (?:Partition: \d|.*Configs.*)"),
    *rows("topic describe solo -o json", "topic describe safe -o json", result=r'"client_id": "\w+"|"configs": .'),
    Row("topic delete-records solo --before 1"),
    Row("partition list", r"^[a-z_-]+ \d+"),
    *rows("partition losses", "trash list", "trash list -o json", "trash empty", "trash restore gone", "version"),
    Row("broker list", r"^\d \S+ \S+ \d+"),
    Row("broker connections --by-client", "bookkeeper"),
    *rows("broker describe", "user list", "quota list", "acl list"),
    Row("cluster describe", r"^\d 127\S+|^\d \d+\.\d+\.\S+$|^LeaderId"),
    Row("cluster health", r"^(?:HEALTHY|WARNING|CRITICAL).*", codes=(0, 3)),
    Row("cluster check", r"^(?:NOT )?READY.*|^(?:ok|passed) .*", codes=(3,)),
    *rows("group list", "group list -o json", "group describe g0 g1 g2", "group describe g0 g1 g2 --state"),
    Row("group list --status --watch 0.1", r"^(?:g\d|secret-group) \w+ \d+ \S+"),
    Row("group describe g0 --status --watch 0.1 -o json", r'"topic": "[\w-]+"|"lag": \w+'),
    Row("group explain g0", r"^Group.*|g0"),
    *rows(*(f"group reset-offsets {name} --all-topics --to earliest" for name in ("g0", "g1"))),
    *rows("txn list", "txn list -o json", "txn describe-producers --topic ledger"),
    Row("txn describe x0 x1 x2", r"^x\d"),
    Row("txn find-hanging"),
    *rows("consume solo -o start -e", "sql 'select count(*) from solo'", "apply --export"),
    Row("backup NEW_PATH", r"\d+ topics|\d+ groups"),
    *rows("kafka-topics --list", "kafka-get-offsets --topic solo", "kafka-groups --list", "kafka-acls --list"),
    Row("kafka-topics --describe", r"^Topic: \S+ Partition: \d"),
    Row("kafka-log-dirs --describe", r'"broker": ?\d'),
    Row("kafka-configs --describe --entity-type brokers"),
    *rows(f"{GROUP_TOOL} --list", f"{GROUP_TOOL} --describe --all-groups", "kafka-transactions list"),
    Row("kafka-transactions find-hanging --topic ledger"),
    Row("kafka-broker-api-versions", r"id: \d"),
    Row("/", r"\d+ topics.*|\d+ groups|^(?:g\d|secret-group)"),
    Row("/cluster", r"Broker \d up|Replicas \d+"),
    Row("/connections", "^bookkeeper"),
    Row("/check", r"^\S+ passed"),
    *rows("/broker?id=1", "/broker?id=2", "/broker?id=3", "/users", "/acls", "/quotas", "/mirrors"),
    Row("/topics", r"^(?:solo|safe|secret-topic) \d+ \S+ \S+"),
    Row("/partitions?topic=solo", r"^(?:Messages [\d–]|Size|Recent writers).*"),
    *rows("/settings?topic=ledger", "/messages?topic=ledger", result=r"^Recent writers.*|\d+ messages"),
    Row("/messages?topic=solo&q=order", r"\d+ matches"),
    Row("/message?topic=solo&partition=0&offset=0", "order"),
    Row("/query?sql=select+count(*)+as+n+from+solo", r"^\d+$"),
    *rows("/consumers?topic=solo", "/groups", "/transactions", result=rf"^{NAMES}"),
    Row("/group?group=g0", rf"^{NAMES}-\d"),
    Row("/trash", r"^gone|\d+ B"),
    *rows("/delete-topic?topic=solo", "/purge-topic?topic=solo", result=r"^(?:Messages|Size|Read by) \S+"),
]


NOT_SWEPT = {
    "It changes something. The commands in the simulator meet faults.": (
        *("produce", "export", "restore", "fault add", "fault remove", "txn abort", "group alter", "group delete"),
        "topic clean",
        *("topic create", "topic alter", "topic delete", "topic replay", "topic keep-local", "broker alter"),
        *("cluster rebalance", "cluster add-controller", "cluster remove-controller", "cluster unregister"),
        *("cluster upgrade", "partition reassign", "partition elect", "user create", "user alter", "user delete"),
        *("token create", "token renew", "token expire", "acl add", "acl remove", "quota set", "quota remove"),
        *("mirror run", "mirror promote"),
    ),
    "It needs a second cluster, or a feature that this cluster has not enabled.": (
        *("mirror status", "mirror verify", "fault list", "token list"),
    ),
    "It reads a schema registry or Kafka Connect, or nothing.": (
        *("schema list", "schema show", "schema register", "schema check", "schema config", "schema delete"),
        *("registry", "/schemas", "/schema", "/connectors", "/connector", "/preferences", "/{other}"),
    ),
    "It serves the same reading as a row does, in another format.": (
        *("console", "lag", "/tail", "/download", "/bytes", "/query-download"),
        *("/metrics", "/health/metrics", "/v3/kafka{rest:path}"),
    ),
}
"""The commands and the reading pages that have no row, by the reason."""


def problem_of(row: Row, healthy: Outcome, outcome: Outcome, hidden: str = "\0") -> str:
    """Say how an outcome breaks the rule, or return "". `hidden` is the name of what the user may not describe."""
    claims = set(CLAIMS_OF_NOTHING.findall(outcome.out + outcome.err))
    if unfounded := claims - set(CLAIMS_OF_NOTHING.findall(healthy.out + healthy.err)):
        return f"it claims {sorted(unfounded)}"
    expected, result = row.result_of(healthy, hidden), row.result_of(outcome, hidden)
    if result == expected and outcome.code == healthy.code:
        return ""
    if row.line.startswith("/"):
        shows_a_dash = any("–" in part for part in result)
        says_so = re.search("Not available|Not allowed|not checked|may describe", outcome.out)
        names_a_lack = outcome.err or shows_a_dash or says_so
    else:
        names_a_lack = NAMES_A_LACK.search(f"{outcome.err}\n{outcome.out}")
    return "" if names_a_lack else f"it gives {result} in place of {expected}"
