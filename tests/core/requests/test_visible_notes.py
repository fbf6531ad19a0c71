"""An application's team sees the notes about its clients without a right on the cluster, and no other team does."""

import json

import pytest

from odradek.core.base.client_notes import NAME_BYTES_MAX, NOTES_PER_KIND, ClientEvent, ClientIdentity, NoteKind
from odradek.core.errors import ErrorCode
from odradek.core.requests.visible_notes import CHECKS_MAX, LISTED_BYTES_MAX
from odradek.core.security.acl import Permission
from odradek.core.wire.node_state import DescribeNodeStateRequest
from tests.support.exchanges import batch, commit, coordinating, create, fetch, join_alone, produce
from tests.support.lab import Lab
from tests.support.noted import about_clients, history, noted, writers
from tests.support.secured import SETTINGS, acl, as_user, grant, secured
from tests.support.transacting import TIMEOUT_MS, Transactor

TEXT_OF_MEMBER = "metadata of secret has changed"


def user(lab, root, name, *rights, host="127.0.0.1"):
    if rights:
        grant(root, *[acl(right, principal=f"User:{name}") for right in rights])
    return as_user(lab.connect(host), name)


def with_consumer_note(lab, root, *rights):
    """Let the user `billing` read beyond the end of the topic `t`."""
    billing = user(lab, root, "billing", "READ TOPIC t", *rights)
    assert fetch(billing, "t", 99).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    return billing


def test_only_the_state_of_the_node_needs_a_right_on_the_cluster():
    lab, _, app = secured("t")
    for version in (0, 1):
        assert app.request(DescribeNodeStateRequest(), version).error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED
    denials = lab.node.broker.authorizer.denials

    document = about_clients(as_user(lab.connect(), "other"), topics=("t",), groups=("g",), include_writers=True)

    assert document == {"notes": [], "writers": [], "hidden_writers": [0], "partial": False}
    assert lab.node.broker.authorizer.denials == denials


@pytest.mark.parametrize(
    ("rights", "sees"),
    [
        (["READ TOPIC t"], True),
        (["WRITE TOPIC t"], False),
        (["DESCRIBE TOPIC t", "DESCRIBE CLUSTER", "READ TOPIC other"], False),
    ],
)
def test_the_writers_and_the_notes_about_them_need_the_right_to_read(rights, sees):
    lab, root, _ = secured("t")
    shop = user(lab, root, "shop", "WRITE TOPIC t")
    produce(shop, "t", batch(b"v"))
    assert produce(shop, "t", batch(bytes(2_000_000))).error_code == ErrorCode.MESSAGE_TOO_LARGE

    viewer = user(lab, root, "viewer", *rights)

    assert [writer.user for writer in writers(viewer)] == ["User:shop"] * sees
    assert [note.user for note in noted(viewer)] == ["User:shop"] * sees
    assert [note.reason for note in noted(shop)] == ["MESSAGE_TOO_LARGE"], "a user sees the notes about itself"


@pytest.mark.parametrize(
    ("rights", "groups", "sees"),
    [
        pytest.param(["DESCRIBE TOPIC t", "DESCRIBE GROUP g"], ("g",), True, id="a colleague"),
        pytest.param(["DESCRIBE TOPIC t", "DESCRIBE CLUSTER"], (), True, id="an operator"),
        pytest.param(["DESCRIBE TOPIC t", "DESCRIBE GROUP *"], (), True, id="a monitor of all groups"),
        pytest.param(["DESCRIBE GROUP g", "DESCRIBE CLUSTER"], ("g",), False, id="without the topic"),
        pytest.param(["READ TOPIC t", "READ GROUP h"], ("g", "h"), False, id="another team that reads the topic"),
    ],
)
def test_a_note_about_a_consumer_is_shown_only_to_its_team(rights, groups, sees):
    lab, root, _ = secured("t")
    billing = with_consumer_note(lab, root, "READ GROUP g")
    assert [note.user for note in noted(user(lab, root, "viewer", *rights), groups=groups)] == ["User:billing"] * sees
    assert len(noted(billing, groups=())) == 1


def test_a_consumer_that_may_join_any_group_is_not_in_everybodys_team():
    lab, root, _ = secured("t")
    with_consumer_note(lab, root, "READ GROUP *")
    assert noted(user(lab, root, "viewer", "READ TOPIC t", "READ GROUP h"), groups=("h",)) == []


def test_a_group_that_is_open_for_lack_of_acls_makes_no_team():
    lab = Lab(config=SETTINGS | {"allow.everyone.if.no.acl.found": "true"}).boot()
    root = lab.connect()
    create(root, "t")
    user(lab, root, "operator", "DESCRIBE CLUSTER")
    with_consumer_note(lab, root, "READ GROUP g")
    assert noted(user(lab, root, "viewer", "READ TOPIC t"), groups=("g", "open")) == []


def test_without_logins_only_the_same_host_is_the_same_user():
    lab = Lab(config=SETTINGS | {"super.users": "User:root"}).boot()
    create(as_user(lab.connect(), "root"), "t")
    assert fetch(lab.connect("127.0.0.2"), "t", 0).error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
    assert (len(noted(lab.connect("127.0.0.2"))), noted(lab.connect("127.0.0.3"))) == (1, [])


