"""This module lists, describes and deletes groups, and reads and changes their committed offsets, without being a
member. `member` has the membership, and `group_kinds` the description of each type of group.

Invariant: an unknown group is an error or empty, never a guess.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import partial
from itertools import batched
from typing import NamedTuple

from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.errors import ErrorCode
from odradek.core.wire.commits import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
    OffsetDeleteRequest,
    OffsetDeleteRequestPartition,
    OffsetDeleteRequestTopic,
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopic,
    OffsetFetchRequestTopics,
    OffsetFetchResponse,
    OffsetFetchResponseGroup,
)
from odradek.core.wire.groups import DeleteGroupsRequest, ListGroupsRequest
from odradek.core.wire.membership import FindCoordinatorRequest
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.fenced import missing_coordinators, of_live_brokers
from odradek.io.client.admin.group_kinds import CLASSIC, CONSUMER, GROUPS_AT_ONCE, SHARE, describe_at
from odradek.io.client.admin.group_kinds import DEAD as DEAD  # noqa: PLC0414 - these three are part of this module's interface
from odradek.io.client.admin.group_kinds import Group as Group  # noqa: PLC0414
from odradek.io.client.admin.group_kinds import Member as Member  # noqa: PLC0414
from odradek.io.client.coverage import ReportVanished, Vanished
from odradek.io.client.errors import ClientError, ServerError, Unsupported, check, error_of
from odradek.io.client.link import Link
from odradek.io.client.merging import merging
from odradek.io.client.retries import Results
from odradek.io.client.tasks import both, together

BY_NAME = 9
"""The last version of OffsetCommit and OffsetFetch that identifies topics by name. Names are needed because a group may
still have offsets for deleted topics."""

EMPTY = "Empty"
STABLE = "Stable"

LISTS_TYPES = 5
"""The first version of ListGroups that reports the type of a group."""

GroupOffsetsResponse = OffsetFetchResponse | OffsetFetchResponseGroup
"""The offsets of one group: a whole response before version 8, and an entry of it from then on."""


INVISIBLE = (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.GROUP_AUTHORIZATION_FAILED)
"""The errors of a listed group that was deleted meanwhile, or that this client may not describe."""


class Committed(NamedTuple):
    """A committed offset, and the text that the consumer stored with it."""

    offset: int
    metadata: str


class Listed(NamedTuple):
    """A `Listed` is one group of a ListGroups response. `state` and `type` are "" if the broker does not report
    them."""

    name: str
    state: str
    type: str
    protocol: str


class Position(NamedTuple):
    """A `Position` is the progress of a group in one partition: usually its committed offset. For a share group, all
    records before `offset` are finished, and `unfinished` counts the later ones that are not, if the broker reports
    that."""

    offset: int
    unfinished: int | None = None
    is_overdue: bool = False
    """Whether the group has left this topic for so long that only Odradek still has its offset."""


class GroupState(NamedTuple):
    """A group with its type and its offset in each partition. If the members of the group could not be described,
    `caveat` says why."""

    group: Group
    type: str
    positions: dict[TopicPartition, Position]
    caveat: str = ""


# Lists ----------------------------------------------------------------------------------------------------------------


def groups_by_broker(client: Client) -> Results[int, list[Listed]]:
    """The groups that each broker coordinates. A broker that is down has an error, unless others have taken over."""
    live = client.nodes()
    results: Results[int, list[Listed]] = missing_coordinators(client, live, OFFSETS_TOPIC)
    results |= client.each_broker(lambda node, link: listed_at(link, f"groups of broker {node}"), live)
    return results


def list_groups(client: Client) -> list[Listed]:
    """List the groups of all brokers, sorted by name. Raises the first error of a live broker."""
    return merged(of_live_brokers(groups_by_broker(client), "the groups of broker {}").values())


def describable_groups(client: Client, names: Iterable[str]) -> list[str]:
    """Return those of the groups that this user may describe, whether they exist or not. Any broker checks that before
    it looks for the coordinator. It logs a denial for each of the others."""
    link = client.any()
    codes: dict[str, int] = {}
    if link.version(FindCoordinatorRequest) >= 4:
        for keys in batched(names, GROUPS_AT_ONCE):
            found = link.ask(FindCoordinatorRequest(coordinator_keys=keys)).coordinators
            codes |= {coordinator.key: coordinator.error_code for coordinator in found}
    else:
        codes = {name: link.ask(FindCoordinatorRequest(key=name)).error_code for name in names}
    return [name for name, code in codes.items() if code in (ErrorCode.NONE, ErrorCode.COORDINATOR_NOT_AVAILABLE)]


def merged[Row: tuple[str, *tuple[object, ...]]](lists: Iterable[Iterable[Row]]) -> list[Row]:
    """Merge the lists of several coordinators by name. While a coordinator moves, two brokers may list the same
    name."""
    by_name = {entry[0]: entry for entries in lists for entry in entries}
    return [by_name[name] for name in sorted(by_name)]


def listed_at(link: Link, what: str = "") -> list[Listed]:
    """The groups that one broker coordinates.  Nothing is retried."""
    response = link.ask(ListGroupsRequest())
    check(response.error_code, what or f"groups at {link.address}")
    return [
        Listed(group.group_id, group.group_state, group.group_type, group.protocol_type) for group in response.groups
    ]


# The groups of one broker ---------------------------------------------------------------------------------------------


def states_at(
    link: Link, only: Collection[str] | None = None, report: ReportVanished = lambda vanished: None
) -> Results[str, GroupState]:
    """Return the state and offsets of the groups that one broker coordinates, limited to the names in `only` if that is
    given.

    Groups that are deleted during the call are left out, and passed to `report`. No request is retried.
    """
    listed = {entry.name: entry for entry in listed_at(link) if only is None or entry.name in only}
    described, all_positions = both(
        lambda: describe_at(link, {name: entry.type for name, entry in listed.items()}),
        lambda: _positions_at(link, list(listed.values())),
    )
    for kind in (CLASSIC, CONSUMER):  # A group that is not found may have changed its type since it was listed.
        missing = [name for name, error in described.errors.items() if error.code == ErrorCode.GROUP_ID_NOT_FOUND]
        for name, group in describe_at(link, dict.fromkeys(missing, kind)).items():
            if isinstance(group, Group):
                described[name], listed[name] = group, listed[name]._replace(type=kind)
            elif group.retriable:  # It may exist, so it must not be reported as deleted.
                described[name] = group
    states: Results[str, GroupState] = Results(described.errors)
    for name, positions in all_positions.items():
        if not isinstance(described.get(name), Group | Unsupported):
            continue
        if isinstance(positions, ClientError):
            states[name] = positions
        else:
            group, caveat = _or_listed(described[name], listed[name], link)
            states[name] = GroupState(group, listed[name].type.lower() or CLASSIC, positions, caveat)
    for name, error in states.errors.items():
        if error.code == ErrorCode.GROUP_ID_NOT_FOUND:
            del states[name]
            report(Vanished("group", name))
    return states


def _or_listed(described: Group | ClientError, listed: Listed, link: Link) -> tuple[Group, str]:
    """Return the described group with an empty caveat. If the group's type cannot be described, return a group with the
    state from ListGroups, and the reason as its caveat."""
    if isinstance(described, Unsupported):
        return Group(listed.name, listed.state, "", str(link.address), ()), str(described)
    if isinstance(described, ClientError):
        raise described
    return described, ""


def _positions_at(link: Link, groups: Sequence[Listed]) -> Results[str, dict[TopicPartition, Position]]:
    positions = _share_positions_at(link, [item.name for item in groups if item.type.lower() == SHARE])
    positions |= _offsets_at(link, [item.name for item in groups if item.type.lower() != SHARE], _positions)
    return positions


def _positions(group: str, response: GroupOffsetsResponse) -> dict[TopicPartition, Position]:
    overdue = {topic.name for topic in response.topics if getattr(topic, "is_overdue", False)}
    return {at: Position(item.offset, is_overdue=at.topic in overdue) for at, item in _commits(group, response).items()}


def groups_at(link: Link, only: Collection[str] | None = None) -> dict[str, Group]:
    """Describe the groups that one broker coordinates, or `only` these among them. Groups that this client may not
    describe are left out; other errors are raised."""
    states = states_at(link, only)
    for error in states.errors.values():
        if error.code not in INVISIBLE:
            raise error
    return {name: state.group for name, state in states.succeeded.items()}


def committed_at(
    link: Link, groups: Sequence[str], *, require_stable: bool = False, groups_at_once: int = GROUPS_AT_ONCE
) -> Results[str, dict[TopicPartition, Committed]]:
    """The committed offsets of groups that one broker coordinates.  Nothing is retried.  With `require_stable`, a group
    that has offsets in an unfinished transaction gets the error UNSTABLE_OFFSET_COMMIT."""
    return _offsets_at(link, groups, _commits, require_stable, groups_at_once)


def _offsets_at[T](
    link: Link,
    groups: Sequence[str],
    read: Callable[[str, GroupOffsetsResponse], T],
    require_stable: bool = False,
    groups_at_once: int = GROUPS_AT_ONCE,
) -> Results[str, T]:
    """Fetch all offsets of these groups, and return what `read` makes of each group's response."""
    results: Results[str, T] = Results()
    request = partial(OffsetFetchRequest, require_stable=require_stable and link.version(OffsetFetchRequest) >= 7)

    def fetch(names: tuple[str, ...]) -> Mapping[str, GroupOffsetsResponse]:
        if link.version(OffsetFetchRequest, BY_NAME) < 8:
            return together(names, lambda name: link.ask(request(group_id=name, topics=None))).checked()
        wanted = tuple(OffsetFetchRequestGroup(group_id=name, topics=None, mark_overdue=True) for name in names)
        return {entry.group_id: entry for entry in link.ask(request(groups=wanted), highest=BY_NAME).groups}

    for responses in together(batched(groups, groups_at_once), fetch).checked().values():
        for name, row in responses.items():
            try:
                results[name] = read(name, row)
            except ServerError as error:
                results[name] = error
    return results


