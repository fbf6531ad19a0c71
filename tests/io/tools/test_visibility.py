"""A backup that promises all topics of a kind refuses to begin if one of them may be hidden from its user."""

import pytest

from odradek.core.security.acl import Acl, Operation, PatternType, Permission, ResourceType
from tests.sim.commands.row import commit
from tests.support.lab_sockets import hide_node_state
from tests.support.tool_lab import ToolLab

EVERYTHING = ()
BOTH_BROKERS = pytest.mark.parametrize("is_kafka", [False, True], ids=["Odradek", "Kafka"])


@pytest.fixture
def lab(monkeypatch):
    lab = ToolLab(monkeypatch, 1, users=["saver"], settings={"offsets.topic.num.partitions": "1"})
    lab.ok("topic create shop.orders shop.prices payments")
    commit(lab.admin, "billing", "payments", 0)  # The cluster then has an internal topic.
    return lab


def is_refused(lab, home, patterns):
    outcome = lab.run(["backup", home, "--no-groups", *(f"--topic={pattern}" for pattern in patterns)], "saver")
    assert outcome.code == ("cannot see" in outcome.err) == (not home.exists()), outcome
    return bool(outcome.code)


@BOTH_BROKERS
def test_a_team_may_save_its_own_topics_but_not_everything(lab, tmp_path, monkeypatch, is_kafka):
    own = Acl(ResourceType.TOPIC, "shop.", PatternType.PREFIXED, "User:saver", "*", Operation.ALL, Permission.ALLOW)
    lab.admin.create_acls([own])
    if is_kafka:
        hide_node_state(monkeypatch)

    choices = [EVERYTHING, ["*"], ["s*"], ["*s"], ["shop.*"], ["shop.orders"]]
    refused = [choice for n, choice in enumerate(choices) if is_refused(lab, tmp_path / str(n), choice)]

    assert refused == choices[:4]


@BOTH_BROKERS
def test_a_user_who_sees_all_topics_saves_them_until_one_is_denied(lab, tmp_path, monkeypatch, is_kafka):
    lab.allow("saver", "ALL TOPIC *", "ALL CLUSTER")
    if is_kafka:
        hide_node_state(monkeypatch)
    assert not is_refused(lab, tmp_path / "all", EVERYTHING)

    lab.deny("saver", "ALL TOPIC shop.prices")

    choices = [EVERYTHING, ["shop.*"], ["pay*"]]
    assert [is_refused(lab, tmp_path / str(n), choice) for n, choice in enumerate(choices)] == [True, True, False]


def test_a_hidden_internal_topic_is_no_obstacle(lab, tmp_path):
    lab.allow("saver", "ALL TOPIC shop.orders", "ALL TOPIC shop.prices", "ALL TOPIC payments", "ALL CLUSTER")

    assert not is_refused(lab, tmp_path / "all", EVERYTHING)
