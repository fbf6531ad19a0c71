"""The replication throttle of one command's reassignments (KIP-73), beside the throttles of others.

A throttle has two parts: each topic lists its throttled replicas as PARTITION:BROKER, and each broker has its rates.
A command that was killed leaves no memory, so the lists are the evidence of what it has set. A reassignment lists each
old replica of a partition as a sender, and each new one as a receiver. Any other list, such as `*`, is a *standing*
throttle of an operator, and stays.

Invariant: the lists are set before the rates and removed after them, so they name every broker that has such a rate.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence

from odradek.core.errors import ErrorCode
from odradek.io.base.reporting import Reporter
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.configs import BROKER, TOPIC, ConfigEntry
from odradek.io.client.admin.groups import by_topic
from odradek.io.client.admin.throttles import (
    FOLLOWER_THROTTLED_REPLICAS,
    LEADER_THROTTLED_REPLICAS,
    RATES,
    alter_broker,
    throttled_replicas,
)
from odradek.io.client.errors import ServerError, is_denied
from odradek.io.client.tasks import together

LISTS = (LEADER_THROTTLED_REPLICAS, FOLLOWER_THROTTLED_REPLICAS)
ALL_REPLICAS = "*"


class Throttle:
    """The throttle of one run of a command. `rate` is in bytes per second, and None if the run only removes the
    throttle of an earlier one. The methods raise `ClientError`."""

    def __init__(self, client: Client, rate: int | None, reporter: Reporter) -> None:
        self._client = client
        self._rate = rate
        self._reporter = reporter
        self._brokers: dict[TopicPartition, set[int]] = {}
        """The brokers of each partition that this run has throttled."""
        self._replaced: dict[int, dict[str, str]] = {}
        """For each broker that this run has throttled: the rates that it gets back afterwards."""

    def apply(self, targets: Mapping[TopicPartition, Sequence[int]]) -> None:
        """Throttle these reassignments, which may have begun."""
        if self._rate is None:
            return
        replicas = throttled_replicas(self._client, targets)
        self._brokers |= {
            partition: {*lists[LEADER_THROTTLED_REPLICAS], *lists[FOLLOWER_THROTTLED_REPLICAS]}
            for partition, lists in replicas.items()
        }
        brokers = {node for partition in replicas for node in self._brokers[partition]}
        before = _Lists(self._client)
        for partition in replicas.keys() & before.reassigned.keys():  # An earlier run may have moved it already.
            former = before.reassigned[partition] - self._brokers[partition]
            replicas[partition][LEADER_THROTTLED_REPLICAS] += sorted(former)
            self._brokers[partition] |= former
        rates = dict.fromkeys(RATES, str(self._rate))
        self._remember_rates(brokers - self._replaced.keys(), before, rates)
        before.replace(replicas)
        together(sorted(brokers), lambda node: alter_broker(self._client, node, rates)).checked()

    def release(self, partitions: Collection[TopicPartition] | None = None) -> bool:
        """Remove the throttle of the ended reassignments of these partitions, or of all. A broker keeps its rates while
        another throttled reassignment needs them. Returns whether there was such a throttle."""
        lists = _Lists(self._client)
        for partition, nodes in self._brokers.items():  # The broker that has described the lists may lag.
            lists.reassigned.setdefault(partition, set()).update(nodes)
        moving = self._client.reassignments()
        ended = [at for at in lists.reassigned if at not in moving and (partitions is None or at in partitions)]
        still_needed = lists.brokers_of(at for at in lists.reassigned if at in moving)
        together(sorted(lists.brokers_of(ended) - still_needed), self._restore_rates).checked()
        lists.replace({partition: {} for partition in ended})
        self._brokers = {partition: nodes for partition, nodes in self._brokers.items() if partition in moving}
        return bool(ended)

    def _restore_rates(self, node: int) -> None:
        alter_broker(self._client, node, {**dict.fromkeys(RATES), **self._replaced.get(node, {})})

    def _remember_rates(self, brokers: set[int], lists: _Lists, rates: dict[str, str]) -> None:
        """Remember the rates that an operator has given these brokers, before `rates` replace them."""
        self._replaced |= {node: {} for node in brokers}
        live = (brokers - lists.brokers_of(lists.reassigned)) & self._client.nodes().keys()
        for node, entries in self._client.read_configs(BROKER, map(str, sorted(live)), keys=RATES).checked().items():
            present = _own_values(entries)
            if present == rates and not (lists.has_standing_throttle and lists.is_current()):
                continue  # They are from another run of this command.
            if present:
                self._replaced[int(node)] = present
                values = " and ".join(f"{key}={value}" for key, value in present.items())
                self._reporter.warn_harmless(
                    f"Warning: broker {node} has {values}: set that again if this command is killed."
                )


class _Lists:
    """The lists of throttled replicas in all topics whose settings this user may read."""

    def __init__(self, client: Client) -> None:
        self._client = client
        topics = client.metadata().topics
        configs = client.read_configs(TOPIC, topics, keys=LISTS)
        for error in configs.errors.values():
            if not is_denied(error) and error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                raise error
        self._entries = {
            name: {key: text.replace(",", " ").split() for key, text in _own_values(entries).items()}
            for name, entries in configs.succeeded.items()
        }
        """By topic and setting."""
        self.reassigned: dict[TopicPartition, set[int]] = {}
        """The listed brokers of each partition whose entries are those of a reassignment."""
        self.has_standing_throttle = False
        for name, lists in self._entries.items():
            senders, receivers = (_by_partition(lists.get(key, [])) for key in LISTS)
            self.has_standing_throttle |= [ALL_REPLICAS] in lists.values()
            for state in topics[name].partitions if lists else ():
                old, new = senders[state.number], receivers[state.number]
                if len(lists) == len(LISTS) and old.isdisjoint(new) and old | new >= set(state.replicas):
                    self.reassigned[TopicPartition(name, state.number)] = old | new
                elif old or new:
                    self.has_standing_throttle = True

    def is_current(self) -> bool:
        return _Lists(self._client)._entries == self._entries

    def brokers_of(self, partitions: Iterable[TopicPartition]) -> set[int]:
        return {node for partition in partitions for node in self.reassigned[partition]}

    def replace(self, replicas: Mapping[TopicPartition, Mapping[str, Sequence[int]]]) -> None:
        """Give these partitions other entries, by setting. The entries of other partitions stay."""

        def replace_in_topic(topic: tuple[str, tuple[int, ...]]) -> None:
            name, numbers = topic
            replaced = set(map(str, numbers))
            values = {}
            for key in LISTS:
                entries = self._entries.get(name, {}).get(key, [])
                if entries != [ALL_REPLICAS]:
                    entries = [entry for entry in entries if entry.partition(":")[0] not in replaced]
                    for number in numbers:
                        entries += [f"{number}:{node}" for node in replicas[TopicPartition(name, number)].get(key, ())]
                    values[key] = ",".join(entries)
            try:
                self._client.change_configs(TOPIC, name, values if any(values.values()) else dict.fromkeys(values))
            except ServerError as error:
                if error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:  # A topic may be deleted while it is moved.
                    raise

        together(by_topic(replicas), replace_in_topic).checked()


def _own_values(entries: Iterable[ConfigEntry]) -> dict[str, str]:
    return {entry.name: entry.value for entry in entries if entry.own and entry.value is not None}


def _by_partition(entries: Iterable[str]) -> defaultdict[int, set[int]]:
    brokers = defaultdict(set)
    for entry in entries:
        number, _, node = entry.partition(":")
        if number.isdecimal() and node.isdecimal():
            brokers[int(number)].add(int(node))
    return brokers