def _share_positions_at(link: Link, groups: Sequence[str]) -> Results[str, dict[TopicPartition, Position]]:
    positions: Results[str, dict[TopicPartition, Position]] = Results()
    if groups:
        from odradek.io.client.admin.share_groups import share_offsets_at  # noqa: PLC0415 - start-up time

        offsets = share_offsets_at(link, groups)
        positions |= offsets.errors
        for name, some in offsets.succeeded.items():
            positions[name] = {
                at: Position(share.start, share.lag) for at, share in some.items() if share.start is not None
            }
    return positions


# One group ------------------------------------------------------------------------------------------------------------


def describe_group(client: Client, name: str) -> Group:
    """A group of any type with its members.  Raises `ServerError` if it does not exist."""
    group, _, caveat = client.retry(lambda: _describe_any_type(client.coordinator(name), name))
    if caveat:
        raise Unsupported(caveat)
    return group


def group_state(client: Client, name: str) -> GroupState:
    """A group of any type with its offsets.  Raises `ServerError` if it does not exist."""

    def act() -> GroupState:
        link = client.coordinator(name)
        group, kind, caveat = _describe_any_type(link, name)
        positions = _positions_at(link, [Listed(name, group.state, kind, "")]).checked().get(name, {})
        return GroupState(group, kind, positions, caveat)

    return client.retry(act)


