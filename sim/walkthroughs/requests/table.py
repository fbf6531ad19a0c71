"""This module lists the walkthroughs about the requests that write, read and describe topics."""

from typing import Final

from odradek.sim.walkthroughs.requests import (
    batch_headers,
    compression,
    describing,
    disk_reads,
    fetching,
    interrupted,
    long_requests,
    many_waiters,
    offsets,
    overload,
    producing,
    protocol,
    replicated,
    schema_limits,
    tiered_offsets,
    unusual_records,
    validation,
)
from odradek.sim.walkthroughs.sandbox import ScriptsByFeature

SCRIPTS: Final[ScriptsByFeature] = {
    "requests": (
        batch_headers.batch_headers_are_checked,
        compression.compressed_batches_are_checked,
        compression.topics_convert_codecs,
        describing.topics_are_described,
        describing.topics_are_created_on_demand,
        disk_reads.old_records_are_read_before_sending,
        fetching.fetches_return_the_log,
        fetching.fetches_wait_for_their_bytes,
        fetching.empty_fetch_ends_for_a_request,
        fetching.new_consumer_may_seek_at_once,
        fetching.fetch_sessions_are_bounded,
        long_requests.long_work_takes_turns,
        long_requests.long_lists_are_served_in_pieces,
        offsets.offsets_describe_the_log,
        overload.overload_slows_clients_down,
        producing.connections_keep_their_order,
        producing.produces_wait_as_requested,
        protocol.advertised_versions_are_served,
        protocol.malformed_frames_close_connections,
        replicated.requests_wait_for_other_brokers,
        validation.malformed_records_are_rejected,
        validation.topic_settings_judge_records,
        unusual_records.unusual_records_survive_compaction,
        schema_limits.schema_checks_have_no_loopholes,
        interrupted.pointless_waits_end_at_once,
        tiered_offsets.offsets_describe_the_bucket,
        many_waiters.one_record_wakes_every_group,
    ),
}
