"""These walkthroughs change SCRAM users and delegation tokens, and log in with them (`docs/operating/sasl.md`)."""

import hmac
from base64 import b64encode
from hashlib import sha256
from typing import Any, Final

import attrs

from odradek.core.security.acl import Operation, ResourceType
from odradek.core.wire import scram, tokens
from odradek.core.wire.metadata import MetadataRequest
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.peer import Peer, error_of, nearby_node
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.security.admin_requests import (
    AUTHORIZED,
    SASL_PORT,
    SECURED,
    SHA_256,
    SHA_512,
    USERS,
    Acl,
    acl_creation,
    logged_in,
    salted,
    scram_login,
    upsertion,
    user_changes,
)

SCRAM_USERS: Final = ("alice", "a,b=c", "x" * 255)
PASSWORDS: Final = ("secret", "other")
CREDENTIALS_MAX: Final = 3
STORED_KEYS: Final = b"odradek-stored-keys:"
"""The prefix with which a restore passes the stored keys of a user, in place of the salted password."""
PERIOD_MS: Final = 1000
LIFETIME_MS: Final = 2500
TOKENS_MAX: Final = 3
TOKENS_PER_USER: Final = 2

Passwords = dict[tuple[str, int], str]
"""The password of each user and mechanism."""


def users_log_in_with_their_passwords(sandbox: Sandbox) -> None:
    """A node stores valid SCRAM credentials up to its limit, and describes them. Exactly the current password of a
    user and mechanism logs in, also after a crash."""
    rng = sandbox.rng
    cluster = nearby_node(sandbox, SECURED | {"limits.scram.credentials": CREDENTIALS_MAX}, metadata_snapshot_bytes=500)
    admin = Peer(cluster)
    secret = salted(SHA_256, "secret", b"salt", 4096)
    keys = sha256(hmac.digest(secret, b"Client Key", "sha256")).digest() + hmac.digest(secret, b"Server Key", "sha256")
    admin.expect(user_changes(upsertion("alice", salted_password=STORED_KEYS + keys)))
    passwords: Passwords = {("alice", SHA_256): "secret"}
    for step in range(20):
        for user, mechanism in (*passwords, (rng.choice(SCRAM_USERS), rng.choice((SHA_256, SHA_512)))):
            password = rng.choice(PASSWORDS) if step else "secret"
            accepted = scram_login(Peer(cluster, port=SASL_PORT), user, password, mechanism)
            sandbox.expect(f"whether {user} logs in", accepted, passwords.get((user, mechanism)) == password)
        _change_users(admin, passwords)
        if step == 12:
            cluster.crash()
            admin = Peer(cluster)
        _check_users(admin, passwords, rng.choices(SCRAM_USERS, k=rng.randrange(4)))
    logged_in(cluster, "alice").expect(tokens.CreateDelegationTokenRequest(), "DELEGATION_TOKEN_AUTH_DISABLED")


def _change_users(admin: Peer, passwords: Passwords) -> None:
    sandbox = admin.sandbox
    free = CREDENTIALS_MAX - len(passwords)
    changes: list[object] = []
    errors = {}
    for user in sandbox.rng.sample(SCRAM_USERS, 2):
        mechanism = sandbox.rng.choice((SHA_256, SHA_512))
        if sandbox.happens(0.35):
            changes.append(scram.ScramCredentialDeletion(name=user, mechanism=mechanism))
            errors[user] = "" if passwords.pop((user, mechanism), None) else "RESOURCE_NOT_FOUND"
            continue
        password = sandbox.rng.choice(PASSWORDS)
        changes.append(upsertion(user, mechanism, password))
        is_new = (user, mechanism) not in passwords
        errors[user] = "POLICY_VIOLATION" if is_new and not free else ""
        if not errors[user]:
            free -= is_new
            passwords[user, mechanism] = password
    results = admin.request(user_changes(*changes)).results
    sandbox.expect("the errors of changed users", {result.user: error_of(result) for result in results}, errors)


