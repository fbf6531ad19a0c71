"""This module lets only one replay at a time use a group, so that two replays do not send the same letters.

A replay joins its group with a protocol name that no other process has. A coordinator admits no member that shares no
protocol with the present ones, so the membership is a lock. It needs only the right READ on the group, as a commit
does, and ends with the session of a killed replay.

Invariant: a replay that has lost the lock cannot commit.
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from math import inf
from threading import Event, Thread

from odradek.core.errors import ErrorCode
from odradek.core.wire.embedded import ConsumerProtocolAssignment, ConsumerProtocolSubscription
from odradek.core.wire.structs import encode_versioned
from odradek.io.base.errors import Failed
from odradek.io.base.reporting import Reporter
from odradek.io.base.runtime import monotonic
from odradek.io.base.text import shown
from odradek.io.client import Client, TopicPartition
from odradek.io.client.errors import ClientError, ServerError, is_denied
from odradek.io.client.member import AGAIN, PROTOCOL_TYPE, PROTOCOL_VERSION, GroupMember, Role
from odradek.io.client.tasks import sleep

CLIENT_ID = "odradek-replay"
SESSION_TIMEOUT_MS = 10_000
HEARTBEAT_S = 1.0
REMINDER_S = 30.0
"""A replay that waits for another reports that at this interval."""
REFUSALS_MAX = 5
"""If a group without members refuses so many attempts in a row, it does not take such a member at all."""


class GroupLock:
    """A context manager that holds the group `name` for a replay of `topic`. Raises `Failed` and `ClientError`."""

    def __init__(self, client: Client, name: str, topic: str, reporter: Reporter) -> None:
        self.name = name
        self._client = client
        self._reporter = reporter
        self._member_client = client.twin(inf, client.patience_s)
        self._member_client.client_id = CLIENT_ID
        self._member_client.deadline.wait_s_max = client.patience_s + SESSION_TIMEOUT_MS / 1000
        subscription = encode_versioned(ConsumerProtocolSubscription(topics=(topic,)), PROTOCOL_VERSION)
        role = Role(PROTOCOL_TYPE, f"replay-{os.urandom(8).hex()}", subscription, _no_partitions, SESSION_TIMEOUT_MS, 0)
        self._member = GroupMember(self._member_client, name, (topic,), role)
        self._released = Event()
        self._heartbeats = Thread(target=self._send_heartbeats, name="heartbeats", daemon=True)

    def __enter__(self) -> GroupLock:
        try:
            if (refusal := self._join()) is not None:
                self._reporter.warn_harmless(
                    f"Warning: a second replay at the same time would send letters twice: {refusal}"
                )
        except BaseException:
            self._member_client.close()
            raise
        self._heartbeats.start()
        return self

    def __exit__(self, *error: object) -> None:
        self._released.set()
        self._heartbeats.join(SESSION_TIMEOUT_MS / 1000)

    def commit(self, partition: TopicPartition, offset: int, metadata: str) -> None:
        generation, member, _ = self._member.synced
        try:
            self._client.commit(
                self.name, {partition: offset}, generation=generation, member=member, metadata={partition: metadata}
            )
        except ServerError as error:
            if error.code not in AGAIN:
                raise
            raise ClientError(f"this replay has lost the group {shown(self.name)}: run it again") from None

    def _join(self) -> ServerError | None:
        """Wait for other replays, and join. Returns the error of a cluster whose settings rule out such a member."""
        refusals = 0
        reported_at = -inf
        while True:
            if self._is_held():
                refusals = 0
                if monotonic() - reported_at >= REMINDER_S:
                    reported_at = monotonic()
                    self._reporter.warn_harmless(f"Waiting for another replay that uses the group {shown(self.name)}.")
            else:
                try:
                    self._member.join()
                    return None
                except ServerError as error:
                    self._member.leave()
                    if error.retriable or is_denied(error):
                        raise
                    refusals += 1
                    if error.code != ErrorCode.INCONSISTENT_GROUP_PROTOCOL or refusals == REFUSALS_MAX:
                        return error
            sleep(HEARTBEAT_S)

    def _is_held(self) -> bool:
        try:
            members = self._client.describe_group(self.name).members
        except ServerError as error:
            if error.code != ErrorCode.GROUP_ID_NOT_FOUND:
                raise
            return False
        if any(member.client_id != CLIENT_ID for member in members):
            raise Failed(f"nothing was sent, because the group {shown(self.name)} has consumers: name another group")
        return bool(members)

    def _send_heartbeats(self) -> None:
        with self._member_client, suppress(ClientError):  # The next commit reports a lost membership.
            while not self._released.wait(HEARTBEAT_S):
                self._member.beat()
            self._member.leave()


def _no_partitions(members: Mapping[str, bytes]) -> dict[str, bytes]:
    return dict.fromkeys(members, encode_versioned(ConsumerProtocolAssignment(), PROTOCOL_VERSION))