def _describe_any_type(link: Link, name: str) -> tuple[Group, str, str]:
    """Describe one group, and return it with its type and its caveat (see `GroupState`). The types consumer and classic
    are tried first; any other type is looked up with ListGroups."""
    for kind in (CONSUMER, CLASSIC):
        found = describe_at(link, {name: kind}).get(name) or ServerError(ErrorCode.GROUP_ID_NOT_FOUND, f"group {name}")
        if isinstance(found, Group):
            return found, kind, ""
        if found.code != ErrorCode.GROUP_ID_NOT_FOUND and (kind == CLASSIC or not isinstance(found, Unsupported)):
            raise found
    assert isinstance(found, ClientError)
    typed = link.has(ListGroupsRequest) and link.version(ListGroupsRequest) >= LISTS_TYPES
    for listed in listed_at(link) if typed else ():
        if listed.name == name:
            group, caveat = _or_listed(describe_at(link, {name: listed.type}).get(name, found), listed, link)
            return group, listed.type.lower(), caveat
    raise found


def committed_offsets(
    client: Client, group: str, places: Iterable[TopicPartition] | None = None
) -> dict[TopicPartition, int]:
    """Return a group's committed offsets for the given partitions, or for all partitions if none are given (None).
    Partitions without a committed offset are left out."""
    return {partition: committed.offset for partition, committed in read_commits(client, group, places).items()}


def read_commits(
    client: Client, group: str, partitions: Iterable[TopicPartition] | None = None
) -> dict[TopicPartition, Committed]:
    """Like `committed_offsets`, but each offset comes with its metadata."""
    topics = None if partitions is None else by_topic(partitions)
    return client.retry(lambda: _commits(group, _fetch_offsets(client, group, topics)))


def committed_epochs(client: Client, group: str) -> dict[TopicPartition, int]:
    """The leader epochs that were committed with the offsets.  Partitions without one are left out."""
    return {
        TopicPartition(topic.name, entry.partition_index): entry.committed_leader_epoch
        for topic in client.retry(lambda: _fetch_offsets(client, group, None)).topics
        for entry in topic.partitions
        if entry.committed_leader_epoch >= 0
    }


