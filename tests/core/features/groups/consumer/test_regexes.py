from odradek.core.errors import ErrorCode
from odradek.core.limits import Limits
from tests.support.consumers import Consumer, Scene
from tests.support.secured import SETTINGS, acl, as_user, grant


def by_regex(scene, name, regex):
    return scene.joined(name, subscribed_topic_names=(), subscribed_topic_regex=regex)


def topics(member):
    return sorted({topic for topic, _ in member.owned})


def test_an_expression_is_resolved_with_the_smallest_budget():
    scene = Scene(limits=Limits(shard_work_per_step=1))
    member = by_regex(scene, "m", "t")

    scene.settle(member)

    assert topics(member) == ["t"]


def test_an_invalid_expression_is_refused_with_the_reason():
    member = Consumer(scene := Scene(), "a", subscribed_topic_regex="(t")

    assert member.send_heartbeat() == ErrorCode.INVALID_REGULAR_EXPRESSION
    assert "missing )" in member.response.error_message and scene.listed() == []


def test_a_member_keeps_what_its_new_expression_matches_too_and_nothing_without_one():
    scene = Scene()
    member = by_regex(scene, "a", "t")
    scene.settle(member)

    member.fields["subscribed_topic_regex"] = "t.*"
    for _ in range(3):
        scene.settle(member, rounds=1)
        assert topics(member) == ["t"]
    member.fields["subscribed_topic_regex"] = ""
    scene.settle(member)

    assert (topics(member), scene.group.resolved, scene.listed()) == ([], {}, [("consumer", "Stable")])


class User(Consumer):
    """A member with a connection and a principal of its own."""

    def send_heartbeat(self, **fields):
        self.response = as_user(self.scene.lab.connect(), self.id).request(self.heartbeat_request(**fields))
        return ErrorCode(self.response.error_code)


def test_each_member_gets_only_topics_that_it_may_describe_also_after_a_restart_and_a_change_of_acls():
    scene = Scene(**SETTINGS)
    for name in "abc":
        scene.create(f"{name}1", 2)
    members = [User(scene, name, subscribed_topic_names=(), subscribed_topic_regex=".*") for name in "ab"]
    for name in "ab":
        grant(scene.client, *[acl(it, principal=f"User:{name}") for it in ("READ GROUP g", f"READ TOPIC {name}1")])
    scene.settle(*members)
    assert (list(map(topics, members)), scene.group.resolved) == ([["a1"], ["b1"]], {".*": ("a1", "b1")})

    scene.restart()
    scene.settle(members[0])
    members[1].beat()
    assert (list(map(topics, members)), scene.group.resolved) == ([["a1"], ["b1"]], {".*": ("a1", "b1")})

    grant(scene.client, acl("DESCRIBE TOPIC c1", principal="User:b"))
    scene.settle(*members)
    assert list(map(topics, members)) == [["a1"], ["b1", "c1"]]
