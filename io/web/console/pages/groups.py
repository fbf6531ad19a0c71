"""The pages of consumer groups: the list, one group, a reset of its offsets, its deletion.

Invariant: a reset commits the offsets that its preview showed, and no others, and only while they are still in the logs
of the same topics, and the group is where the preview showed it.
"""

import re
from collections import Counter
from collections.abc import Collection, Mapping
from typing import Any

from starlette.responses import Response

from odradek.core.errors import ErrorCode
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.group_history import explain_group
from odradek.io.client.admin.groups import by_topic, commit, delete_groups, describe_group, group_state
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.admin.share_groups import set_share_offsets
from odradek.io.client.admin.share_waits import waiting_records
from odradek.io.client.coverage import Coverage, Vanished
from odradek.io.client.errors import ClientError, ServerError
from odradek.io.tools.causes.pending import reset_warnings
from odradek.io.tools.causes.watch import observe_group, observe_missing_groups
from odradek.io.tools.destructive import steps
from odradek.io.tools.formats.moments import AT, END, START, TIME, Moment
from odradek.io.tools.groups.offset_reset import SHIFT, new_offsets
from odradek.io.tools.groups.rebalances import summarize
from odradek.io.tools.lag.judge import judge
from odradek.io.tools.lag.observation import by_importance
from odradek.io.tools.lag.verdict import Status
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.group_events import with_rebalances_merged
from odradek.io.web.console.listing import listing
from odradek.io.web.console.rendering import url
from odradek.io.web.console.snapshot import GroupRow
from odradek.io.web.console.visit import INT32_MAX, INT64_MAX, Visit
from odradek.io.web.console.wording import plural, sentence

SORTS = ("-lag", "name", "state", "members", "status", "seconds")
URGENCY = {Status.STALL: 4, Status.STOP: 3, Status.REWIND: 2, Status.WARN: 1}
"""Unless the visitor sorts them, the partitions of a group are listed by this number, and then by their
lag, the highest first."""
TARGETS = {START: "The oldest message", END: "The end", TIME: "A time", AT: "An offset", SHIFT: "Shift by a number"}
HISTORY_ROWS, HISTORY_WAIT_S = 30, 2.0
WAITING_ROWS, WAITING_WAIT_S = 30, 2.0
CAUSES_WAIT_S = 2.0
PREVIEWED = re.compile(r"([^:]+):([0-9]{1,9}):([0-9]{1,18})")


def listed(visit: Visit) -> Response:
    snapshot = visit.snapshot()
    state = visit.text("state")
    rows = [row for row in snapshot.groups.values() if state in ("", row.state)]
    states = sorted({state, *(row.state for row in snapshot.groups.values())} - {""})
    return visit.render("groups", snapshot=snapshot, table=listing(visit, rows, SORTS), states=states)


def single(visit: Visit) -> Response:
    try:
        group = _observed(visit, _row(visit))
    except ServerError as error:
        if error.code != ErrorCode.GROUP_ID_NOT_FOUND:
            raise
        name = visit.required("group")  # A group disappears when its offsets expire, and the nodes remember that.
        with visit.client() as client:
            observations = observe_missing_groups(client, [name])[name]
        return visit.render("error", failure=error, observations=observations)
    rows = sorted(
        group.detail.partitions.values(),
        key=lambda lag: (-URGENCY.get(lag.status or Status.OK, 0), -lag.lag, lag.place),
    )
    table = listing(visit, rows, ("place", "lag", "seconds") if visit.text("sort") else (), lambda lag: str(lag.place))
    readers = Counter(partition for member in group.detail.group.members for partition in member.assigned or ())
    return visit.render(
        "group",
        group=group,
        table=table,
        by_topic=by_topic,
        readers=readers,
        troubled=sum(lag.is_troubled for lag in rows),
        **_history(visit, group),
        **_waiting(visit, group),
    )


