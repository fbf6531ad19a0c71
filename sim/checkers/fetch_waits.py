"""This checker finds a node that lets its consumers spin, because their fetches do not wait for records. Such a node
returns every record, so no other check notices it.

Invariant (EmptyFetchWaits): if a consumer's fetch may wait, the step that receives it responds only with something new:
records, an error, a delay for a quota, or a changed offset. A node that has reached its limit of parked calls is
excused.
"""

from typing import Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.kernel.broker import Broker
from odradek.core.kernel.lifecycle import Stage
from odradek.core.types import ConnId
from odradek.core.wire.fetch import FetchRequest, FetchResponse
from odradek.core.wire.frames import decode_request, decode_response
from odradek.core.wire.keys import ApiKey
from odradek.sim.world import Violation
from odradek.sim.world.host import Host

RULE: Final = "EmptyFetchWaits"
NOT_WAITED: Final = "empty fetches that did not wait"
NOT_WAITED_MAX: Final = 3
"""How many such fetches one connection may have. A single one is no spin."""
FETCH_KEY: Final = int(ApiKey.FETCH).to_bytes(2)


class FetchWaits:
    """This `Watcher` decodes the fetches that get a response without stored records in the step that receives them."""

    def __init__(self) -> None:
        self._not_waited: dict[str, dict[ConnId, int]] = {}
        """By machine and connection, for the machine's latest process."""

    def began(self, host: Host) -> None:
        self._not_waited[host.name] = {}

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        # Negative connections are the node's own, and their frames are responses.
        if type(event) is not ev.Received or event.conn < 0 or event.frame[:2] != FETCH_KEY:
            return
        if host.node is None or host.node.stage is not Stage.SERVING:
            return
        broker, frame = host.node.broker, _response_without_files(event, effects)
        if frame is None or not _may_wait_at(broker, event.conn):
            return
        request = decode_request(event.frame, broker.limits)
        _, response = decode_response(ApiKey.FETCH, request.api_version, frame)
        if _is_willing_to_wait(request.body) and _has_no_news(broker, request.body, response):
            host.world.count(NOT_WAITED)
            counts = self._not_waited[host.name]
            counts[event.conn] = counts.get(event.conn, 0) + 1
            if counts[event.conn] > NOT_WAITED_MAX:
                raise Violation(RULE, f"{host.name} lets {request.client_id} spin: {request.body} does not wait")


def _response_without_files(event: ev.Received, effects: list[ef.Effect]) -> memoryview | None:
    """Return the response to the received request without its size, unless there is none or it has parts of files."""
    for effect in effects:
        if type(effect) is ef.Send and effect.conn == event.conn:
            in_memory = [chunk for chunk in effect.chunks if isinstance(chunk, bytes | bytearray | memoryview)]
            frame = memoryview(b"".join(in_memory))[4:]
            if len(in_memory) == len(effect.chunks) and frame[:4] == event.frame[4:8]:  # The correlation id.
                return frame
    return None


def _may_wait_at(broker: Broker, conn: ConnId) -> bool:
    """Return whether a connection is open and the node may park another call. A connection that is muted by a quota is
    left out, because it cannot spin."""
    session = broker.sessions.get(conn)
    is_open = session is not None and not session.closing and not session.muted_until
    return is_open and not broker.parked_limit_reached


def _is_willing_to_wait(request: FetchRequest) -> bool:
    replica_id = request.replica_id if request.replica_state is None else request.replica_state.replica_id
    return replica_id < 0 and request.min_bytes > 0 and request.max_wait_ms > 0


def _has_no_news(broker: Broker, request: FetchRequest, response: FetchResponse) -> bool:
    if response.error_code or response.throttle_time_ms:
        return False
    results = [partition for topic in response.responses for partition in topic.partitions]
    if request.session_epoch > 0:  # An incremental response names only the partitions that have news.
        session = broker.fetch_sessions.get(request.session_id)
        return not results and session is not None and bool(session.cached)
    offsets = [partition.fetch_offset for topic in request.topics for partition in topic.partitions]
    return 0 < len(results) == len(offsets) and all(
        result.high_watermark == offset
        and not (result.error_code or result.records)
        and result.preferred_read_replica < 0
        and result.diverging_epoch is None
        for offset, result in zip(offsets, results, strict=True)
    )
