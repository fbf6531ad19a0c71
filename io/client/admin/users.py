"""This module lists SCRAM users, sets their passwords, and deletes them.

Invariant: a password is salted here, and never sent.
"""

import os
from collections.abc import Iterable
from functools import partial

from odradek.core.errors import ErrorCode
from odradek.core.security.sasl.records import UserScramCredentialRecord
from odradek.core.security.sasl.scram import BY_CODE, ITERATIONS_MIN, SALT_BYTES, SCRAMS, STORED_KEYS
from odradek.core.wire import scram as w
from odradek.io.client import Client
from odradek.io.client.errors import check


def users(client: Client, names: Iterable[str] = ()) -> dict[str, dict[str, int]]:
    """Return the SCRAM iteration count for each mechanism of the named users, or of all users. Raises `ServerError` for
    an unknown user."""
    named = tuple(w.UserName(name=name) for name in dict.fromkeys(names))
    response = client.retry(lambda: client.any().ask(w.DescribeUserScramCredentialsRequest(users=named or None)))
    check(response.error_code, "users", response.error_message)
    for result in response.results:
        check(result.error_code, f"user {result.user}", result.error_message)
    return {
        entry.user: {
            BY_CODE[info.mechanism].name: info.iterations
            for info in entry.credential_infos
            if info.mechanism in BY_CODE
        }
        for entry in response.results
    }


def upsertion(
    name: str, password: str, mechanism: str, iterations: int = ITERATIONS_MIN, salt: bytes = b""
) -> w.ScramCredentialUpsertion:
    """Build a SCRAM credential from a password, with a new salt unless one is given."""
    scram, salt = SCRAMS[mechanism], salt or os.urandom(SALT_BYTES)
    salted = scram.salted(password, salt, iterations)
    return w.ScramCredentialUpsertion(
        name=name, mechanism=scram.code, iterations=iterations, salt=salt, salted_password=salted
    )


def set_password(
    client: Client, name: str, password: str, mechanisms: Iterable[str] = SCRAMS, iterations: int = ITERATIONS_MIN
) -> None:
    """Create a user, or change its password. One request is sent for each mechanism, because Kafka accepts only one
    change of a user in a request."""
    for mechanism in mechanisms:
        request = w.AlterUserScramCredentialsRequest(upsertions=(upsertion(name, password, mechanism, iterations),))
        client.retry(partial(_alter, client, request))


def import_credential(client: Client, stored: UserScramCredentialRecord) -> None:
    """Give a user a credential from the stored keys of another cluster, without the password. Only Odradek accepts such
    a credential."""
    credential = w.ScramCredentialUpsertion(
        name=stored.name,
        mechanism=stored.mechanism,
        iterations=stored.iterations,
        salt=stored.salt,
        salted_password=b"".join((STORED_KEYS, stored.stored_key, stored.server_key)),
    )
    client.retry(partial(_alter, client, w.AlterUserScramCredentialsRequest(upsertions=(credential,))))


def delete_user(client: Client, name: str, mechanisms: Iterable[str] = ()) -> None:
    """Delete credentials of a user; without `mechanisms`, all that it has."""
    for mechanism in tuple(mechanisms) or users(client, (name,)).get(name, ()):
        deletion = w.ScramCredentialDeletion(name=name, mechanism=SCRAMS[mechanism].code)
        request = w.AlterUserScramCredentialsRequest(deletions=(deletion,))
        client.apply(partial(_alter, client, request), (ErrorCode.RESOURCE_NOT_FOUND,))


def _alter(client: Client, request: w.AlterUserScramCredentialsRequest) -> None:
    for result in client.controller().ask(request).results:
        check(result.error_code, f"user {result.user}", result.error_message)
