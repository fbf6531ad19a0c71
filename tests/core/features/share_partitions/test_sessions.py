"""What a share session keeps in memory."""

import gc

from odradek.core.features.share_partitions.key import SHARE_PARTITIONS
from odradek.core.log.partition.log import Log
from tests.support.sharing import queue
from tests.support.trash import erase_topic


def test_an_open_session_does_not_keep_the_log_of_a_deleted_topic():
    lab, client, member = queue(3)
    assert member.take() == [(0, 2, 1)]
    broker = lab.node.broker
    name, directory = broker.topics["t"].leaders[0].log.name, broker.topics["t"].leaders[0].log.committer

    erase_topic(client, "t")
    lab.sleep(10_000)
    gc.collect()

    (session,) = SHARE_PARTITIONS.of(broker).sessions.by_member.values()
    assert (session.used, SHARE_PARTITIONS.of(broker).sessions.entries) == ({}, len(session.wanted))
    assert not [
        log for log in gc.get_objects() if isinstance(log, Log) and (log.name, log.committer) == (name, directory)
    ]
