"""This module represents one of the two nodes, Kafka or Odradek, as a client sees it.

A side has its connections, the API versions that it serves, and its own id for each of Kafka's ids.
"""

import itertools
import select
import socket
import struct
import time

from odradek.core.config.address import parse_address
from odradek.core.wire.frames import decode_response, encode_request
from odradek.core.wire.registry import NAMES
from tests.jvm.twin.messages import as_message, as_values, error_codes, shift_epochs
from tests.support.waiting import wait_until

TIMEOUT_S = 60
MAIN = "twin"
"""The connection of all requests that do not wait.  The name of a connection is also its client id."""

RETRIED_S = {"COORDINATOR_LOAD_IN_PROGRESS": TIMEOUT_S, "COORDINATOR_NOT_AVAILABLE": 2, "CONCURRENT_TRANSACTIONS": 2}
"""For how long.  The last two are also the final answer to some mistakes."""

PAUSE_S = 0.05
BARRIER = "twin-barrier"


class Side:
    """Requests and answers are dicts (see `messages`).  A closed connection answers `{"connection": "closed"}`."""

    def __init__(self, address, other_brokers=None):
        self.address = parse_address(address)
        self.other_brokers = other_brokers or {}
        """The brokers besides this one, by their ids. Each has `start` and `stop`."""
        self.stopped = set()
        """The ids of those that a story has stopped."""
        self.last_wait_ms = 0
        """How long the last response of `request` took."""
        self.ids = {}
        """This node's id, by the kind and the value of Kafka's."""
        self._first_epochs = {}
        """The first leader epoch of each recreated topic, by its name and by its id."""
        self._connections = {}
        self._marks = itertools.count(int(time.time()))
        served = self.request("ApiVersions", 0)["api_keys"]
        self.versions = {row["api_key"]: (row["min_version"], row["max_version"]) for row in served}

    def request(self, api, version, **values):
        """The answer, after the errors that every client retries."""
        for tries in range(1, round(TIMEOUT_S / PAUSE_S) + 1):
            sent_at = time.monotonic()
            self.send(api, version, values)
            answer = self.receive(api, version)
            self.last_wait_ms = (time.monotonic() - sent_at) * 1000
            if all(RETRIED_S.get(code, 0) <= tries * PAUSE_S for code in error_codes(answer)):
                break
            time.sleep(PAUSE_S)
        return answer

    def send(self, api, version, values, connection=MAIN):
        if connection not in self._connections:
            self._connections[connection] = socket.create_connection((self.address.host, self.address.port), TIMEOUT_S)
            self._connections[connection].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        request = as_message(NAMES[api].request, version, shift_epochs(values, self._first_epochs, +1), self.ids)
        self._connections[connection].sendall(b"".join(encode_request(NAMES[api].key, version, 1, connection, request)))

    def has_answered(self, connection, within_s):
        return bool(select.select([self._connections[connection]], [], [], within_s)[0])

    def receive(self, api, version, connection=MAIN):
        try:
            (size,) = struct.unpack(">i", self._read(connection, 4))
            frame = self._read(connection, size)
        except ConnectionError:
            self._connections.pop(connection).close()
            return {"connection": "closed"}
        answer = as_values(decode_response(NAMES[api].key, version, memoryview(frame))[1], version)
        # Like Kafka, Odradek shows the epoch 0 for a share partition that no leader has read yet.
        no_epoch = 0 if api == "DescribeShareGroupOffsets" else -1
        return shift_epochs(answer, self._first_epochs, -1, no_epoch)

    def count_epochs_from_now(self, name):
        """From now on, show the present leader epoch of a new topic as 0, in requests and in answers.

        Odradek starts a recreated topic above the epochs of its namesake, and Kafka at 0. All else must be the same.
        """
        self._first_epochs.pop(name, None)
        (topic,) = self.request("Metadata", 12, topics=[{"name": name}], allow_auto_topic_creation=False)["topics"]
        self._first_epochs |= dict.fromkeys((name, topic["topic_id"]), topic["partitions"][0]["leader_epoch"])

    def delete_offsets(self, group_prefix, name):
        """Delete the offsets 0 that Odradek gives the readers of a recreated topic, in both of its partitions."""
        topics = [{"name": name, "partitions": [{"partition_index": index} for index in range(2)]}]
        for group in self.request("ListGroups", 4)["groups"]:
            if group["group_id"].startswith(group_prefix):
                self.request("OffsetDelete", 0, group_id=group["group_id"], topics=topics)

    def _read(self, connection, size):
        data = b""
        while len(data) < size:
            if not (more := self._connections[connection].recv(size - len(data))):
                raise ConnectionError
            data += more
        return data

    def catch_up(self):
        """Wait until the broker has applied all decisions of the controller.

        A quota serves as a mark in the metadata log.  The second mark shows that the first is no longer being applied.
        """
        for _ in range(2):
            self._pass_mark(float(next(self._marks)))

    def _pass_mark(self, mark):
        entity = {"entity_type": "client-id", "entity_name": BARRIER, "match": BARRIER}
        change = {"key": "consumer_byte_rate", "value": mark}
        # Kafka's controller may deny the change while it is still applying the deletion of a story's ACLs.
        entries = [{"entity": [entity], "ops": [change]}]
        self.wait_for(lambda answer: set(error_codes(answer)) <= {"NONE"}, "AlterClientQuotas", 1, entries=entries)
        self.wait_for(lambda answer: str(mark) in str(answer), "DescribeClientQuotas", 1, components=[entity])

    def wait_for(self, condition, api, version, **values):
        """Repeat a request until its answer meets the condition."""
        what = f"another response of {self.address} to {api}"
        wait_until(lambda: self.request(api, version, **values), what, 0.002, accept=condition)

    def stop_broker(self, node_id):
        self.stopped.add(node_id)
        self.other_brokers[node_id].stop()

    def start_broker(self, node_id):
        self.other_brokers[node_id].start()
        self.stopped.remove(node_id)

    def close_connections(self):
        while self._connections:
            self._connections.popitem()[1].close()

    def disconnect(self):
        self.close_connections()
        self.ids.clear()
