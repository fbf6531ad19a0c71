"""Which errors a client without a right gets in place of the denial."""

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.wire.registry import APIS
from odradek.core.wire.topics import DeleteTopicsRequest, DeleteTopicState
from odradek.sim.clients.contents import filled
from tests.support.exchanges import creation
from tests.support.secured import codes, grant, secured


def deletion(client, version, *names):
    by_name = DeleteTopicsRequest(topics=tuple(DeleteTopicState(name=name) for name in names))
    request = by_name if version == 6 else DeleteTopicsRequest(topic_names=names)
    return sorted((one.name, one.error_code) for one in client.request(request, version).responses)


@pytest.mark.parametrize("version", [1, 6])
def test_a_deletion_checks_the_right_to_describe_then_existence_then_the_right_to_delete(version):
    lab, root, app = secured("seen", "hidden")
    grant(root, "DESCRIBE TOPIC seen", "DESCRIBE TOPIC missing")
    told = deletion(app, version, "seen", "hidden", "missing", "missing-hidden")
    assert told == [("hidden", 29), ("missing", 3), ("missing-hidden", 29), ("seen", 29)]
    assert {"seen", "hidden"} <= set(lab.node.broker.topics)


def test_a_denied_deletion_by_id_names_only_a_topic_that_may_be_described():
    lab, root, app = secured("seen", "hidden")
    grant(root, "DESCRIBE TOPIC seen")
    ids = [DeleteTopicState(name=None, topic_id=lab.node.broker.topics[name].id) for name in ("seen", "hidden")]
    told = app.request(DeleteTopicsRequest(topics=tuple(ids))).responses
    assert [(one.name, one.error_code) for one in told] == [("seen", 29), (None, 29)]


def test_an_invalid_request_is_told_so_without_any_right():
    _, _, app = secured("t")
    twice = creation("t")
    twice.topics *= 2
    assert [one.error_code for one in app.request(twice).topics] == [ErrorCode.INVALID_REQUEST]
    assert deletion(app, 6, "t", "t") == [("t", ErrorCode.INVALID_REQUEST)]
    assert codes(app.request(filled(APIS[61].request, 0, name="a b"))) == {ErrorCode.INVALID_TOPIC_EXCEPTION}


@pytest.mark.parametrize(("name", "times", "code"), [(None, 1, 100), (None, 2, 42), ("t", 1, 42)])
def test_an_invalid_deletion_is_told_so_before_its_unknown_id(name, times, code):
    _, _, app = secured("t")
    topics = (DeleteTopicState(name=name, topic_id=b"no such topic id"),) * times
    assert [one.error_code for one in app.request(DeleteTopicsRequest(topics=topics)).responses] == [code]
