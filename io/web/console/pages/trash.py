"""The pages of the trash: the list of what the cluster has discarded, and the form that restores a deleted topic.

Invariant: a topic is restored only under the name, and with no other gaps, than its preview showed.
"""

from collections.abc import Callable, Sequence
from hashlib import sha256

from starlette.responses import RedirectResponse, Response

from odradek.core.errors import ErrorCode
from odradek.core.log.files.trash_names import Reason
from odradek.core.wire.trash import RestoredPartition
from odradek.io.client import Client
from odradek.io.client.admin import trash
from odradek.io.client.errors import ClientError, Unsupported
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.listing import ROWS, listing
from odradek.io.web.console.pages.access import unavailable
from odradek.io.web.console.rendering import url
from odradek.io.web.console.visit import FAILURES, Visit
from odradek.io.web.console.wording import plural, sentence

LIST_WAIT_S = 10.0
"""How long a hung broker can delay the list of the trash."""

MEANINGS = {
    Reason.MOVED.value: "A replica whose partition was assigned to other brokers",
    Reason.CUT.value: "Records that a follower truncated, without knowing whether they were committed",
    Reason.TAIL.value: "The broken end of a log, removed after a crash",
    Reason.RESET.value: "A log that was emptied, to be copied again or to continue at a later offset",
    Reason.DAMAGED.value: "A damaged replica that was copied again",
    Reason.RETENTION.value: "Records that were removed because a setting had just changed, or that arrived expired",
    Reason.DELETED.value: "A deleted topic",
    Reason.LOST.value: "Truncated records that may have been committed",
    Reason.HELD.value: "A replica that has moved away, and may contain the last copy of some records",
    Reason.FORGOTTEN.value: "Logs that are missing from the metadata",
    Reason.REPAIR.value: "The files that a repair has replaced",
}


def listed(visit: Visit) -> Response:
    """List the topics, which can be restored, before the other entries, and both with the newest first."""
    empty = ("The trash is empty", "A deleted topic stays here for a while, and can be restored.")
    reports: list[trash.BrokerTrash] = []
    try:
        with visit.client() as client, client.deadline.within(LIST_WAIT_S):
            reports = trash.describe_trash(client)
    except Unsupported:
        empty = ("Not available on this cluster", "Only Odradek has a trash.")
    except ClientError as error:
        empty = unavailable(error)
    items = trash.items_of(reports)
    items.sort(key=lambda item: (not (item.is_topic or item.is_expired_records), -item.summary.discarded_ms))
    table = listing(visit, items, name=lambda item: f"{item.summary.topic} {item.id}")
    return visit.render("trash", table=table, empty=empty, meanings=MEANINGS)


def restore(visit: Visit) -> Response:
    """Serve the form that restores the topic with the id `id`. The controller validates the restore for the preview."""
    topic_id = visit.required("id")
    with visit.client() as client, client.deadline.within(LIST_WAIT_S):
        reports = trash.describe_trash(client)
    item = next((item for item in trash.items_of(reports) if item.is_topic and item.id == topic_id), None)
    if item is None:
        raise Rejected("The trash has no topic with this id: it was restored or erased.", 404)
    name = visit.given["name"] = visit.text("name").strip() or item.summary.topic
    partitions: Sequence[RestoredPartition] = ()
    warnings: list[str] = []
    failure = None
    try:
        with visit.client() as client:
            partitions = _restored(client, reports, item, name, dry=True, on_warning=warnings.append)
            if visit.posted and (visit.text("preview") or visit.text("previewed") != _fingerprint(name, partitions)):
                return RedirectResponse(url("restore-topic", id=topic_id, name=name), 303)
            if visit.posted:
                partitions = _restored(client, reports, item, name, dry=False)
                warnings += trash.abort_orphaned_transactions(client, name, partitions)
                return _done(visit, name, partitions, warnings)
    except FAILURES as error:
        failure = error
        partitions = ()
    return visit.render(
        "restore_topic",
        failure=failure,
        item=item,
        warnings=warnings,
        partitions=partitions,
        previewed=_fingerprint(name, partitions),
        rows_max=ROWS,
    )


def _restored(
    client: Client,
    reports: list[trash.BrokerTrash],
    item: trash.Item,
    name: str,
    *,
    dry: bool,
    on_warning: Callable[[str], None] = lambda text: None,
) -> tuple[RestoredPartition, ...]:
    if not name:
        raise Rejected("This topic has lost its name: give it one.")
    try:
        return trash.restore_topic(client, trash.restore_request(reports, item, name, dry), on_warning=on_warning)
    except trash.GroupsAreRunning as error:
        raise Rejected(f"{error}. Only the command can restore it anyway, with --force.", 409) from None
    except ClientError as error:
        if error.code == ErrorCode.TOPIC_ALREADY_EXISTS and item.deleted is not None:
            raise Rejected(f"Topic {name} exists: choose another name, or delete that topic first.", 409) from None
        raise


def _fingerprint(name: str, partitions: Sequence[RestoredPartition]) -> str:
    """A short text that changes with whatever the visitor has agreed to."""
    agreed = [(partition.first_offset, partition.end_offset, partition.gap) for partition in partitions]
    return sha256(ascii((name, agreed)).encode()).hexdigest()


def _done(visit: Visit, name: str, partitions: Sequence[RestoredPartition], warnings: list[str]) -> Response:
    notice = f"Restored topic {name}."
    if gaps := sum(bool(partition.gap) for partition in partitions):
        notice += f" Records are or may be missing in {plural(gaps, 'partition')}."
    notice = " ".join([notice, *map(sentence, warnings)])
    return visit.done(notice, url("partitions", topic=name), lambda new: name in new.topics)
