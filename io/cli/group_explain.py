"""The command `odradek group explain`: why a group rebalanced, and how long its partitions stood still.

Knows: the layout of a history.  Does not know: the protocol.
Invariant: texts of clients reach the terminal only with their control characters escaped.
"""

from datetime import datetime

from odradek.io.base.text import shown
from odradek.io.cli.listings import output_option, show_result
from odradek.io.cli.tables import table
from odradek.io.cli.terminal import Parser, client, put, reaching
from odradek.io.client.admin.group_history import Explanation, PartitionStandstills, explain_group

PARTITION_COLUMNS = "TOPIC PARTITION STILL-NOW STANDSTILLS LAST LONGEST TOTAL CAUSE PREVIOUS-OWNER OWNER"


def explain(argv: list[str]) -> int:
    """`group explain NAME`."""
    parser = Parser(
        "odradek group explain",
        "Show which members joined, left, were late or were fenced, why the group rebalanced, and how long each "
        "partition stood still. The history is in the coordinator's memory: a restart or a fail-over empties it.",
        "examples:\n  odradek group explain readers\n  odradek group explain readers -o json | jq '.events[]'",
    )
    parser.add_argument("name", metavar="NAME")
    output_option(parser, "one object with the events and the partitions")
    reaching(parser)
    chosen = parser.parse_args(argv)
    with client(chosen) as connected:
        found = explain_group(connected, chosen.name)
    if chosen.output == "json":
        lists = {"events": [e._asdict() for e in found.events], "partitions": [p._asdict() for p in found.partitions]}
        show_result("json", "", **found._asdict() | lists)
    else:
        put("\n".join([_head(found), _events(found), *_partitions(found)]))
    return 0


def _head(found: Explanation) -> str:
    members = f"{found.members} member{'' if found.members == 1 else 's'}"
    state = f"{found.type}, {found.state}, {members}" if found.type else "removed, as it has no members and no offsets"
    return shown(f"Group {found.group}: {state}; coordinator {found.coordinator}") + "\n"


def _events(found: Explanation) -> str:
    if not found.events:
        return "No events are kept: the group has not changed lately, or not since its coordinator took over.\n"
    rows = [(_time(one.at), one.event, one.member, one.text) for one in found.events]
    dropped = f"Earlier events that are no longer kept: {found.dropped}\n" if found.dropped else ""
    return dropped + table(("TIME", "EVENT", "MEMBER", "DETAILS"), rows)


def _time(ms: int) -> str:
    return datetime.fromtimestamp(ms / 1000).astimezone().isoformat(timespec="milliseconds")


def _partitions(found: Explanation) -> list[str]:
    rows = [_row(one) for one in found.partitions]
    parts = [table(PARTITION_COLUMNS.split(), rows)] if rows else []
    if found.hidden_partitions:
        parts.append(f"Partitions of topics that you may not describe: {found.hidden_partitions}\n")
    return parts + ["The group has more partitions than its coordinator follows.\n"] * found.partial


def _row(one: PartitionStandstills) -> tuple[object, ...]:
    ended = [_seconds(ms if one.standstills else None) for ms in (one.last_ms, one.longest_ms, one.total_ms)]
    return (*one.place, _seconds(one.still_ms), one.standstills, *ended, one.cause, one.previous_owner, one.owner)


def _seconds(ms: int | None) -> str | None:
    return None if ms is None else f"{ms / 1000:.3f}s"
