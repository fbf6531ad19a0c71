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
from odradek.io.client.errors import MechanismNotOffered, NotAuthenticated, check
from odradek.io.client.merging import merging


def users(client: Client, names: Iterable[str] = ()) -> dict[str, dict[str, int]]:
    """Return the SCRAM iteration count for each mechanism of the named users, or of all users. Raises `ServerError` for
    an unknown user."""
    named = tuple(w.UserName(name=name) for name in dict.fromkeys(names))
    response = client.retry(lambda: client.ask_any(w.DescribeUserScramCredentialsRequest(users=named or None)))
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


def password_matches(client: Client, name: str, password: str, mechanism: str) -> bool | None:
    """Test a password by logging in with it, because no request returns the stored keys. Returns None if the client's
    listener does not offer the mechanism."""
    uses_sasl = any(key.startswith("sasl.") for key in client.security)
    if not uses_sasl or client.security.get("security.protocol", "").strip().upper() in ("PLAINTEXT", "SSL"):
        return None
    security = {key: value for key, value in client.security.items() if not key.startswith("sasl.")}
    security |= {"sasl.mechanism": mechanism, "sasl.username": name, "sasl.password": password}
    address = str(client.retry(client.any).address)
    try:
        with Client(address, client_id=client.client_id, security=security, deadline_s=client.patience_s) as user:
            user.any()
    except NotAuthenticated as error:
        return None if isinstance(error, MechanismNotOffered) else False
    return True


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
    for result in merging(client.controller())(request).results:
        check(result.error_code, f"user {result.user}", result.error_message)
