"""What format 8 added to the stored data: committed offsets with the id of their topic, also together with an expiry
time, and a dynamic limit on the connections of one listener.  The nodes choose their large producer ids by themselves.

The nodes need `contents_5.config`.  `held_records.py` and `exported.py` have two further samples of this format.
"""

from confluent_kafka import OFFSET_INVALID, TopicPartition
from confluent_kafka.admin import AdminClient

from odradek.core.wire.commits import OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic
from odradek.io.client import Client
from tests.released import contents_3, contents_7
from tests.released.contents import ANSWER_S, Found, patiently, reader
from tests.released.contents_2 import command
from tests.support.waiting import wait_until

RECREATED = "recreated"
GROUPS = ("before-deletion", "before-and-after", "expiring")
LISTENER_LIMIT, CONNECTIONS_MAX = "listener.name.plaintext.max.connections", "4321"
LAST_VERSION_WITH_RETENTION = 4


def fill(servers: str, replicas: int) -> None:
    """Store something of every kind."""
    command(servers, "broker", "alter", "--defaults", "-c", f"{LISTENER_LIMIT}={CONNECTIONS_MAX}")
    create_topic(servers, replicas, records=80)
    commit(servers, "before-deletion", 70)
    commit(servers, "before-and-after", 70)
    admin = AdminClient({"bootstrap.servers": servers})
    admin.delete_topics([RECREATED])[RECREATED].result(ANSWER_S)
    create_topic(servers, replicas, records=10)
    commit(servers, "before-and-after", 5)
    commit_with_retention(servers, "expiring", 7)
    contents_7.fill(servers, replicas)


def create_topic(servers: str, replicas: int, records: int) -> None:
    command(servers, "topic", "create", RECREATED, "-r", str(replicas), "-c", "retention.ms=-1")
    contents_3.produce(servers, RECREATED, records)


def commit(servers: str, group: str, offset: int) -> None:
    consumer = reader(servers, group)
    patiently(lambda: consumer.commit(offsets=[TopicPartition(RECREATED, 0, offset)], asynchronous=False))
    consumer.close()


def commit_with_retention(servers: str, group: str, offset: int) -> None:
    """Commit an offset with an expiry time of its own, which only old versions of OffsetCommit can do."""
    partition = OffsetCommitRequestPartition(partition_index=0, committed_offset=offset, committed_metadata="")
    topic = OffsetCommitRequestTopic(name=RECREATED, partitions=(partition,))
    request = OffsetCommitRequest(group_id=group, member_id="", retention_time_ms=2**50, topics=(topic,))

    def is_accepted() -> bool:
        with Client(servers) as client:
            response = client.coordinator(group).ask(request, highest=LAST_VERSION_WITH_RETENTION)
        return response.topics[0].partitions[0].error_code == 0

    wait_until(is_accepted, "an accepted commit")


def found(servers: str) -> Found:
    """Return all that can be read.  The group that has committed only before the deletion inherits nothing."""
    result = contents_7.found(servers)
    result["offsets of a recreated topic"] = {group: committed(servers, group) for group in GROUPS}
    defaults = command(servers, "broker", "describe", "--defaults").splitlines()
    result["the limit of a listener"] = any(LISTENER_LIMIT in line and CONNECTIONS_MAX in line for line in defaults)
    return result


def committed(servers: str, group: str) -> int:
    consumer = reader(servers, group)
    (position,) = patiently(lambda: consumer.committed([TopicPartition(RECREATED, 0)], ANSWER_S))
    consumer.close()
    return position.offset or OFFSET_INVALID  # Since release 0.12, the group begins at 0 in the new topic.
