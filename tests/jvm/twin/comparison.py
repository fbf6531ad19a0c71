"""This module compares two responses to one request, field by field.

It lists the fields that cannot be equal on two nodes, and those that identify an entry of a list. The caller decides
which differences are accepted.
Invariant: an id of one node is paired with one id of the other, when both are first seen.
"""

from collections import Counter

from tests.jvm.twin.messages import IDS, OK, error_codes, moment
from tests.jvm.twin.side import BARRIER

NO_ID = (bytes(16), -1, "", None)
UUID_CHARACTERS = 36
METADATA_LOG = "__cluster_metadata"

IGNORED = {
    *("error_message", "batch_index_error_message", "acknowledge_error_message", "status_detail", "documentation"),
    *("throttle_time_ms", "log_dir", "cluster_id", "replica_directory_id", "finalized_features_epoch"),
    "partition_size",
}
"""Free texts, and what depends on the installation or on the compressor."""

ONLY_SIGN = {
    *("port", "total_bytes", "usable_bytes", "log_end_offset"),
    *("log_append_time_ms", "transaction_start_time_ms", "last_fetch_timestamp", "last_caught_up_timestamp"),
}

NAMES = ("name", "topic", "group_id", "transactional_id")
KEYS = (
    *("topic_name", "user", "key", "resource_type", "resource_name", "pattern_type", "principal", "host", "operation"),
    *("permission_type", "entity_type", "entity", "partition_index", "partition", "partition_id", "index", "api_key"),
    *("mechanism", "batch_index", "feature", "member_id", "topic_id", "first_offset", "producer_id", "subtopology_id"),
)
"""An entry of a list is identified by the first of `NAMES` that it has, or else by all of these that it has."""

IN_ORDER = {"synonyms", "filter_results", "records", "replica_nodes", "replicas"}
"""The lists whose order has a meaning."""

SHOWN_BY_KEY = {"configs", "supported_features", "finalized_features", "api_keys"}
"""The lists whose keys are part of the text of a difference."""

LISTINGS = {"topics", "groups", "transaction_states", "replica_election_results", "config_resources"}
"""The lists that can name what other stories and tests have made."""


class Comparison:
    """The answers of one story.  `prefix` begins the names that it uses; `own_ids` gets Odradek's id for Kafka's."""

    def __init__(self, prefix, own_ids):
        self._prefix = prefix
        self._own_ids = own_ids
        self._kafkas_ids = {}
        self._request = ""

    def differences(self, request, kafka, odradek):
        """Lines of the form `path.of.field: Kafka's value -> Odradek's`."""
        self._request = repr(request)
        if "connection" in kafka | odradek:
            outcomes = ("/".join(sorted(set(error_codes(answer)))) for answer in (kafka, odradek))
            return list(self._values("connection", "", *outcomes))
        return list(self._any("", "", kafka, odradek))

    def _any(self, path, name, kafka, odradek):
        if isinstance(kafka, dict) and isinstance(odradek, dict):
            return self._structs(path, kafka, odradek)
        if isinstance(kafka, list) and isinstance(odradek, list):
            return self._lists(path, name, kafka, odradek)
        return self._values(path, name, kafka, odradek)

    def _structs(self, path, kafka, odradek):
        """Where the error codes differ, the other fields follow from that."""
        codes = [name for name in kafka if name.endswith("error_code")]
        names = [name for name in codes if kafka[name] != odradek[name]]
        if not names and _client_of(kafka.get("leader", "")) != _client_of(odradek.get("leader", "")):
            yield "leader: one member -> another"
            return
        if not names:
            names = [name for name in kafka if name not in IGNORED]
            path += "(failed)" * any(kafka[name] != OK for name in codes)
        for name in names:
            yield from self._any(f"{path}.{name}".lstrip("."), name, kafka[name], odradek[name])

    def _lists(self, path, name, kafka, odradek):
        left, right = self._by_key(name, kafka, {}), self._by_key(name, odradek, self._kafkas_ids)
        for key in left | right:
            where = f"{path}({key[0][0]})" if name in SHOWN_BY_KEY else path
            if key in left and key in right:
                yield from self._any(where, name, left[key], right[key])
            elif key in left:
                yield f"{where}: {_entry(left[key])} -> none"
            else:
                yield f"{where}: none -> {_entry(right[key])}"

    def _values(self, path, name, kafka, odradek):
        if name in IDS:
            kafka, odradek = self._paired(IDS[name], kafka, odradek)
        elif name in ONLY_SIGN or (name == "high_watermark" and METADATA_LOG in self._request):
            kafka, odradek = min(kafka, 1), min(odradek, 1)
        elif name.endswith("timestamp"):
            kafka, odradek = moment(kafka), moment(odradek)
        if kafka != odradek:
            yield f"{path}: {_short(kafka)} -> {_short(odradek)}"

    def _paired(self, kind, kafka, odradek):
        absent = (*NO_ID, 0) if kind == "session" else NO_ID
        if kafka in absent or odradek in absent:
            return tuple("no id" if side in absent else "an id" for side in (kafka, odradek))
        if (kind, kafka) not in self._own_ids and (kind, odradek) not in self._kafkas_ids:
            self._own_ids[kind, kafka], self._kafkas_ids[kind, odradek] = odradek, kafka
        return "an id", "an id" if self._kafkas_ids.get((kind, odradek)) == kafka else "another"

    def _by_key(self, name, entries, kafkas_ids):
        """The entries by their key, and by their number among those with that key."""
        found, seen = {}, Counter()
        for entry in entries:
            key = () if name in IN_ORDER else _key(entry, kafkas_ids)
            if (name in LISTINGS and self._is_foreign(key)) or BARRIER in str(key):
                continue
            if seen[key] and isinstance(entry, dict) and "partitions" in entry and "error_code" not in entry:
                found[key, 1] = entry | {"partitions": found[key, 1]["partitions"] + entry["partitions"]}
                continue  # A topic may come in several entries.
            seen[key] += 1
            found[key, seen[key]] = entry
        return found

    def _is_foreign(self, key):
        names = [part for part in key if isinstance(part, str) and not part.isdigit()]
        return any(name and not name.startswith(self._prefix) and repr(name) not in self._request for name in names)


def _key(entry, kafkas_ids):
    if not isinstance(entry, dict):
        return (entry,)
    names = [name for name in NAMES if name in entry][:1] or [name for name in KEYS if name in entry]
    return tuple(_key_part(name, entry[name], kafkas_ids) for name in names)


def _key_part(name, value, kafkas_ids):
    if name == "entity":
        return str(sorted(map(str, value)))
    if name == "member_id":
        return _client_of(value)
    return kafkas_ids.get((IDS.get(name), value), value)


def _client_of(member_id):
    """A member id without the UUID that a coordinator appends to the client's id."""
    return member_id[:-UUID_CHARACTERS] or member_id


def _entry(entry):
    if not isinstance(entry, dict):
        return _short(entry)
    return "/".join(["an entry", *sorted(set(error_codes(entry)) - {OK})])


def _short(value):
    return str(_without_ids(value))[:60] or repr(value)


def _without_ids(value):
    """A line counts only if a second run has it too, and that run has other ids."""
    if isinstance(value, dict):
        return {name: "an id" if name in IDS else _without_ids(field_value) for name, field_value in value.items()}
    return [_without_ids(element) for element in value] if isinstance(value, list) else value