def _observed(visit: Visit, group: GroupRow) -> GroupRow:
    """Examine the group now, because in the snapshot the groups take turns for that. A cause that only the snapshot has
    stays, since a request may have failed. An automatic refresh of the page fetches nothing."""
    report = visit.backend.watch.latest.report
    if visit.automatic or not group.is_current or report is None or group.name not in report.groups:
        return group
    with visit.client() as client, client.deadline.within(CAUSES_WAIT_S):
        fresh = observe_group(client, report, group.name, reads_records=visit.options.may_quote_keys).observations
    causes = {observation.cause for observation in fresh}
    earlier = [observation for observation in group.detail.observations if observation.cause not in causes]
    return group._replace(detail=judge(group.detail._replace(observations=by_importance([*fresh, *earlier]))))


def _waiting(visit: Visit, group: GroupRow) -> dict[str, Any]:
    """Fetch the records of a share group that wait for a retry or a delay, and return them as values for the page's
    template. An automatic refresh of the page fetches nothing."""
    values: dict[str, Any] = {"waiting": [], "waiting_error": "", "limits": {}, "waiting_max": WAITING_ROWS}
    if visit.automatic or not group.detail.share:
        return values
    try:
        with visit.client() as client, client.deadline.within(WAITING_WAIT_S):
            results = waiting_records(client, group.name, _positions(client, group.name), values["limits"])
    except ClientError as error:
        return values | {"waiting_error": sentence(error)}
    rows = [(partition, records) for partition, ranges in results.succeeded.items() for records in ranges]
    rows.sort(key=lambda row: row[1].until)
    return values | {"waiting": rows, "waiting_error": next(map(sentence, results.errors.values()), "")}


def _history(visit: Visit, group: GroupRow) -> dict[str, Any]:
    """Fetch the history of a group from the cluster, and return it as values for the page's template. A failure becomes
    a sentence, because the rest of the page comes from the cached snapshot and can still be shown. An automatic refresh
    of the page fetches nothing."""
    if visit.automatic:
        return {"history": None}
    try:
        with visit.client() as client, client.deadline.within(HISTORY_WAIT_S):
            found = explain_group(client, group.name)
    except ClientError as error:
        return {"history": sentence(error), "standstills": []}
    stopped = [partition for partition in found.partitions if partition.cause]
    stopped.sort(key=lambda partition: -max(partition.still_ms or 0, partition.longest_ms))
    return {
        "history": found,
        "events": with_rebalances_merged(found.events)[::-1],
        "summary": summarize(found),
        "standstills": stopped,
        "shown_max": HISTORY_ROWS,
    }


def reset(visit: Visit) -> Response:
    group = _row(visit)
    name = group.name

    def act() -> Response:
        with visit.client() as client:
            if members := describe_group(client, name).members:
                raise Rejected(f"The group has {plural(len(members), 'member')}: stop its consumers first.", 409)
            if "offsets" not in visit.given:
                return _preview(visit, client, group)
            offsets = dict(map(_previewed, visit.text("offsets").split()))
            _check_preview(client, offsets, visit.text("topic_ids").split())
            old = _positions(client, name)
            if not visit.shows([old.get(partition) for partition in offsets]):
                raise Rejected("Nothing was changed: the group has moved since the preview. Preview again.", 409)
            # A node takes a second move forwards on one connection for the commit of a consumer, and keeps no note.
            with client.twin(client.deadline.left_s, client.patience_s) as own:
                (set_share_offsets if group.detail.share else commit)(own, name, offsets)
        notice = f"Reset the offsets of {name} in {plural(len(offsets), 'partition')}."
        return visit.done(notice, url("group", group=name), lambda new: True)

    topics = [topic for topic, _ in by_topic(group.detail.partitions)]
    return visit.form("reset_offsets", act, group=group, topics=topics, targets=TARGETS)


