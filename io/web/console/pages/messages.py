"""These pages show messages: a list, its live tail, its download, a single message, and the bytes of a key or value.

This module turns the query of a URL into a search; `console/search.py` reads the records.

A search that pauses before its page is full goes on in further requests of the page's script. These have the `cursor`
at which it paused, and in `shown` the number of messages that the page has so far. So the server keeps nothing for a
search, and does no work for a user who has left.

Invariant: the query holds all the state of a search, so its link can be shared. No reader joins a consumer group.
"""

import re
from collections.abc import Iterator, Mapping
from functools import partial
from typing import NamedTuple

from starlette.responses import Response, StreamingResponse

from odradek.io.client import Client, Topic, TopicPartition
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.web.console.contents import VIEWS, Lens, Message
from odradek.io.web.console.decoding import DECODERS, page_lens, topic_decoders
from odradek.io.web.console.downloads import CSV_HEAD, csv_lines, json_lines
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.filters import Calendar, compiled
from odradek.io.web.console.outcomes import Outcomes, committed_among
from odradek.io.web.console.pages.topics import is_other_topic, observed, topic_of
from odradek.io.web.console.previews import field_columns, letter_source, suggestions
from odradek.io.web.console.replayed import Position, Sending
from odradek.io.web.console.search import ALL_TIMES, Found, Search, find
from odradek.io.web.console.visit import FAILURES, INT32_MAX, INT64_MAX, TOPIC_ID, Visit
from odradek.io.web.console.windows import Ranges, windows

ORIGINS = {"newest": "Newest first", "oldest": "Oldest first", "offset": "From offset", "time": "From time"}
ISOLATIONS = {"all": "All messages", "committed": "Committed only"}
FORMATS = {"jsonl": ("application/x-ndjson", b"", json_lines), "csv": ("text/csv", CSV_HEAD, csv_lines)}
LIMIT, LIMIT_MAX = 50, 500
DOWNLOAD_STEP = 10_000
LATER_OFFSETS_MAX = 10_000
"""A search also reads what follows the first message after its period, if that is no more, or if the visitor asks."""
READ_UNCOMMITTED = False
"""The argument `committed` of `windows` that returns the records of open and aborted transactions too."""
POSITION = re.compile(r"([0-9]{1,10})\.([0-9]{1,19})")


class Plan(NamedTuple):
    """The search that the query of a URL describes, with the offsets that it covers."""

    topic: str
    committed: bool
    search: Search
    whole: dict[int, range]
    """The offsets of the whole search, by partition."""
    ahead: dict[int, range]
    """The offsets that earlier pages have not read, by partition."""
    offline: list[int]
    """The partitions that cannot be read because they have no leader."""
    pins: dict[str, int | str]
    """The parameters that keep the meaning of a link with a cursor: the topic's id, and absolute times for those that
    are relative to now."""
    unsearched: int = 0
    """The offsets that are left out of `whole`, from the first message after the period on. If timestamps are out of
    order, some of them may be in the period."""


def browse(visit: Visit) -> Response:
    topic = topic_of(visit)
    visit.query.pop("shown", None)
    page = partial(
        visit.render, "messages", topic=topic, origins=ORIGINS, views=VIEWS, decoders=DECODERS, isolations=ISOLATIONS
    )
    try:
        columns = field_columns(visit.text("columns"))
        plan = _plan(visit, topic)
        shown = visit.number("shown", 0, plan.search.limit - 1, 0)
        rest_of_page = plan.search._replace(limit=plan.search.limit - shown)
        found = _marked(visit, plan._replace(search=rest_of_page), _before_until(visit, plan))
        if visit.text("until"):  # The next page goes on beyond it.
            found = found._replace(
                left=_from(plan.ahead, _fronts(found.left, plan.search.backward), plan.search.backward)
            )
        letters = _letter_positions(visit, found.messages)
        sendings = sendings_of(visit, topic, letters)
    except FAILURES as error:
        return page(failure=error, found=None)
    backward = plan.search.backward
    return page(
        observed=observed(visit, topic) if visit.query.keys() == {"topic"} else None,  # A search does not wait for it.
        plan=plan,
        found=found,
        shown=shown,
        columns=columns,
        letters=letters,
        sendings=sendings,
        suggestions=suggestions(found.messages, columns),
        total=_count(plan.whole),
        left=_count(found.left),
        here=_cursor(plan.ahead, backward),
        onward=_cursor(found.left, backward),
    )


