"""Fetches of uploaded records."""

import pytest

from odradek.core import effects as ef
from odradek.core.errors import ErrorCode
from odradek.core.features.tiering import controller
from odradek.core.log.producers.producer_txns import TxnMarker, marker_batch
from odradek.core.records.batch import scan
from tests.support.exchanges import (
    batch,
    create,
    fetch,
    fetched_records,
    fetching,
    find,
    produce,
    values,
)
from tests.support.mirrored import ScriptedMirror, source_batch
from tests.support.sharing import ACCEPT, REJECT, Sharer, acquired, configure, delivered
from tests.support.sharing import SMALL as SHARES
from tests.support.tiers import (
    CHECK_MS,
    STORE,
    TIERED,
    append,
    fill,
    filled,
    log_of,
    offset_for,
    read,
    restarted,
    tiered_lab,
    value,
    waited,
)


def test_a_slow_store_delays_no_local_partition_and_a_waiting_fetch_gets_its_records():
    lab = tiered_lab()
    client = lab.connect()
    create(client, "t", 2, **TIERED)
    fill(lab, client, range(30))
    produce(client, "t", batch(b"near"), 1)
    lab.sleep(2 * CHECK_MS)
    lab.hold = lambda effect: isinstance(effect, ef.GetObject)

    far, near = client.request(fetching("t", (0, 0), (1, 0), wait_ms=5000), 12).responses[0].partitions
    assert (far.error_code, values(far), values(near)) == (0, [], [b"near"])
    client.send(fetching("t", (0, 0), wait_ms=5000), 12)
    lab.sleep(100)
    fill(lab, lab.connect(), range(30, 32))
    assert not client.responses_waiting()
    lab.hold = lambda effect: False
    lab.release()
    lab.sleep(1)
    assert values(client.take().responses[0].partitions[0])[0] == value(0)


def test_a_fetch_of_many_uploaded_partitions_keeps_its_limit():
    """KAFKA-19462."""
    lab = tiered_lab()
    client = lab.connect()
    create(client, "t", 10, **TIERED)
    for number in range(120):
        produce(client, "t", batch(value(number), ts=lab.wall), number % 10)
    lab.sleep(2 * CHECK_MS)
    for _ in range(3):
        asked = fetching("t", *[(index, 0) for index in range(10)], wait_ms=100, max_bytes=1000)
        sizes = [len(partition.records) for partition in waited(lab, client, asked, 12).responses[0].partitions]
        assert 0 < sum(sizes) <= 1000
        lab.sleep(10)


def test_uploads_stop_at_an_open_transaction_and_its_abort_is_read_from_the_store():
    """redpanda#7819, KAFKA-17801: the marker lies segments later than the records."""
    lab, client = filled(7)
    append(lab, batch(b"undone", ts=lab.wall, producer_id=9, producer_epoch=0, base_sequence=0, transactional=True))
    fill(lab, client, range(8, 30))
    lab.sleep(2 * CHECK_MS)
    assert log_of(lab).tier.end == 5
    append(lab, marker_batch(TxnMarker(9, 0, False, 0), lab.wall))
    fill(lab, client, range(31, 50))
    lab.sleep(2 * CHECK_MS)
    assert log_of(lab).start > 30
    for offset, aborted in ((0, []), (7, [(9, 7)]), (20, [(9, 7)]), (35, [])):
        data = read(lab, client, offset, isolation=1)
        assert [
            (transaction.producer_id, transaction.first_offset) for transaction in data.aborted_transactions
        ] == aborted


def test_a_share_group_gets_uploaded_records_once_without_the_aborted_ones_and_its_dead_letters_have_copies():
    lab, client = filled(7, tiered_lab(SHARES))
    append(lab, batch(b"undone", ts=lab.wall, producer_id=9, producer_epoch=0, base_sequence=0, transactional=True))
    append(lab, marker_batch(TxnMarker(9, 0, False, 0), lab.wall))
    fill(lab, client, range(9, 30))
    lab.sleep(2 * CHECK_MS)
    create(client, "dlq.t", errors_deadletterqueue_group_enable="true")
    find(client, "g")
    letters = {"errors_deadletterqueue_topic_name": "dlq.t", "errors_deadletterqueue_copy_record_enable": "true"}
    configure(client, share_auto_offset_reset="earliest", share_isolation_level="read_committed", **letters)
    member, found = Sharer(lab, lab.node.broker.topics["t"].id).join(), []

    while len(found) < 28:
        data = waited(lab, member.client, member.fetching(max_wait_ms=500)).responses[0].partitions[0]
        found += delivered(data)
        assert member.ack(*[(at, last, REJECT if at == 0 else ACCEPT) for at, last, _ in acquired(data)]) == 0
    lab.sleep(100)

    assert log_of(lab).start > 20
    assert found == [value(offset) for offset in range(30) if offset not in (7, 8)]
    assert values(fetch(client, "dlq.t", 0))[0] == value(0)