def _check_users(admin: Peer, passwords: Passwords, names: list[str]) -> None:
    promised: dict[str, object] = {}
    for user in names or [user for user, _ in passwords]:
        credentials = [(mechanism, 4096) for mechanism in (SHA_256, SHA_512) if (user, mechanism) in passwords]
        promised[user] = "DUPLICATE_RESOURCE" if names.count(user) > 1 else credentials or "RESOURCE_NOT_FOUND"
    request = scram.DescribeUserScramCredentialsRequest(
        users=tuple(scram.UserName(name=name) for name in names) or None
    )
    actual = {
        result.user: error_of(result) or [(info.mechanism, info.iterations) for info in result.credential_infos]
        for result in admin.request(request).results
    }
    admin.sandbox.expect("the described users", actual, promised)


@attrs.define
class Token:
    """What the model knows of a delegation token."""

    id: str
    hmac: bytes
    users: tuple[str, ...]
    """The requester, the owner, and the renewers."""
    expiry_ms: int
    end_ms: int
    """The time beyond which it cannot be renewed."""

    def logs_in(self, peer: Peer) -> bool:
        return scram_login(peer, self.id, b64encode(self.hmac).decode(), is_token=True)


class TokenModel:
    """The tokens that a node must have. Alice may create tokens for Bob, Carol may see Bob's, and Bob may see all."""

    def __init__(self, cluster: SandboxCluster) -> None:
        self.sandbox = cluster.sandbox
        self.clients = {user: logged_in(cluster, user) for user in USERS}
        self.stored: list[Token] = []
        rights = acl_creation(
            Acl(ResourceType.USER, "User:bob", principal="User:alice", operation=Operation.CREATE_TOKENS),
            Acl(ResourceType.USER, "User:bob", principal="User:carol", operation=Operation.DESCRIBE_TOKENS),
            Acl(ResourceType.DELEGATION_TOKEN, "*", principal="User:bob", operation=Operation.DESCRIBE),
        )
        Peer(cluster).expect(rights)

    @property
    def valid(self) -> list[Token]:
        return [token for token in self.stored if token.expiry_ms > self.sandbox.now_ms]

    def create(self, user: str, owner: str, lifetime_ms: int, *renewers: str) -> None:
        now_ms = self.sandbox.now_ms
        valid = self.valid
        request = _creation(*renewers)
        request.max_lifetime_ms = lifetime_ms
        if owner != user:
            request.owner_principal_type = "User"
            request.owner_principal_name = owner
        if owner != user and (user, owner) != ("alice", "bob"):
            self.clients[user].expect(request, "DELEGATION_TOKEN_AUTHORIZATION_FAILED")
        elif len(valid) == TOKENS_MAX or [token.users[0] for token in valid].count(user) == TOKENS_PER_USER:
            self.clients[user].expect(request, "POLICY_VIOLATION")
        else:
            response = self.clients[user].expect(request)
            end_ms = now_ms + (lifetime_ms if 0 < lifetime_ms < LIFETIME_MS else LIFETIME_MS)
            expiry_ms = min(end_ms, now_ms + PERIOD_MS)
            token = Token(response.token_id, bytes(response.hmac), (user, owner, *renewers), expiry_ms, end_ms)
            self.stored = [*valid, token]

    def change(self, user: str, token: Token, period_ms: int) -> None:
        """Renew or expire a token."""
        now_ms = self.sandbox.now_ms
        client = self.clients[user]
        request: Any = tokens.ExpireDelegationTokenRequest(hmac=token.hmac, expiry_time_period_ms=period_ms)
        if self.sandbox.happens():
            request = tokens.RenewDelegationTokenRequest(hmac=token.hmac, renew_period_ms=period_ms)
            period_ms = period_ms if 0 < period_ms < PERIOD_MS else PERIOD_MS
        if token not in self.stored:
            client.expect(request, "DELEGATION_TOKEN_NOT_FOUND")
        elif user not in token.users:
            client.expect(request, "DELEGATION_TOKEN_OWNER_MISMATCH")
        elif period_ms < 0:
            client.expect(request)
            self.stored.remove(token)
        elif token not in self.valid:
            client.expect(request, "DELEGATION_TOKEN_EXPIRED")
        else:
            token.expiry_ms = min(token.end_ms, now_ms + period_ms)
            self.sandbox.expect(
                "the new expiry of a token", client.expect(request).expiry_timestamp_ms, token.expiry_ms
            )

    def describe(self, user: str, named: str | None) -> None:
        owners = (tokens.DescribeDelegationTokenOwner(principal_type="User", principal_name=named),) if named else None
        promised = {
            token.id: token
            for token in self.valid
            if named in (None, *token.users)
            and (user in ("bob", *token.users) or (user, token.users[1]) == ("carol", "bob"))
        }
        listed = {}
        for entry in self.clients[user].expect(tokens.DescribeDelegationTokenRequest(owners=owners)).tokens:
            users = (entry.token_requester_principal_name, *(part.principal_name for part in (entry, *entry.renewers)))
            listed[entry.token_id] = Token(
                entry.token_id, bytes(entry.hmac), users, entry.expiry_timestamp, entry.max_timestamp
            )
        self.sandbox.expect(f"the tokens that {user} sees", listed, promised)