def tail(visit: Visit) -> Response:
    """Render one update of the live tail: the newest messages after the offsets that the browser has already seen. If
    more arrived than fit on a page, the older ones are left out."""
    topic = topic_of(visit)
    is_recreated = is_other_topic(visit, topic)
    if is_recreated:
        visit.given["cursor"] = ""
    plan = _plan(visit, topic)
    seen = _positions(visit)
    new = {number: log[max(0, seen.get(number, 0) - log.start) :] for number, log in plan.whole.items()}
    found = _marked(visit, plan, new)
    onward = _written(seen | {number: log.stop for number, log in plan.whole.items()})
    columns = field_columns(visit.text("columns"))
    return visit.render(
        "tail",
        topic=topic,
        plan=plan,
        columns=columns,
        found=found,
        onward=onward,
        skipped=_count(found.left),
        is_recreated=is_recreated,
    )


def download(visit: Visit) -> Response:
    """Stream one page, or all matches up to the current ends of the logs, as a file. A file cannot mark its
    messages, so it has only the committed ones.

    A failure on the way breaks the connection, so the browser does not take a partial file for a complete one.
    """
    topic = topic_of(visit)
    suffix = visit.choice("format", FORMATS)
    everything = visit.choice("scope", ("page", "all")) == "all"
    media_type, head, lines = FORMATS[suffix]
    plan = _plan(visit, topic)
    if everything and plan.offline:
        raise Rejected(f"Partition {plan.offline[0]} has no leader: download the other partitions one by one.", 503)
    ranges = plan.whole if everything else _before_until(visit, plan)
    complete = everything or bool(visit.text("until"))
    if complete:
        plan = plan._replace(search=plan.search._replace(limit=DOWNLOAD_STEP))

    def parts(found: Found) -> Iterator[bytes]:
        yield head + lines(topic.name, found.messages)
        while complete and _count(found.left):
            visit.renew()
            found = _committed(visit, plan, found.left)
            yield lines(topic.name, found.messages)

    first = _committed(visit, plan, ranges)
    return StreamingResponse(parts(first), media_type=media_type, headers=_saved_as(f"{topic.name}.{suffix}"))


def single(visit: Visit) -> Response:
    topic = topic_of(visit)
    message, log = message_of(visit, topic, _lens(visit, topic))
    sendings = sendings_of(visit, topic, _letter_positions(visit, [message]))
    return visit.render(
        "message", topic=topic, message=message, log=log, views=VIEWS, decoders=DECODERS, sendings=sendings
    )


def raw(visit: Visit) -> Response:
    topic = topic_of(visit)
    part = visit.choice("part", ("value", "key"))
    message, _ = message_of(visit, topic, _lens(visit, topic))
    content = message.key if part == "key" else message.value
    suffix = "json" if content.structured else "txt" if content.kind == "text" else "bin"
    name = f"{topic.name}-{message.partition}-{message.offset}-{part}.{suffix}"
    return Response(content.data, media_type="application/octet-stream", headers=_saved_as(name))


def message_of(visit: Visit, topic: Topic, lens: Lens) -> tuple[Message, range]:
    """The message that the query names, and the offsets of its partition.  With `near`, the next one that exists."""
    number = visit.number("partition", 0, len(topic.partitions) - 1)
    offset = visit.number("offset", 0, INT64_MAX)
    near = visit.choice("near", ("exact", "before", "after"))
    with visit.client() as client:
        logs = _logs(client, [TopicPartition(topic.name, number)], committed=False)
        ranges = logs if near == "before" else _from(logs, {number: offset}, backward=False)
        ranges = ranges if near == "after" else _from(ranges, {number: offset + 1}, backward=True)
        outcomes = Outcomes(topic.name)
        read = partial(windows, client, topic.name, READ_UNCOMMITTED, note=outcomes.note)
        messages = outcomes.mark(client, find(read, ranges, Search(lens, near == "before", 1)).messages)
    log = logs[number]
    if not messages:
        reason = f"it has offsets {log.start} to {log.stop - 1}" if log else "it is empty"
        reason = "compaction removed it, or the offset marks the end of a transaction" if offset in log else reason
        raise Rejected(f"Partition {number} of {topic.name} has no message at offset {offset}: {reason}.", 404)
    return messages[0], log


