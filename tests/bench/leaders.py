"""Which node leads which partitions, for clients that send raw frames to a cluster."""

from confluent_kafka.admin import AdminClient

from tests.bench import wire

Address = tuple[str, int]


def of(address: Address, topic: str, partitions: int) -> dict[Address, list[int]]:
    """The partitions by the address of their leader.  Raises RuntimeError while a partition has no leader."""
    told = AdminClient({"bootstrap.servers": f"{address[0]}:{address[1]}"}).list_topics(timeout=30)
    found: dict[Address, list[int]] = {}
    for number in range(partitions):
        try:
            leader = told.brokers[told.topics[topic].partitions[number].leader]
        except KeyError:
            raise RuntimeError(f"{topic}-{number} has no leader") from None
        found.setdefault((leader.host, leader.port), []).append(number)
    return found


def records(led: dict[Address, list[int]], topic: str) -> int:
    """The records that the leaders hold in all partitions."""
    return sum(wire.log_end(address, topic, numbers) for address, numbers in led.items())