def _creation(*renewers: str, kind: str = "User") -> tokens.CreateDelegationTokenRequest:
    named = [tokens.CreatableRenewers(principal_type=kind, principal_name=name) for name in renewers]
    return tokens.CreateDelegationTokenRequest(renewers=tuple(named))


def tokens_last_until_their_expiry(sandbox: Sandbox) -> None:
    """A token logs in until the millisecond of its expiry, which only its own users can move, and not beyond its
    lifetime. Others create and see it only with an ACL. A client that has logged in with it cannot manage tokens."""
    rng = sandbox.rng
    settings = {
        "delegation.token.secret.key": "key",
        "delegation.token.expiry.time.ms": PERIOD_MS,
        "delegation.token.max.lifetime.ms": LIFETIME_MS,
        "limits.delegation.tokens": TOKENS_MAX,
        "limits.user.delegation.tokens": TOKENS_PER_USER,
    }
    cluster = nearby_node(sandbox, SECURED | AUTHORIZED | settings)
    model = TokenModel(cluster)
    longest = "x" * (4096 - len("User:aliceUser:"))
    model.clients["alice"].expect(_creation("a", kind="Group"), "INVALID_PRINCIPAL_TYPE")
    model.clients["alice"].expect(_creation(longest + "x"), "INVALID_REQUEST")
    model.create("alice", "alice", -1, longest)
    (token,) = model.stored
    sandbox.sleep(token.expiry_ms - 1 - sandbox.now_ms)
    job = Peer(cluster, port=SASL_PORT)
    sandbox.require(token.logs_in(job), "a token does not log in just before its expiry")
    for peer in (job, Peer(cluster)):
        peer.expect(tokens.DescribeDelegationTokenRequest(), "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED")
    sandbox.sleep(1)
    sandbox.require(not job.is_served(MetadataRequest()), "a session outlasts its token")
    sandbox.require(not token.logs_in(Peer(cluster, port=SASL_PORT)), "a token logs in at its expiry")
    for _ in range(150):
        user = rng.choice(("alice", *USERS))
        token = rng.choice([token, *model.stored])
        if sandbox.happens(0.2):
            sandbox.sleep(token.expiry_ms - sandbox.now_ms)
        model.describe(rng.choice(USERS), rng.choice((None, None, *USERS)))
        duration_ms = rng.choice((-1, 0, 300, 1500, 9000))
        if sandbox.happens():
            model.change(user, token, duration_ms)
        else:
            model.create(user, rng.choice((user, "bob")), duration_ms, *rng.sample(USERS, rng.randrange(2)))
    sandbox.sleep(LIFETIME_MS)
    model.create("alice", "alice", -1)
    cluster.restart(settings={"delegation.token.secret.key": None})
    sandbox.require(not model.stored[0].logs_in(Peer(cluster, port=SASL_PORT)), "a token works without the key")
