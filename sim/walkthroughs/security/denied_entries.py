"""This walkthrough sends administrative requests of which a user may use only some entries
(`docs/reference/apis.md#permissions`). Where an entry has a second fault, the expected error is the one that Kafka
reports."""

from collections import Counter
from itertools import permutations
from typing import Any, Final

from odradek.core.security.acl import Operation, PatternType, ResourceType
from odradek.core.wire.commits import OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics
from odradek.core.wire.metadata import MetadataRequest, MetadataRequestTopic
from odradek.core.wire.producers import DescribeProducersRequest
from odradek.core.wire.topics import DeleteTopicsRequest, DeleteTopicState
from odradek.sim.clients.contents import filled
from odradek.sim.clients.scripted.requests import topic_creation, topic_growth
from odradek.sim.walkthroughs.client import OFFSETS_BY_NAME, SandboxClient
from odradek.sim.walkthroughs.operating import config_requests as configs
from odradek.sim.walkthroughs.peer import Peer, error_of, nearby_node
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.security.admin_requests import AUTHORIZED, SECURED, Acl, acl_creation, logged_in

DENIED: Final = "TOPIC_AUTHORIZATION_FAILED"
INVALID: Final = "INVALID_REQUEST"
UNKNOWN_ID: Final = b"\7" * 16
OPERATIONS_OMITTED: Final = -(2**31)
RIGHTS: Final = (
    Acl(name="own", pattern_type=PatternType.PREFIXED, operation=Operation.ALL),
    Acl(name="visible", pattern_type=PatternType.PREFIXED, operation=Operation.DESCRIBE),
    Acl(name="creatable", operation=Operation.CREATE),
    Acl(ResourceType.GROUP, "readers", principal="User:*", operation=Operation.ALL),
)
"""The user alice has no right on the topic "secret", and bob has none on any topic."""


def denied_entries_reveal_nothing(sandbox: Sandbox) -> None:
    """An entry for which the user lacks the right changes nothing, and its result has no name, setting or offset that
    she may not see. The other entries of the request are carried out."""
    cluster = nearby_node(sandbox, SECURED | AUTHORIZED)
    admin = SandboxClient(cluster)
    for name in ("visible", "secret"):
        admin.create_topic(name)
        admin.commit("readers", (name, 0), 7)
    admin.change(acl_creation(*RIGHTS))
    before = admin.topics()
    alice = logged_in(cluster, "alice")
    for check in (_check_creation, _check_settings, _check_descriptions, _check_offsets, _check_deletion):
        check(alice)
    _check_user_without_rights(logged_in(cluster, "bob"))
    cluster.restart(settings={"delete.topic.enable": "false"})
    alice = logged_in(cluster, "alice")
    for version, error in ((2, INVALID), (3, "TOPIC_DELETION_DISABLED")):
        alice.expect(DeleteTopicsRequest(topic_names=("secret", "visible")), error, version)
    alice.expect(topic_growth("secret", 2), DENIED)
    sandbox.expect("the topics and their partitions", admin.topics(), before | {"creatable": 1})


def _expect_results(alice: Peer, results: Any, *promised: tuple[str | None, str]) -> None:
    """Check the name and the error of each result, in any order."""
    actual = Counter((result.name, error_of(result)) for result in results)
    alice.sandbox.expect("the names and errors of the results", actual, Counter(promised))


def _check_creation(alice: Peer) -> None:
    rng = alice.sandbox.rng
    creation = topic_creation("own", 1, {})
    for name in rng.sample(("creatable", "secret", "new", "twice", "twice", "no name!"), 6):
        creation.topics += topic_creation(name, 1, {}).topics
    results = alice.request(creation, rng.randint(5, 7)).topics
    denied = [(name, DENIED) for name in ("secret", "new", "no name!")]
    _expect_results(alice, results, ("own", ""), ("creatable", ""), ("twice", INVALID), *denied)
    for topic in results:
        shown = (
            topic.num_partitions,
            topic.replication_factor,
            bool(topic.configs),
            bool(topic.topic_config_error_code),
        )
        promised = (1, 1, True, False) if topic.name == "own" else (-1, -1, False, topic.name == "creatable")
        alice.sandbox.expect(f"the description of the new topic {topic.name}", shown, promised)
        names_right = "CREATE" in (topic.error_message or "")
        alice.sandbox.expect(
            f"whether the result of {topic.name} names a right", names_right, error_of(topic) == DENIED
        )
    growth = topic_growth("own", 2)
    for name in ("secret", "visible", "secret"):
        growth.topics += topic_growth(name, 2).topics
    results = alice.request_in_any_version(growth).results
    _expect_results(alice, results, ("own", ""), ("visible", DENIED), ("secret", INVALID))


def _check_settings(alice: Peer) -> None:
    """A right on a topic does not count for the group of the same name, nor the other way round."""
    admin = Peer(alice.cluster)
    for kind, name, setting, error in (
        (configs.TOPIC, "own", "retention.ms", ""),
        (configs.TOPIC, "visible", "retention.ms", DENIED),
        (configs.GROUP, "readers", "consumer.session.timeout.ms", ""),
        (configs.GROUP, "own", "consumer.session.timeout.ms", "GROUP_AUTHORIZATION_FAILED"),
        (configs.BROKER, "1", "log.retention.ms", "CLUSTER_AUTHORIZATION_FAILED"),
    ):
        resource = configs.Resource(kind, name)
        alice.expect(configs.replacement(resource, {setting: 50_000}), error)
        alice.expect(configs.incremental([resource], (setting, configs.SET, "50000")), error)
        (result,) = alice.expect(configs.description(resource, setting), error).results
        alice.sandbox.expect(f"whether the user sees settings of {resource}", bool(result.configs), not error)
        value = configs.described(admin, resource, setting)[setting].value
        alice.sandbox.expect(f"whether {resource} has changed", value == "50000", not error)