def sendings_of(visit: Visit, topic: Topic, positions: list[Position]) -> dict[Position, Sending]:
    """How the letters at these positions were sent before. The group of a replay has no members."""
    if not positions:
        return {}
    snapshot = visit.backend.watch.recent()
    readers = snapshot.topics[topic.name].groups if topic.name in snapshot.topics else ()
    groups = [name for name in readers if not snapshot.groups[name].members]
    with visit.client() as client:
        sendings = visit.backend.replayed.among(client, topic, groups, positions)
    # Teams may share a dead-letter topic, and send its records to topics that the others may not describe.
    return {
        position: sending if sending.target in snapshot.topics else sending._replace(target="another topic")
        for position, sending in sendings.items()
    }


def _letter_positions(visit: Visit, messages: list[Message]) -> list[Position]:
    custom = visit.options.letter_headers
    return [(message.partition, message.offset) for message in messages if letter_source(message, custom)]


def _find(visit: Visit, plan: Plan, ranges: Ranges) -> Found:
    with visit.client() as client:
        return find(partial(windows, client, plan.topic, plan.committed), ranges, plan.search)


def _marked(visit: Visit, plan: Plan, ranges: Ranges) -> Found:
    """Read one page of messages, and mark each message whose transaction was aborted, is still open, or has an unknown
    result."""
    if plan.committed:
        return _find(visit, plan, ranges)
    outcomes = Outcomes(plan.topic)
    with visit.client() as client:
        found = find(partial(windows, client, plan.topic, READ_UNCOMMITTED, note=outcomes.note), ranges, plan.search)
        return found._replace(messages=outcomes.mark(client, found.messages))


def _before_until(visit: Visit, plan: Plan) -> dict[int, range]:
    """The offsets from the link's cursor up to its `until`, if it has that. A partition added since has none."""
    until = _positions(visit, "until")
    if not until:
        return plan.ahead
    backward = plan.search.backward
    return _from(plan.ahead, _fronts(plan.ahead, backward) | until, not backward)


def _committed(visit: Visit, plan: Plan, ranges: Ranges) -> Found:
    """Read one page of messages, without those of aborted and open transactions."""
    found = _marked(visit, plan, ranges)
    with visit.client() as client:
        return found._replace(messages=committed_among(client, plan.topic, found.messages))


def _plan(visit: Visit, topic: Topic) -> Plan:
    if visit.text("cursor") and is_other_topic(visit, topic):
        raise Rejected(f"These messages are gone: topic {topic.name} was deleted and created again.", 410)
    origin = visit.choice("from", ORIGINS)
    committed = visit.choice("isolation", ISOLATIONS) == "committed"
    only = visit.number("partition", 0, len(topic.partitions) - 1, -1)
    limit = visit.number("limit", 1, LIMIT_MAX, LIMIT, label="Page size")
    summary = visit.backend.watch.latest.topics.get(topic.name)
    record_bytes = summary.size // summary.records if summary and summary.size and summary.records else INT32_MAX
    times = _times(visit, origin)
    starts = [times[name] for name in ("at", "earliest") if name in times]
    period = range(max(starts, default=ALL_TIMES.start), times.get("latest", ALL_TIMES.stop - 1) + 1)
    wanted = compiled(visit.text("q"), Calendar(visit.parse_time, visit.parse_last_time, visit.zone))
    search = Search(_lens(visit, topic), origin == "newest", limit, wanted, record_bytes, period)
    chosen = [partition for partition in topic.partitions if only in (-1, partition.number)]
    partitions = [TopicPartition(topic.name, partition.number) for partition in chosen if partition.leader >= 0]
    with visit.client() as client:
        whole = _logs(client, partitions, committed)
        if origin == "offset":
            whole = _from(whole, dict.fromkeys(whole, visit.number("at", 0, INT64_MAX, label="Offset")), backward=False)
        if starts:
            whole = _from(whole, _first_offsets(client, partitions, period.start), backward=False)
        unsearched = 0
        if "latest" in times and not visit.text("later"):
            earlier = _from(whole, _first_offsets(client, partitions, min(period.stop, INT64_MAX)), backward=True)
            if (later := _count(whole) - _count(earlier)) > LATER_OFFSETS_MAX:
                whole, unsearched = earlier, later
    ahead = _from(whole, _positions(visit), search.backward)
    offline = [partition.number for partition in chosen if partition.leader < 0]
    relative = {name: ms for name, ms in times.items() if visit.text(name).strip().startswith(("-", "now"))}
    return Plan(
        topic.name, committed, search, whole, ahead, offline, {**relative, TOPIC_ID: topic.id.hex()}, unsearched
    )


