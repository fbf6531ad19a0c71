"""This module names what works at the source of a mirror, and will fail at the target after the promotion.

A mirror copies every batch, also one that the target would refuse from a producer. And it copies no settings of
brokers. So this module checks the source's batches, broker settings and ACLs with a node's own validation code.

If something cannot be read, `gaps` says so, unless the user has no right to read broker settings or ACLs.

Invariant: neither cluster is changed.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping

from odradek.core.base.work import finished
from odradek.core.config import foreign
from odradek.core.config.authentication import unprefixed
from odradek.core.config.groups import assignor_warnings
from odradek.core.config.setting import LONG_MAX, ConfigError
from odradek.core.config.topic import DECOMPRESSED_MAX
from odradek.core.config.totals import DECOMPRESSED_BATCH
from odradek.core.config.values import parse_broker
from odradek.core.errors import ErrorCode, Refused
from odradek.core.records.batch import LOG_APPEND_TIME, parse
from odradek.core.records.read import DECOMPRESSED_BYTES_DEFAULT
from odradek.core.records.validate import Rules, accepting
from odradek.io.base.runtime import monotonic
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.acl_copy import matches_no_client
from odradek.io.client.admin.configs import BROKER, TOPIC, ConfigEntry, describe_configs, read_configs
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.errors import ClientError, Unsupported, is_denied
from odradek.io.client.fetcher import Fetcher
from odradek.io.tools.values.schema_ids import TopicScan

SAMPLE_OFFSETS = 1000
"""`sample` reads this many of the newest offsets of each partition."""
SAMPLE_S = 5.0
"""The time limit of `sample`. It is short, because clients are stopped during a promotion."""

CHECKED_SETTINGS = (
    *(name for name in foreign.REFUSED if name != "remote.log.storage.system.enable"),
    "authorizer.class.name",
    "max.connections.per.ip.overrides",
    "sasl.server.callback.handler.class",
    "transaction.two.phase.commit.enable",
)
"""The settings of brokers that clients depend on, and of which Odradek does not support every value."""


class Forecast:
    """What will fail after a move. Pass batches of the source to `check`, or call `sample`; then call `problems`."""

    def __init__(self, source: Client, target: Client, topics: Iterable[str]) -> None:
        self._source = source
        self.scans: dict[str, TopicScan] = defaultdict(TopicScan)
        """The schema ids in a sample of each topic's batches."""
        self.gaps: list[str] = []
        """A sentence about each check that has failed."""
        self.warnings: list[str] = []
        self._refusals: dict[str, str] = {}
        """For each topic, a sentence about its first batch that the target would refuse."""
        bounds = [int(entry.value or 0) for entry in self._broker_settings(target) if entry.name == DECOMPRESSED_BATCH]
        bytes_max = min(bounds, default=DECOMPRESSED_BYTES_DEFAULT)
        described = read_configs(source, TOPIC, topics)
        self.gaps += [f"the batches of {topic} were not checked: {error}" for topic, error in described.errors.items()]
        self._rules = {
            topic: _rules({entry.name: entry.value for entry in entries if entry.value}, bytes_max)
            for topic, entries in described.succeeded.items()
        }

    def check(self, partition: TopicPartition, batches: Iterable[memoryview]) -> None:
        topic = partition.topic
        for batch in batches:
            if self.scans[topic].is_sampled(len(batch)):
                self.scans[topic].add_batch(partition, batch)
            if topic in self._rules and topic not in self._refusals and (why := refusal_of(batch, self._rules[topic])):
                self._refusals[topic] = (
                    f"after the move, a producer of {topic} will fail with batches like that of {partition} at offset "
                    f"{parse(batch).base_offset}: {why}"
                )

    def sample(self) -> None:
        """Check the newest batches of each partition."""
        try:
            unread = self._read_newest(monotonic() + SAMPLE_S)
        except ClientError as error:
            self.gaps.append(f"it was not checked whether the target accepts the producers' batches: {error}")
            return
        if unread:
            self.warnings.append(
                f"the producers' batches in {unread:,} partitions were not checked: mirror verify does it"
            )

    def _read_newest(self, deadline: float) -> int:
        """Returns the number of partitions that were not read to their end in time."""
        topics = self._source.topics(self._rules)
        partitions = [TopicPartition(name, info.number) for name in topics for info in topics[name].partitions]
        starts, ends = (offsets_at(self._source, dict.fromkeys(partitions, at)) for at in (EARLIEST, LATEST))
        positions = {partition: max(starts[partition], end - SAMPLE_OFFSETS) for partition, end in ends.items()}
        fetcher = Fetcher(self._source, positions, raw=self.check, wait_ms=50)
        while True:
            fetcher.positions = {partition: at for partition, at in fetcher.positions.items() if at < ends[partition]}
            if not fetcher.positions or monotonic() > deadline:
                return len(fetcher.positions)
            fetcher.poll()

    def problems(self) -> list[str]:
        settings = list(unsupported(self._broker_settings(self._source)))
        return list(dict.fromkeys([*self._refusals.values(), *settings, *self._refused_acls()]))

    def _refused_acls(self) -> Iterator[str]:
        try:
            acls = self._source.list_acls()
        except ClientError as error:
            if not (is_denied(error) or isinstance(error, Unsupported) or error.code == ErrorCode.SECURITY_DISABLED):
                self.gaps.append(f"the ACLs of the source were not checked: {error}")
            return
        for acl in acls:
            try:
                acl.check()
            except Refused as refused:
                text = f"after the move, an ACL of {acl.principal} will be missing: {refused.message}"
                if matches_no_client(acl):
                    self.warnings.append(text)
                else:
                    yield text

    def _broker_settings(self, client: Client) -> list[ConfigEntry]:
        try:
            brokers = describe_configs(client, BROKER, map(str, client.cluster(()).nodes))
        except ClientError as error:
            if not is_denied(error):
                self.gaps.append(f"the settings of the brokers at {client.addresses[0]} were not checked: {error}")
            return []
        return [entry for entries in brokers.values() for entry in entries]


