"""Scripted members of consumer groups, streams groups and classic groups. None sends a heartbeat by itself."""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.wire import consumer_groups, membership, streams
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients.scripted.requests import group_join

LEAVES, PAUSES = -1, -2
"""The member epochs with which a member leaves, and with which a static member leaves but keeps its partitions."""
ACTIVE, STANDBY, WARMUP = range(3)
TASK_FIELDS: Final = {ACTIVE: "active_tasks", STANDBY: "standby_tasks", WARMUP: "warmup_tasks"}
MUST_REJOIN: Final = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.GROUP_ID_NOT_FOUND)

Task = tuple[str, int]
"""A subtopology id, and the number of a partition of its input topics."""


class EpochMember[Owned](ABC):
    """A member that gets its epoch and its assignment from heartbeats, and gives up at once what is revoked."""

    def __init__(self, group: str, member_id: str, fields: dict[str, Any]) -> None:
        self.group = group
        self.id = member_id
        self.fields = fields
        """The fields that each heartbeat has, besides the member's identity and what it owns."""
        self.epoch = 0
        self.version = 1
        self.owned: set[Owned] = set()
        self.response: Any = None
        """The response to the last heartbeat."""

    @abstractmethod
    def exchange(self, request: Any, version: int) -> Any:
        """Send a request to the group's coordinator, and return its response."""

    @abstractmethod
    def heartbeat_request(self, **fields: Any) -> Any:
        """Build the next heartbeat. `fields` override its usual values."""

    @abstractmethod
    def _adopt(self, response: Any) -> None:
        """Take the assignment of a successful response, if it has one."""

    def send_heartbeat(self, version: int | None = None, **fields: Any) -> ErrorCode:
        """Send a heartbeat, and do not act on its response."""
        self.response = self.exchange(self.heartbeat_request(**fields), self.version if version is None else version)
        return ErrorCode(self.response.error_code)

    def beat(self, **fields: Any) -> ErrorCode:
        """Send a heartbeat, and take the epoch and the assignment of its response."""
        error = self.send_heartbeat(**fields)
        if not error:
            self.epoch = self.response.member_epoch
            self._adopt(self.response)
        return error

    def poll(self) -> None:
        """Like `beat`, but a member that the group has removed joins again with its next heartbeat."""
        if self.beat() in MUST_REJOIN:
            self.epoch = 0
            self.owned = set()

    def leave(self, epoch: int = LEAVES, **fields: Any) -> ErrorCode:
        self.owned = set()
        return self.send_heartbeat(member_epoch=epoch, **fields)

    @property
    def _identity(self) -> dict[str, Any]:
        return {"group_id": self.group, "member_id": self.id, "member_epoch": self.epoch}


class ScriptedConsumer(EpochMember[NamedPartition]):
    """A member with the consumer protocol (KIP-848)."""

    def __init__(self, group: str, member_id: str, fields: dict[str, Any]) -> None:
        super().__init__(group, member_id, fields)
        self._topic_ids: dict[str, bytes] = {}
        """The ids that the topics had at the last assignment. A topic may have been deleted since."""

    @abstractmethod
    def topic_names(self) -> Mapping[bytes, str]:
        """Return the names of the cluster's topics, by id."""

    def heartbeat_request(self, **fields: Any) -> consumer_groups.ConsumerGroupHeartbeatRequest:
        entry = consumer_groups.ConsumerGroupHeartbeatRequestTopicPartitions
        owned = tuple(
            entry(topic_id=self._topic_ids[name], partitions=indexes) for name, indexes in _by_name(self.owned)
        )
        usual: dict[str, Any] = self._identity | {"topic_partitions": owned} | self.fields
        return consumer_groups.ConsumerGroupHeartbeatRequest(**usual | fields)

    def _adopt(self, response: Any) -> None:
        if response.assignment is not None:
            names = self.topic_names()
            self._topic_ids |= {name: topic_id for topic_id, name in names.items()}
            self.owned = named_partitions(names, response.assignment)


