"""A user without a right on the cluster sees and restores the deleted topics that it may read and delete."""

from itertools import combinations
from types import SimpleNamespace

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.types import HIDDEN_NAME
from odradek.core.wire.trash import DescribeTrashRequest
from odradek.io.client.admin import trash
from tests.support.consumers import Scene
from tests.support.exchanges import deletion
from tests.support.secured import SETTINGS, as_user, grant, secured
from tests.support.trash import restoring

NEEDED = ("READ TOPIC own", "DELETE TOPIC own", "CREATE TOPIC new")


@pytest.mark.parametrize("rights", [*combinations(NEEDED, 2), NEEDED])
def test_a_topic_is_seen_and_restored_exactly_with_the_rights_of_its_owner(rights):
    lab, root, app = secured("foreign", "own")
    for name in ("foreign", "own"):
        root.request(deletion(name))
        lab.sleep(1000)  # The trash is ordered by the time of the deletion.
    grant(root, "DELETE TOPIC unrelated", "DESCRIBE TOPIC foreign", *rights)

    report = trash._trash_at(SimpleNamespace(ask=app.request), 1)
    seen = {topic.name for topic in report.topics.values()}, {entry.topic for entry in report.entries}
    (stolen,) = app.request(restoring(lab, "new", 0)).topics
    (restored,) = app.request(restoring(lab, "new", 1)).topics

    owned = {"own"} if set(NEEDED[:2]) <= set(rights) else set()
    assert seen == (owned, owned)
    assert stolen.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
    assert restored.error_code == (0 if rights == NEEDED else ErrorCode.TOPIC_AUTHORIZATION_FAILED)


def test_an_owner_learns_that_a_foreign_group_reads_its_topic_but_not_its_name():
    scene = Scene(1, **SETTINGS)
    scene.settle(scene.joined("a"))
    app, request = as_user(scene.lab.connect()), DescribeTrashRequest(readers_of="t")
    grant(scene.client, "DELETE TOPIC other")
    assert app.request(request).error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED

    grant(scene.client, "CREATE TOPIC t")
    assert list(app.request(request).running_groups) == [HIDDEN_NAME]
    grant(scene.client, "DESCRIBE GROUP g")
    assert list(app.request(request).running_groups) == ["g"]