def _rules(settings: Mapping[str, str], decompressed_bytes_max: int) -> Rules:
    """Return the rules for the form and the size of a topic's batches. Keys and timestamps are not checked, because the
    source has already applied the same rules to them."""
    needs_records = (
        "compact" in settings.get("cleanup.policy", "")
        or settings.get("message.timestamp.before.max.ms") not in (None, str(LONG_MAX))
        or settings.get("max.decompressed.message.bytes") not in (None, str(DECOMPRESSED_MAX))
    )
    return Rules(
        walk=settings.get("record.validation.enable") != "false",
        timestamp_type=LOG_APPEND_TIME,  # No timestamp is judged.
        record_bytes_max=DECOMPRESSED_MAX if needs_records else None,  # With any limit, the records must be read.
        decompressed_bytes_max=decompressed_bytes_max,
    )


def refusal_of(stored: memoryview, rules: Rules) -> str | None:
    """Return why a node would refuse a stored batch from a producer, or None if it would not."""
    header = parse(stored)
    if header.is_control or not header.count:
        return None
    if header.producer_id >= 0 > header.producer_epoch:
        return f"it has a producer id, and the epoch {header.producer_epoch}"
    try:
        unchecked = finished(accepting(stored, header, rules, 0)).unchecked
    except Refused as refused:
        has_gaps = header.count <= header.last_offset_delta  # Compaction has made them, and not the producer.
        return None if has_gaps and refused.code is ErrorCode.INVALID_RECORD else refused.message
    return None if unchecked is None else unchecked.message


def unsupported(entries: Iterable[ConfigEntry]) -> Iterator[str]:
    """Yield a sentence about each setting of the source's brokers that clients will miss at the target."""
    for entry in entries:
        if entry.value and not entry.default:
            for why in _objections(unprefixed(entry.name), entry.value):
                yield f"after the move, the source's {entry.name}={entry.value} cannot apply: {why}"


def _objections(name: str, value: str) -> list[str]:
    if name == "sasl.enabled.mechanisms" and "GSSAPI" in value.upper():
        return ["Kerberos is not supported, so its clients need another mechanism"]
    try:
        warnings = (
            parse_broker({name: value}).warnings if name in CHECKED_SETTINGS else assignor_warnings({name: value})
        )
    except ConfigError as error:
        return [error.reason or error.message]
    return [why for _, why in warnings]