class ScriptedStreamThread(EpochMember[tuple[int, Task]]):
    """A member of a streams group (KIP-1071). It owns pairs of a role and a task."""

    def __init__(self, group: str, member_id: str, join_fields: dict[str, Any], fields: dict[str, Any]) -> None:
        super().__init__(group, member_id, fields)
        self.join_fields = join_fields
        """The fields that only a heartbeat with the epoch 0 has."""
        self.endpoints_epoch = -1

    @property
    def statuses(self) -> dict[int, str]:
        """The detail of each status in the last response, by its code."""
        return {status.status_code: status.status_detail for status in self.response.status or ()}

    def tasks(self, role: int) -> list[Task]:
        return sorted(task for owned_as, task in self.owned if owned_as == role)

    def heartbeat_request(
        self, owned: set[tuple[int, Task]] | None = None, **fields: Any
    ) -> streams.StreamsGroupHeartbeatRequest:
        """Build the next heartbeat. With `owned`, it reports these tasks in place of the member's."""
        reported = self.owned if owned is None else owned
        entry = streams.StreamsGroupHeartbeatRequestTaskIds
        usual: dict[str, Any] = self._identity | {"endpoint_information_epoch": self.endpoints_epoch}
        for role, field in TASK_FIELDS.items():
            tasks = _by_name(task for owned_as, task in reported if owned_as == role)
            usual[field] = tuple(entry(subtopology_id=name, partitions=indexes) for name, indexes in tasks)
        if self.epoch == 0:
            usual |= self.join_fields
        return streams.StreamsGroupHeartbeatRequest(**usual | self.fields | fields)

    def _adopt(self, response: Any) -> None:
        self.endpoints_epoch = response.endpoint_information_epoch
        if response.active_tasks is not None:
            self.owned = {
                (role, task) for role, field in TASK_FIELDS.items() for task in tasks_in(getattr(response, field))
            }


class ScriptedClassicMember:
    """The identity and the requests of a member with the classic protocol. Its script sends them, because JoinGroup and
    SyncGroup wait for the other members."""

    def __init__(self, group: str, instance: str | None = None, **join_fields: Any) -> None:
        self.group = group
        self.instance = instance
        self.join_fields = join_fields
        self.id = ""
        self.epoch = -1
        """The generation that the member has joined last."""

    def join_request(self, protocols: Mapping[str, bytes], /, **fields: Any) -> membership.JoinGroupRequest:
        usual = {"member_id": self.id, "group_instance_id": self.instance} | self.join_fields
        return group_join(self.group, protocols, **usual | fields)

    def on_joined(self, response: membership.JoinGroupResponse) -> None:
        self.id = response.member_id
        self.epoch = response.generation_id

    def sync_request(self, assignments: Mapping[str, bytes]) -> membership.SyncGroupRequest:
        """Build SyncGroup with these assignments by member id, which count if the member is the leader."""
        entry = membership.SyncGroupRequestAssignment
        entries = tuple(entry(member_id=member_id, assignment=data) for member_id, data in assignments.items())
        return membership.SyncGroupRequest(assignments=entries, **self._identity)

    def heartbeat_request(self) -> membership.HeartbeatRequest:
        return membership.HeartbeatRequest(**self._identity)

    @property
    def _identity(self) -> dict[str, Any]:
        return {
            "group_id": self.group,
            "generation_id": self.epoch,
            "member_id": self.id,
            "group_instance_id": self.instance,
        }


def named_partitions(names: Mapping[bytes, str], assignment: Any) -> set[NamedPartition]:
    """Return the partitions of the assignment in a heartbeat's response, without those of unknown topics."""
    known = [topic for topic in assignment.topic_partitions if bytes(topic.topic_id) in names]
    return {(names[bytes(topic.topic_id)], index) for topic in known for index in topic.partitions}


def tasks_in(entries: Iterable[Any]) -> list[Task]:
    return sorted((entry.subtopology_id, index) for entry in entries for index in entry.partitions)


def _by_name(pairs: Iterable[tuple[str, int]]) -> list[tuple[str, tuple[int, ...]]]:
    """Group partitions by their topic, or tasks by their subtopology, in sorted order."""
    indexes: dict[str, list[int]] = {}
    for name, index in sorted(pairs):
        indexes.setdefault(name, []).append(index)
    return [(name, tuple(of_name)) for name, of_name in indexes.items()]