def test_a_user_and_its_colleagues_see_that_it_has_lost_a_right():
    lab, root, app = secured("t")
    grant(root, "READ GROUP g")
    for _ in range(3):
        assert fetch(app, "t", 0).error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED

    (note,) = noted(app, topics=("t",))
    assert (note.kind, note.user, note.topic, note.reason) == (NoteKind.ACCESS_DENIED, "User:app", "t", "READ")
    assert (note.count, note.client_id, note.host) == (3, "lab", "127.0.0.1")
    assert noted(user(lab, root, "colleague", "DESCRIBE TOPIC t", "DESCRIBE GROUP g")) == [note]
    assert noted(app, topics=("other",)) == []


def test_a_note_about_a_group_needs_the_group_and_its_topic():
    lab, root, app = secured("secret")
    for offset in (5, 1):
        assert commit(root, "g", "secret", offset) == 0
    grant(root, "DESCRIBE GROUP g")
    assert (noted(app), history(app)["notes"]) == ([], [])
    assert noted(user(lab, root, "reader", "READ TOPIC secret", "DESCRIBE CLUSTER")) == []

    grant(root, "DESCRIBE TOPIC secret")
    assert [note.kind for note in noted(app, topics=())] == [NoteKind.OFFSETS_RESET]
    assert [note["offsets"] for note in history(app)["notes"]] == [[[0, 5, 1]]]


def test_what_a_member_says_is_shown_only_to_those_who_may_join_its_group():
    lab, root, app = secured()
    join_alone(root, "g")
    event = ClientEvent(NoteKind.MEMBER_LEFT, ClientIdentity(host="127.0.0.1"), group="g", message=TEXT_OF_MEMBER)
    lab.node.broker.client_notes.add(event, lab.mono)
    grant(root, "DESCRIBE GROUP g")
    assert [note.message for note in noted(app)] == [""]
    grant(root, "READ GROUP g")
    assert [note.message for note in noted(app)] == [TEXT_OF_MEMBER]


def test_a_transactional_id_is_named_only_with_the_right_to_describe_it():
    lab, root, app = secured("t")
    old, new = Transactor(lab.connect(), "payout-7"), Transactor(lab.connect(), "payout-7")
    root.request(coordinating("payout-7", 3, kind=1), 3)
    assert (old.init(), new.init(), old.add(0)) == (0, 0, [ErrorCode.PRODUCER_FENCED])
    new.write(b"v")
    assert new.offset(1) == 0
    grant(root, "READ TOPIC t", "DESCRIBE GROUP g")
    assert history(app)["pending_offsets"] == [["t", 0, 1, new.pair[0], ""]]
    assert history(root)["pending_offsets"] == [["t", 0, 1, new.pair[0], "payout-7"]]
    lab.sleep(TIMEOUT_MS + 1)

    document = about_clients(app, include_writers=True)
    assert "payout-7" not in json.dumps(document)
    assert ([note["kind"] for note in document["notes"]], len(document["writers"])) == (["transaction-timed-out"], 1)

    grant(root, "DESCRIBE TRANSACTIONAL_ID payout-7")
    kinds = [NoteKind.TRANSACTION_TIMED_OUT, NoteKind.PRODUCER_FENCED]
    assert [(note.kind, note.transactional_id) for note in noted(app)] == [(kind, "payout-7") for kind in kinds]
    assert [writer.transactional_id for writer in writers(app)] == ["payout-7"]


def test_a_denied_topic_stays_hidden_behind_a_right_on_all_topics():
    lab, root, app = secured("secret")
    produce(root, "secret", batch(b"v"))
    produce(root, "secret", batch(bytes(2_000_000)))
    grant(root, "READ TOPIC *", acl("ALL TOPIC secret", permission=Permission.DENY))
    assert (noted(app), writers(app)) == ([], [])
    assert lab.node.broker.client_notes.by_kind


def test_a_response_is_bounded_and_has_every_kind_of_note():
    lab, root, _ = secured()
    for kind in NoteKind:
        for number in range(NOTES_PER_KIND):
            client = ClientIdentity("User:" + "u" * (NAME_BYTES_MAX - 5), "127.0.0.1", f"{number} {'c' * 300}")
            lab.node.broker.client_notes.add(ClientEvent(kind, client, "t" * NAME_BYTES_MAX), lab.mono)

    document = about_clients(root)

    assert len(json.dumps(document)) <= LISTED_BYTES_MAX
    assert (document["partial"], {note["kind"] for note in document["notes"]}) == (True, set(NoteKind))


def test_the_search_for_a_team_among_many_groups_is_bounded():
    lab, root, _ = secured("t")
    with_consumer_note(lab, root, "READ GROUP g")
    viewer = user(lab, root, "viewer", "DESCRIBE TOPIC t", "DESCRIBE GROUP g")
    others = tuple(f"other-{number}" for number in range(CHECKS_MAX))

    found, given_up = (about_clients(viewer, groups=(*groups, "g")) for groups in (others[1:], others))

    assert (len(found["notes"]), found["partial"]) == (1, False)
    assert (given_up["notes"], given_up["partial"]) == ([], True)