def _times(visit: Visit, origin: str) -> dict[str, int]:
    """The parameters of a search that are times, in milliseconds."""
    readers = {"earliest": visit.time_ms, "latest": visit.last_ms}
    times = {name: read(name) for name, read in readers.items() if visit.text(name).strip()}
    if times.get("earliest", 0) > times.get("latest", INT64_MAX):
        raise Rejected("The time in “Not before” is later than the time in “Not after”: swap them.")
    return times | ({"at": visit.time_ms("at")} if origin == "time" else {})


def _first_offsets(client: Client, partitions: list[TopicPartition], ms: int) -> dict[int, int]:
    """The offset of each partition's first record at or after a time, or `INT64_MAX` if it has none."""
    offsets = offsets_at(client, dict.fromkeys(partitions, ms))
    return {partition.partition: INT64_MAX if offset < 0 else offset for partition, offset in offsets.items()}


def _logs(client: Client, partitions: list[TopicPartition], committed: bool) -> dict[int, range]:
    starts = offsets_at(client, dict.fromkeys(partitions, EARLIEST))
    ends = offsets_at(client, dict.fromkeys(partitions, LATEST), committed=committed)
    return {partition.partition: range(starts[partition], ends[partition]) for partition in partitions}


def _from(ranges: Ranges, positions: Mapping[int, int], backward: bool) -> dict[int, range]:
    """Return the parts of `ranges` that a reader at `positions` has not read yet."""
    unread = dict(ranges)
    for number in positions.keys() & ranges.keys():
        index = max(0, positions[number] - ranges[number].start)
        unread[number] = ranges[number][:index] if backward else ranges[number][index:]
    return unread


def _count(ranges: Ranges) -> int:
    return sum(map(len, ranges.values()))


def _fronts(ranges: Ranges, backward: bool) -> dict[int, int]:
    """The position at which a reader begins each range."""
    return {number: left.stop if backward else left.start for number, left in ranges.items()}


def _cursor(ranges: Ranges, backward: bool) -> str:
    return _written(_fronts(ranges, backward))


def _written(positions: Mapping[int, int]) -> str:
    return "_".join(f"{number}.{offset}" for number, offset in positions.items())


def _positions(visit: Visit, name: str = "cursor") -> dict[int, int]:
    matches = [POSITION.fullmatch(part) for part in visit.text(name).split("_") if part]
    if not all(matches):
        raise Rejected("The position in this link is damaged: start the search again.")
    return {int(position[1]): int(position[2]) for position in matches if position}


def _lens(visit: Visit, topic: Topic) -> Lens:
    """Return the `Lens` that decodes and masks the topic's records as the URL's parameters request. If the console
    masks secret fields, the visitor's choice of decoders is ignored, because a decoder such as hex would show those
    fields."""
    names = [visit.choice(f"{part}_decoder", DECODERS) for part in ("key", "value")]
    decoders = topic_decoders(visit.options, topic.name, *() if visit.options.masks else names)
    return page_lens(visit.backend.decoder, topic.name, decoders, visit.options.masks, visit.choice("view", VIEWS))


def _saved_as(name: str) -> dict[str, str]:
    safe = re.sub(r"[^A-Za-z0-9._-]", "_", name)
    return {"Content-Disposition": f'attachment; filename="{safe}"'}
