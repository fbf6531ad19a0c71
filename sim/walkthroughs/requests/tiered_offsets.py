"""This walkthrough sends ListOffsets for a tiered topic (KIP-1005, KIP-1023 and KIP-1075)."""

from typing import Final

from odradek.sim.clients import messages
from odradek.sim.walkthroughs.connections import errors_in
from odradek.sim.walkthroughs.kafka_numbers import LIST_OFFSETS_TIMEOUT_SINCE
from odradek.sim.walkthroughs.requests.offsets import EARLIEST_PENDING_UPLOAD, LATEST_TIERED
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.tiering.client import EVENTS, LITTLE_ON_DISK, TieredClient

NOTHING_UPLOADED: Final = -1
BROKER_TIMEOUT_MS: Final = 400
REQUEST_TIMEOUT_MS: Final = 150
UPLOADED: Final = 4
"""The number of records in the closed segments."""


def offsets_describe_the_bucket(sandbox: Sandbox) -> None:
    """ListOffsets names the last uploaded record and the first that is not, but never a deleted one. A search by time
    in a bucket that does not respond ends at the timeout of the request or, without one, of the broker."""
    client = TieredClient(
        sandbox, LITTLE_ON_DISK, {"remote.list.offsets.request.timeout.ms": BROKER_TIMEOUT_MS}, nodes=1
    )
    _expect_offsets(client, 0, NOTHING_UPLOADED, 0)
    client.fill(segments=UPLOADED // 2 + 1)  # A segment has two records, and the last one stays open.
    client.await_local_start(UPLOADED)
    _expect_offsets(client, 0, UPLOADED - 1, UPLOADED)
    _check_timeouts(client)
    # The last uploaded record is named until it is deleted, and the next to upload is never a deleted one.
    for start in (UPLOADED - 1, UPLOADED, UPLOADED + 1):
        client.delete_records(EVENTS, start)
        _expect_offsets(client, start, UPLOADED - 1 if start < UPLOADED else NOTHING_UPLOADED, max(start, UPLOADED))


def _expect_offsets(client: TieredClient, *promised: int) -> None:
    offsets = [client.offset(EVENTS, kind) for kind in (messages.EARLIEST, LATEST_TIERED, EARLIEST_PENDING_UPLOAD)]
    client.sandbox.expect("the first offset, the last uploaded one and the next to upload", tuple(offsets), promised)
    response = client.succeed(messages.list_offsets([EVENTS], messages.EARLIEST), EVENTS, 0)
    client.sandbox.expect(
        "the first offset in version 0", response.topics[0].partitions[0].old_style_offsets, promised[:1]
    )


def _check_timeouts(client: TieredClient) -> None:
    """A search in a bucket that does not respond ends at the request's timeout or, without one, at the broker's."""
    client.bucket.hold("get", "")
    for version, timeout_ms, promised_ms in (
        (LIST_OFFSETS_TIMEOUT_SINCE - 1, 0, BROKER_TIMEOUT_MS),
        (LIST_OFFSETS_TIMEOUT_SINCE, 0, BROKER_TIMEOUT_MS),
        (LIST_OFFSETS_TIMEOUT_SINCE, REQUEST_TIMEOUT_MS, REQUEST_TIMEOUT_MS),
    ):
        request = messages.list_offsets([EVENTS], 0)
        request.timeout_ms = timeout_ms
        with client.sandbox.takes(f"a search in version {version} with the timeout {timeout_ms}", promised_ms):
            response = client.once(request, EVENTS, version)
        client.sandbox.expect("the error of a search that is not finished", errors_in(response), "REQUEST_TIMED_OUT")
    client.bucket.release()
    client.sandbox.expect("the result of the search when the bucket responds", client.offset(EVENTS, 0), 0)
