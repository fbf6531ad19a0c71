"""The names and the content of the objects of a cluster's backup."""

from contextlib import suppress
from random import Random

import pytest

from odradek.core.base.work import finished
from odradek.core.controller.state import records as r
from odradek.core.controller.state.image import BROKER_RESOURCE
from odradek.core.features.tiering.layout import backup_objects as d
from odradek.core.features.tiering.layout.formats import DamagedObject, with_crc
from odradek.core.security.sasl.records import DelegationTokenRecord
from odradek.core.types import TopicPartition
from tests.support.clusters import FakeCluster

PARTITION = TopicPartition(bytes(range(16)), 3)
COPY = d.CopiedLog(5, 2, (d.CopiedPart(d.WriterStamp(1, 2, 3), 0, 7, 99),))


def metadata_backup(*records):
    paper = FakeCluster()
    paper.topic("t", 2)
    for record in records:
        paper.image.apply(record)
    return d.MetadataBackup(7, paper.image, {"log.retention.ms": "-1"})


OBJECTS = {
    d.decode_cluster: (finished(d.encoding_cluster(metadata_backup())), metadata_backup()),
    d.decode_ends: (d.encode_ends(5, 6, [d.encode_end(PARTITION, 1, 2)]), d.LeaderOffsets(5, 6, {PARTITION: (1, 2)})),
    d.decode_copy: (d.encode_copy(COPY), COPY),
}


@pytest.mark.parametrize("decode", OBJECTS)
def test_an_object_is_read_as_it_was_written(decode):
    data, content = OBJECTS[decode]

    assert decode(data) == content


@pytest.mark.parametrize("decode", OBJECTS)
def test_changed_bytes_are_damage_and_with_a_new_checksum_no_other_error(decode):
    rng, data = Random(1), OBJECTS[decode][0]
    for _ in range(300):
        changed = bytearray(data[: rng.choice((len(data), rng.randrange(5, len(data))))])
        changed[rng.randrange(len(changed))] ^= 1 << rng.randrange(8)
        with pytest.raises(DamagedObject):
            decode(changed)
        with suppress(DamagedObject):
            decode(with_crc(bytes(changed[:-4])))


def test_secret_settings_and_tokens_are_left_out():
    settings = {"ssl.keystore.password": "hush", "my.own": "hush", "log.retention.ms": "9"}
    records = [
        r.ConfigRecord(resource_type=BROKER_RESOURCE, resource_name="", name=k, value=v) for k, v in settings.items()
    ]
    data = finished(d.encoding_cluster(metadata_backup(*records, DelegationTokenRecord(token_id="hush"))))

    assert b"hush" not in data
    assert d.decode_cluster(data).image.settings(BROKER_RESOURCE, "") == {"log.retention.ms": "9"}


def test_names_sort_as_their_stamps_and_are_read_back():
    rng = Random(1)
    stamps = [d.WriterStamp(*(rng.randrange(10 ** rng.randrange(12)) for _ in range(3))) for _ in range(100)]
    names = [d.BackupObjectName(bytes(16), d.subject_of(PARTITION), stamp, d.COPY) for stamp in stamps]

    assert [d.parse_name(text) for text in sorted(name.text for name in names)] == sorted(names)
    assert d.parse_name(names[0].text + "~") is None