def _check_descriptions(alice: Peer) -> None:
    secret_id = alice.cluster.image.topics["secret"].topic_id
    for entry in (MetadataRequestTopic(name="creatable"), MetadataRequestTopic(name=None, topic_id=secret_id)):
        request = MetadataRequest(topics=(entry,), include_topic_authorized_operations=True)
        (topic,) = alice.expect(request, DENIED).topics
        shown = (topic.name, topic.topic_id, topic.partitions, topic.topic_authorized_operations)
        alice.sandbox.expect(
            "the metadata of a hidden topic", shown, (entry.name, entry.topic_id, (), OPERATIONS_OMITTED)
        )
    for name, error in (("own", ""), ("visible", DENIED), ("missing", DENIED), ("no name!", "INVALID_TOPIC_EXCEPTION")):
        alice.expect(filled(DescribeProducersRequest, 0, name=name), error)


def _offsets_of(alice: Peer, *names: str) -> OffsetFetchRequestGroup:
    """Build the entry that requests the group's offsets for these topics, or for all."""
    ids = {name: topic.topic_id for name, topic in alice.cluster.image.topics.items()}
    topics = [
        OffsetFetchRequestTopics(name=name, topic_id=ids.get(name, UNKNOWN_ID), partition_indexes=(0,))
        for name in names
    ]
    return OffsetFetchRequestGroup(group_id="readers", topics=tuple(topics) or None)


def _check_offsets(alice: Peer) -> None:
    sandbox = alice.sandbox
    for version, of_missing in ((OFFSETS_BY_NAME, DENIED), (OFFSETS_BY_NAME + 1, "UNKNOWN_TOPIC_ID")):
        for names, promised in (
            ((), [("", 7)]),
            (("visible", "secret", "missing"), [("", 7), (DENIED, -1), (of_missing, -1)]),
        ):
            (group,) = alice.request(OffsetFetchRequest(groups=(_offsets_of(alice, *names),)), version).groups
            results = [(error_of(part), part.committed_offset) for topic in group.topics for part in topic.partitions]
            sandbox.expect(f"the committed offsets of the topics {names}", sorted(results), promised)
    for entries in permutations((_offsets_of(alice), _offsets_of(alice, "visible"))):
        groups = alice.request(OffsetFetchRequest(groups=entries), OFFSETS_BY_NAME).groups
        shown = sorted({topic.name for group in groups for topic in group.topics})
        sandbox.expect("the topics of a group that is requested twice", shown, ["visible"])


def _check_deletion(alice: Peer) -> None:
    ids = {name: topic.topic_id for name, topic in alice.cluster.image.topics.items()}
    entry = DeleteTopicState
    for entries, *promised in (
        ([entry(name="secret"), entry(name="missing")], ("secret", DENIED), ("missing", DENIED)),
        (
            [entry(name="visible"), entry(name="visible-2")],
            ("visible", DENIED),
            ("visible-2", "UNKNOWN_TOPIC_OR_PARTITION"),
        ),
        ([entry(name="secret")] * 2, ("secret", INVALID)),
        ([entry(topic_id=ids["secret"])] * 2, (None, INVALID)),
        ([entry(name="own", topic_id=ids["secret"])], ("own", INVALID)),
        ([entry(topic_id=UNKNOWN_ID)], (None, "UNKNOWN_TOPIC_ID")),
        ([entry(topic_id=UNKNOWN_ID)] * 2, (None, INVALID)),
        ([entry(name="own", topic_id=UNKNOWN_ID)], ("own", INVALID)),
        (
            [entry(topic_id=ids[name]) for name in ("secret", "own", "visible")],
            (None, DENIED),
            ("own", ""),
            ("visible", DENIED),
        ),
    ):
        results = alice.request(DeleteTopicsRequest(topics=tuple(entries), timeout_ms=5000)).responses
        _expect_results(alice, results, *promised)


def _check_user_without_rights(bob: Peer) -> None:
    """An unknown topic id has no name on which a right could be missing, so it is not logged as a denial."""
    by_id = MetadataRequestTopic(name="", topic_id=UNKNOWN_ID)
    bob.expect(MetadataRequest(topics=(by_id,)), "UNKNOWN_TOPIC_ID")
    bob.expect(DeleteTopicsRequest(topics=(DeleteTopicState(topic_id=UNKNOWN_ID),)), "UNKNOWN_TOPIC_ID")
    for name, error in (("missing", "UNKNOWN_TOPIC_ID"), ("secret", DENIED)):
        bob.expect(OffsetFetchRequest(groups=(_offsets_of(bob, name),)), error, OFFSETS_BY_NAME + 1)
    denied = [line["resource"] for line in bob.cluster.logged("access denied") if line["principal"] == "User:bob"]
    bob.sandbox.require(len(denied) == 1 and "secret" in denied[0], f"the logged denials are about {denied}")