def _preview(visit: Visit, client: Client, group: GroupRow) -> Response:
    target = _wish(visit)
    only = visit.number("partition", 0, INT32_MAX, -1)
    old = _positions(client, group.name)
    names = [visit.text("topic")] if visit.text("topic") else [topic for topic, _ in by_topic(group.detail.partitions)]
    vanished: list[Vanished] = []
    with Coverage(client, () if visit.text("topic") else names, vanished.append):
        topics = client.topics(names).values()
        every = [TopicPartition(topic.name, info.number) for topic in topics for info in topic.partitions]
        partitions = [
            partition
            for partition in every
            if only in (-1, partition.partition) and (target.kind != SHIFT or partition in old)
        ]
        new = new_offsets(client, target, partitions, old).offsets
    if not new:
        raise Rejected(f"The group has no offsets{'' if only < 0 else f' in partition {only}'}.")
    offsets = " ".join(f"{partition.topic}:{partition.partition}:{offset}" for partition, offset in new.items())
    visit.shows([old.get(partition) for partition in new])
    step = steps.resetting_offsets(group.name, new)
    warnings = [] if group.detail.share else reset_warnings(client, group.name, new)
    return visit.render(
        "preview_offsets",
        step=step,
        group=group,
        old=old,
        new=new,
        offsets=offsets,
        topic_ids=" ".join(topic.id.hex() for topic in topics),
        vanished=vanished,
        warnings=warnings,
    )


def _positions(client: Client, group: str) -> dict[TopicPartition, int]:
    return {partition: position.offset for partition, position in group_state(client, group).positions.items()}


def _check_preview(client: Client, offsets: Mapping[TopicPartition, int], topic_ids: Collection[str]) -> None:
    """Raise `Rejected` if a topic is not one of the previewed `topic_ids`, or if an offset has left its log."""
    for name, topic in client.topics({partition.topic for partition in offsets}).items():
        if topic_ids and topic.id.hex() not in topic_ids:
            raise Rejected(f"Nothing was changed: topic {name} was created again. Preview again.", 409)
    starts, ends = (offsets_at(client, dict.fromkeys(offsets, when)) for when in (EARLIEST, LATEST))
    for partition, offset in offsets.items():
        if not starts[partition] <= offset <= ends[partition]:
            log = f"it now starts at {starts[partition]:,} and ends at {ends[partition]:,}"
            raise Rejected(f"Nothing was changed: offset {offset:,} has left {partition}, {log}. Preview again.", 409)


def _wish(visit: Visit) -> Moment:
    kind = visit.choice("to", TARGETS)
    if kind in (START, END) and (typed := visit.text("at").strip()):
        raise Rejected(f"Choose in “Move to” whether “{typed[:40]}” is a time, an offset or a shift, or remove it.")
    if kind == TIME:
        return Moment(kind, visit.time_ms("at"))
    if kind == AT:
        return Moment(kind, visit.number("at", 0, INT64_MAX, label="Offset"))
    return Moment(kind, visit.number("at", -INT64_MAX, INT64_MAX, label="Shift") if kind == SHIFT else 0)


def _previewed(text: str) -> tuple[TopicPartition, int]:
    found = PREVIEWED.fullmatch(text)
    if found is None:
        raise Rejected("The form is damaged: preview the offsets again.")
    return TopicPartition(found[1], int(found[2])), int(found[3])


def delete(visit: Visit) -> Response:
    group = _row(visit)

    def act() -> Response:
        visit.confirm(group.name)
        with visit.client() as client:
            if error := delete_groups(client, (group.name,))[group.name]:
                raise error
        return visit.done(f"Deleted group {group.name}.", url("groups"), lambda new: group.name not in new.groups)

    return visit.form("delete_group", act, step=steps.deleting_groups([group.name]), group=group)


def _row(visit: Visit) -> GroupRow:
    name, snapshot = visit.required("group"), visit.snapshot()
    if name not in snapshot.groups and not visit.automatic:
        with visit.client() as client:
            describe_group(client, name)
        snapshot = visit.backend.watch.until(lambda new: name in new.groups)
    if name not in snapshot.groups:
        raise Rejected(f"Group {name} is not in the last snapshot of the cluster.", 404)
    return snapshot.groups[name]
