"""The command `odradek group explain` shows why a group rebalanced, and how long its partitions stood still.

Invariant: text supplied by clients reaches the terminal only with its control characters escaped.
"""

from datetime import datetime

from odradek.io.base.text import shown
from odradek.io.cli.shared.listings import output_option, show_result
from odradek.io.cli.shared.observations import show_observations
from odradek.io.cli.shared.tables import table
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, put
from odradek.io.client.admin.group_history import Explanation, PartitionStandstills, explain_group
from odradek.io.client.admin.notes import ClientNote
from odradek.io.tools.causes.note_sentences import observations_of
from odradek.io.tools.groups.rebalances import Rebalances, summarize

PARTITION_COLUMNS = "TOPIC PARTITION STILL-NOW STANDSTILLS LAST LONGEST TOTAL CAUSE PREVIOUS-OWNER OWNER"


def explain(argv: list[str]) -> int:
    """Run `odradek group explain NAME`, which prints a summary, the group's events and its partitions' standstills."""
    parser = Parser(
        "odradek group explain",
        "Show how often the group rebalanced, why, and because of which member; then which members joined, left, were "
        "late or were fenced, and how long each partition was stalled. The history is in the coordinator's memory: a "
        "restart or a failover empties it.",
        "examples:\n  odradek group explain readers\n  odradek group explain readers -o json | jq '.events[]'",
    )
    parser.add_argument("name", metavar="NAME")
    output_option(parser, "one object with the summary, the events and the partitions")
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    with client(args) as connected:
        history = explain_group(connected, args.name)
    summary = summarize(history)
    if args.output == "json":
        lists = {
            "events": [e._asdict() for e in history.events],
            "partitions": [p._asdict() for p in history.partitions],
            "notes": [_note_fields(note) for note in history.notes],
            "pending_offsets": [offset._asdict() for offset in history.pending_offsets],
        }
        show_result("json", "", **history._asdict() | lists, summary=summary._asdict())
    else:
        put("\n".join([_head(history) + _summary(summary), _events(history), *_partitions(history)]))
        show_observations("group", args.name, [observation for _, observation in observations_of(history.notes)])
    return 0


def _note_fields(note: ClientNote) -> dict[str, object]:
    return note._asdict() | {"numbers": dict(note.numbers), "offsets": [change._asdict() for change in note.offsets]}


def _head(history: Explanation) -> str:
    members = f"{history.members} member{'' if history.members == 1 else 's'}"
    state = (
        f"{history.type}, {history.state}, {members}"
        if history.type
        else "removed, as it has no members and no offsets"
    )
    return shown(f"Group {history.group}: {state}; coordinator {history.coordinator}") + "\n"


def _summary(summary: Rebalances) -> str:
    warning = [("Warning", f"the group {summary.warning}")] if summary.warning else []
    return "".join(f"{label + ':':<12}{shown(text)}\n" for label, text in [*warning, *summary.lines()])


def _events(history: Explanation) -> str:
    if not history.events:
        return "No events are kept: the group has not changed lately, or not since its coordinator took over.\n"
    rows = [(_time(event.at), event.event, event.member, event.text) for event in history.events]
    dropped = f"Earlier events that are no longer kept: {history.dropped}\n" if history.dropped else ""
    return dropped + table(("TIME", "EVENT", "MEMBER", "DETAILS"), rows)


def _time(ms: int) -> str:
    return datetime.fromtimestamp(ms / 1000).astimezone().isoformat(timespec="milliseconds")


def _partitions(history: Explanation) -> list[str]:
    rows = [_row(partition) for partition in history.partitions]
    parts = [table(PARTITION_COLUMNS.split(), rows)] if rows else []
    if history.hidden_partitions:
        parts.append(f"Partitions of topics that you may not describe: {history.hidden_partitions}\n")
    return parts + ["The group has more partitions than its coordinator follows.\n"] * history.partial


def _row(partition: PartitionStandstills) -> tuple[object, ...]:
    ended = [
        _seconds(ms if partition.standstills else None)
        for ms in (partition.last_ms, partition.longest_ms, partition.total_ms)
    ]
    return (
        *partition.place,
        _seconds(partition.still_ms),
        partition.standstills,
        *ended,
        partition.cause,
        partition.previous_owner,
        partition.owner,
    )


def _seconds(ms: int | None) -> str | None:
    return None if ms is None else f"{ms / 1000:.3f}s"
