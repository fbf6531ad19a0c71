"""This module runs Kafka and Odradek side by side, for scenarios (stories) that send the same requests to both.

It removes what a story leaves behind.
Invariant: a story begins with all brokers running, and without ACLs, quotas, users, dynamic broker settings, and topics
of other stories.
"""

import contextlib
from collections import Counter

from tests.jvm.twin.clusters import running
from tests.jvm.twin.differences import accepted_by
from tests.jvm.twin.messages import OK
from tests.jvm.twin.stories import STORIES
from tests.jvm.twin.twin import PREFIX, Diverged, Twin

ANY_ACL = {
    **dict.fromkeys(("resource_type_filter", "pattern_type_filter", "operation", "permission_type"), 1),
    **dict.fromkeys(("resource_name_filter", "principal_filter", "host_filter")),
}
BROKER, DELETE = 4, 1
DYNAMIC_SOURCES = {"1": 2, "": 3}
"""The `config_source` of a dynamic setting, by the name of the broker resource."""


class Pair(contextlib.ExitStack):
    """Kafka and Odradek, with as many nodes as a story needs. They start when they are first needed.

    `emulates` is Odradek's `emulate.kafka`.
    """

    def __init__(self, emulates):
        super().__init__()
        self.emulates = emulates
        self._sides_by_size = {}
        self.asked = Counter()
        """The requests so far, by API and version."""
        self.matched = Counter()
        """How often each pattern of the accepted differences has matched."""

    def _sides(self, nodes):
        if nodes not in self._sides_by_size:
            sides = self.enter_context(running(nodes, self.emulates))
            for side in sides:
                self.callback(side.disconnect)
                _clean(side)
                for key_type in (0, 1):  # This creates the topics of the coordinators.
                    side.wait_for(_has_succeeded, "FindCoordinator", 1, key="t", key_type=key_type)
            self._sides_by_size[nodes] = sides
        return self._sides_by_size[nodes]

    def unexplained(self, story, seed, show=None):
        """The differences of a story that are not accepted, each with its request.

        A node's background work can decide an answer, so a difference counts only if a second run shows it too.
        """
        found = self._run(story, seed, show)
        again = found and self._run(story, seed, None)
        return {line: request for line, request in found.items() if line in again}

    def _run(self, story, seed, show):
        sides = self._sides(STORIES[story].nodes)
        twin = Twin(*sides, f"{story} {seed}", self.emulates, show)
        try:
            with contextlib.suppress(Diverged):
                STORIES[story].run(twin)
        finally:
            for side in sides:
                _clean(side)
        self.asked += twin.asked
        accepting = {line: accepted_by(line, self.emulates) for line in twin.differences}
        self.matched.update(pattern for patterns in accepting.values() for pattern in patterns)
        return {line: request for line, request in twin.differences.items() if not accepting[line]}


def _has_succeeded(answer):
    return answer["error_code"] == OK


def _clean(side):
    side.disconnect()
    for node_id in sorted(side.stopped):
        side.start_broker(node_id)
    if side.request("DeleteAcls", 1, filters=[ANY_ACL])["filter_results"][0]["matching_acls"]:
        side.catch_up()
    topics = [
        topic["name"]
        for topic in side.request("Metadata", 1, topics=None)["topics"]
        if topic["name"].startswith(PREFIX)
    ]
    side.request("DeleteTopics", 5, topic_names=topics, timeout_ms=30_000)
    for quota in side.request("DescribeClientQuotas", 1)["entries"]:
        changes = [{"key": quota_value["key"], "remove": True} for quota_value in quota["values"]]
        side.request("AlterClientQuotas", 1, entries=[quota | {"ops": changes}])
    for user in side.request("DescribeUserScramCredentials", 0, users=None)["results"]:
        for credential in user["credential_infos"]:
            side.request("AlterUserScramCredentials", 0, deletions=[credential | {"name": user["user"]}])
    for name, source in DYNAMIC_SOURCES.items():
        resource = {"resource_type": BROKER, "resource_name": name, "configuration_keys": None}
        for setting in side.request("DescribeConfigs", 4, resources=[resource])["results"][0]["configs"]:
            if setting["config_source"] == source:
                removal = {"name": setting["name"], "value": None, "config_operation": DELETE}
                side.request("IncrementalAlterConfigs", 1, resources=[resource | {"configs": [removal]}])
    side.catch_up()