def _fetch_offsets(
    client: Client, group: str, topics: list[tuple[str, tuple[int, ...]]] | None
) -> GroupOffsetsResponse:
    link = client.coordinator(group)
    response: GroupOffsetsResponse
    if link.version(OffsetFetchRequest, BY_NAME) >= 8:
        newer = None if topics is None else [OffsetFetchRequestTopics(name=t, partition_indexes=p) for t, p in topics]
        wanted = OffsetFetchRequestGroup(group_id=group, topics=None if newer is None else tuple(newer))
        response = link.ask(OffsetFetchRequest(groups=(wanted,)), highest=BY_NAME).groups[0]
    else:
        older = None if topics is None else [OffsetFetchRequestTopic(name=t, partition_indexes=p) for t, p in topics]
        old_request = OffsetFetchRequest(group_id=group, topics=None if older is None else tuple(older))
        response = link.ask(old_request, highest=BY_NAME)
    check(response.error_code, f"group {group}")
    return response


def _commits(group: str, response: GroupOffsetsResponse) -> dict[TopicPartition, Committed]:
    check(response.error_code, f"group {group}")
    commits = {}
    for topic in response.topics:
        for entry in topic.partitions:
            partition = TopicPartition(topic.name, entry.partition_index)
            if entry.error_code:
                raise ServerError(entry.error_code, f"group {group}, {partition}")
            if entry.committed_offset >= 0:
                commits[partition] = Committed(entry.committed_offset, entry.metadata or "")
    return commits


def by_topic(places: Iterable[TopicPartition]) -> list[tuple[str, tuple[int, ...]]]:
    """Group partitions by topic, into pairs of a topic and its partition numbers. Topics and numbers are sorted."""
    topics: dict[str, list[int]] = {}
    for partition in sorted(places):
        topics.setdefault(partition.topic, []).append(partition.partition)
    return [(topic, tuple(indexes)) for topic, indexes in topics.items()]


def commit_request(
    group: str,
    offsets: Mapping[TopicPartition, int],
    *,
    generation: int = -1,
    member: str = "",
    metadata: Mapping[TopicPartition, str] | None = None,
) -> OffsetCommitRequest:
    """Build an OffsetCommit request. Without `generation` and `member` it is the commit of a non-member, which is
    accepted only while the group has no members."""
    topics: dict[str, list[OffsetCommitRequestPartition]] = {}
    for at, offset in sorted(offsets.items()):
        entry = OffsetCommitRequestPartition(
            partition_index=at.partition, committed_offset=offset, committed_metadata=(metadata or {}).get(at, "")
        )
        topics.setdefault(at.topic, []).append(entry)
    return OffsetCommitRequest(
        group_id=group,
        generation_id_or_member_epoch=generation,
        member_id=member,
        topics=tuple([OffsetCommitRequestTopic(name=t, partitions=tuple(entries)) for t, entries in topics.items()]),
    )


def commit(
    client: Client,
    group: str,
    offsets: Mapping[TopicPartition, int],
    *,
    generation: int = -1,
    member: str = "",
    metadata: Mapping[TopicPartition, str] | None = None,
) -> None:
    """Commit offsets.  Raises `ServerError`; UNKNOWN_MEMBER_ID when a non-member commits for a group with members."""
    if not offsets:
        return
    request = commit_request(group, offsets, generation=generation, member=member, metadata=metadata)

    def act() -> None:
        response = client.coordinator(group, separate=bool(member)).ask(request, highest=BY_NAME)
        for topic in response.topics:
            for result in topic.partitions:
                check(result.error_code, f"group {group}, {TopicPartition(topic.name, result.partition_index)}")

    client.retry(act, topics=[topic.name for topic in request.topics])


def delete_offsets(client: Client, group: str, places: Iterable[TopicPartition]) -> Results[TopicPartition, None]:
    """Delete committed offsets of topics that no member reads (KIP-496); returns the result of each."""
    topics = tuple(
        OffsetDeleteRequestTopic(
            name=name, partitions=tuple(OffsetDeleteRequestPartition(partition_index=n) for n in ns)
        )
        for name, ns in by_topic(places)
    )

    def act() -> Results[TopicPartition, None]:
        response = client.coordinator(group).ask(OffsetDeleteRequest(group_id=group, topics=topics))
        check(response.error_code, f"group {group}")
        codes = {
            TopicPartition(topic.name, result.partition_index): result.error_code
            for topic in response.topics
            for result in topic.partitions
        }
        return Results({partition: error_of(code, str(partition)) for partition, code in codes.items()})

    return client.retry(act)


def delete_groups(client: Client, names: Iterable[str]) -> Results[str, None]:
    """Delete groups that have no members."""
    results = together(
        names, lambda name: client.apply(partial(_delete_group, client, name), (ErrorCode.GROUP_ID_NOT_FOUND,))
    )
    if all(error is not None and error.code is None for error in results.values()):  # No broker has responded.
        results.checked()
    return results


def _delete_group(client: Client, name: str) -> None:
    response = merging(client.coordinator(name))(DeleteGroupsRequest(groups_names=(name,)))
    for result in response.results:
        check(result.error_code, f"group {name}")