def test_a_missing_object_does_not_starve_the_other_partitions_of_a_share_session():
    lab = tiered_lab(SHARES)
    client = lab.connect()
    topic_id = create(client, "t", 2, **TIERED)
    fill(lab, client, range(30))
    lab.sleep(2 * CHECK_MS)
    lab.objects.clear()
    find(client, "g")
    configure(client, share_auto_offset_reset="earliest")
    member = Sharer(lab, topic_id, indexes=(0, 1)).join()
    failed = waited(lab, member.client, member.fetching(max_wait_ms=500)).responses[0].partitions[0]
    assert failed.error_code == ErrorCode.KAFKA_STORAGE_ERROR
    produce(client, "t", batch(b"v"), 1)

    answers = [waited(lab, member.client, member.fetching(max_wait_ms=500)) for _ in range(2)]

    assert [it for response in answers for it in delivered(response.responses[0].partitions[1])] == [b"v"]


def mirrored():
    mirror = ScriptedMirror(3, attach=False, **STORE)
    settings = {name.replace("_", "."): text for name, text in TIERED.items()}
    assert not mirror.attach(settings | {"local.retention.bytes": "0"}).error_code
    return mirror


def offsets_in(mirror, at):
    found = []
    while (data := mirror.fetch(at, wait_ms=500)).high_watermark > at:
        assert all(header.count for _, header in scan(data.records)) or len(list(scan(data.records))) == 1
        found += [record.offset for record in fetched_records(data) if record.offset >= at]
        at = [header.next_offset for _, header in scan(data.records)][-1]
    return found


def test_a_reader_in_a_gap_of_uploaded_records_gets_the_next_record():
    """KAFKA-15388: the gap is at the end of a segment."""
    mirror = mirrored()
    mirror.append(0, source_batch(0, 1), source_batch(5, 7), fill_to=20)
    mirror.cluster.run(3 * CHECK_MS)
    mirror.append(20, source_batch(30), fill_to=40)
    mirror.cluster.run(3 * CHECK_MS)
    assert (mirror.log().start, mirror.log().tier.segments) == (40, 2)
    assert offsets_in(mirror, 0) == [0, 1, 5, 7, 30]
    assert [record.offset for record in fetched_records(mirror.fetch(10, wait_ms=500))] == [30]


def test_a_tiered_mirror_follows_the_start_of_its_source_and_a_reset_voids_its_tier():
    mirror = mirrored()
    mirror.append(0, *map(source_batch, range(30)))
    mirror.cluster.run(3 * CHECK_MS)
    mirror.append(30, source_start=12)
    mirror.cluster.run(CHECK_MS)
    assert (mirror.append(30).log_start_offset, mirror.log().start) == (12, 30)

    mirror.reset(3)
    assert mirror.append(3, source_batch(3, 4)).error_code == 0
    mirror.cluster.run(3 * CHECK_MS)
    assert [(mirror.log(node).earliest, mirror.log(node).start) for node in (1, 2, 3)] == [(3, 5)] * 3
    assert offsets_in(mirror, 3) == [3, 4]


@pytest.mark.parametrize("wrong", [{"end": 1 << 40}, {"manifest": ""}, {"manifest": "../x"}])
def test_a_tier_that_its_manifest_does_not_bear_out_is_an_error_for_readers(wrong, monkeypatch):
    lab, client = filled(22)
    with monkeypatch.context() as patch:
        decided = controller.decided
        patch.setattr(controller, "decided", lambda old, wanted, at: decided(old, wanted._replace(**wrong), at))
        fill(lab, client, range(22, 27))
        lab.sleep(2 * CHECK_MS)
    lab, client = restarted(lab)
    log = log_of(lab)
    if wrong.get("manifest") is None:
        assert (log.start, log.end) == (20, 27)  # It does not lead, because it cannot read what it would discard.
    else:
        assert read(lab, client, log.start - 1).error_code == ErrorCode.KAFKA_STORAGE_ERROR


def test_no_tier_lies_at_the_end_of_the_offsets():
    old, last = log_of(filled(22)[0]).tier, 2**63 - 1
    assert controller.decided(old, old._replace(start=last), 99) == old
    assert controller.decided(old, old._replace(number=old.number + 1, end=last), 99) == old


def test_an_unreadable_file_of_the_cache_fails_one_request_and_the_log_stays_in_service():
    lab, client = filled()
    failures = ["EIO"]
    lab.fail = lambda effect: failures.pop() if failures and isinstance(effect, ef.Read) else None

    assert offset_for(lab, client, 0).error_code == ErrorCode.KAFKA_STORAGE_ERROR
    assert offset_for(lab, client, 0).offset == 0
    assert values(read(lab, client, 0))[0] == value(0)
