"""SCRAM users: their requests, their records, and the first ones."""

import pytest

from odradek.core.controller.state.image import Image
from odradek.core.errors import ErrorCode
from odradek.core.limits import Limits
from odradek.core.wire import scram as w
from odradek.io.client.admin.users import upsertion
from tests.support.lab import IDENTITY
from tests.support.logins import SCRAM, USERS, guarded, log_in


def alter(client, *upsertions, deleted=()):
    deletions = tuple(w.ScramCredentialDeletion(name=name, mechanism=code) for name, code in deleted)
    answer = client.request(w.AlterUserScramCredentialsRequest(upsertions=upsertions, deletions=deletions))
    return [result.error_code for result in answer.results]


def described(client, *names):
    answer = client.request(w.DescribeUserScramCredentialsRequest(users=tuple(w.UserName(name=name) for name in names)))
    return {
        result.user: result.error_code or [it.iterations for it in result.credential_infos] for result in answer.results
    }


def admin(**more):
    return log_in(guarded(**more).connect(), "PLAIN")


@pytest.mark.parametrize("snapshot_bytes", [1, 1 << 20])
def test_a_user_outlives_a_restart_and_its_password_is_not_on_the_disk(snapshot_bytes):
    client, new = (
        admin(limits=Limits(metadata_snapshot_bytes=snapshot_bytes)),
        upsertion("c=,ü", "pässword", SCRAM, 5000),
    )
    assert alter(client, new) == [0]
    files = client.lab.stop()

    client = log_in(guarded(files=files).connect(), SCRAM, "c=,ü", "pässword")

    assert described(client) == {"alice": [4096, 4096], "bob": [4096, 4096], "c=,ü": [5000]}
    assert not any(new.salted_password in data for data in files.values())
    image, rebuilt = client.lab.node.broker.metadata.image, Image("lab")
    for record in image.records():
        rebuilt.apply(record)
    assert rebuilt == image == image.copy()


@pytest.mark.parametrize(
    ("field", "value", "code"),
    [
        *[("name", name, 93) for name in ("", "a\nb", "x" * 256)],
        *[("salt", bytes(size), 93) for size in (0, 257)],
        ("salted_password", b"odradek-stored-keys:", 93),
        ("salted_password", bytes(84), 93),
        ("iterations", 4095, 93),
        ("iterations", 16385, 93),
        ("salted_password", b"", 93),
        ("mechanism", 3, 33),
    ],
)
def test_a_bad_credential_is_refused_alone(field, value, code):
    bad = upsertion("c", "p", SCRAM)
    setattr(bad, field, value)
    assert alter(admin(), bad, upsertion("d", "p", SCRAM)) == [code, 0]


def test_unknown_and_repeated_users_have_their_errors():
    client = admin()
    assert alter(client, deleted=[("", 1)]) == [ErrorCode.UNACCEPTABLE_CREDENTIAL]
    assert alter(client, deleted=[("c", 1), ("bob", 1), ("bob", 2)]) == [91, 92]
    assert described(client, "c", "alice", "alice", "bob") == {"c": 91, "alice": 92, "bob": [4096, 4096]}


@pytest.mark.parametrize("asked_again", [False, True])
def test_first_users_that_were_deleted_come_back_only_if_the_start_asks_for_them(asked_again):
    client = admin()
    for user in USERS:
        alter(client, deleted=[(user.name, user.mechanism)])
    identity = IDENTITY._replace(users=USERS, users_at_any_start=asked_again)
    assert bool(described(admin(files=client.lab.stop(), identity=identity))) == asked_again


def test_an_invalid_change_is_reported_before_its_repetition():
    assert alter(admin(), deleted=[("absent", 1)] * 2) == [ErrorCode.RESOURCE_NOT_FOUND]
