"""This module builds the requests that change ACLs, quotas and users, and logs clients in."""

from functools import lru_cache, partial
from hashlib import pbkdf2_hmac
from typing import Any, Final, NamedTuple

from odradek.core.security.acl import Operation, PatternType, Permission, ResourceType
from odradek.core.security.sasl.exchange import LoginFailed
from odradek.core.security.sasl.proving import LoginAttempt
from odradek.core.security.sasl.scram import BY_CODE, ScramProver
from odradek.core.wire import acls, scram
from odradek.core.wire.sasl import SaslAuthenticateRequest, SaslHandshakeRequest
from odradek.sim.plans.plan import PORT, QUORUM_PORT
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.peer import ADDRESS, Peer

SASL_PORT: Final = 9094
TLS_PORT: Final = 9095
AUTHORIZER: Final = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
AUTHORIZED: Final[dict[str, object]] = {"authorizer.class.name": AUTHORIZER, "super.users": "User:ANONYMOUS"}
"""The settings of a node with ACLs, on which a client that does not log in is the administrator."""
USERS: Final = ("alice", "bob", "carol")
SECURED: Final[dict[str, object]] = {
    "listeners": f"PLAINTEXT://w1:{PORT},CONTROLLER://w1:{QUORUM_PORT},SASL://w1:{SASL_PORT},TLS://w1:{TLS_PORT}",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL:SASL_PLAINTEXT,TLS:SSL",
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
    "listener.name.sasl.plain.sasl.jaas.config": (
        """PlainLoginModule required user_alice="secret" user_bob='se\\cret' user_carol=secret;"""
    ),
}
"""The settings of a single node with further listeners for SASL and TLS. All `USERS` have the password "secret"."""
SHA_256, SHA_512 = 1, 2


class Acl(NamedTuple):
    """An ACL, or a filter for ACLs."""

    resource_type: int = ResourceType.TOPIC
    name: str | None = "orders"
    pattern_type: int = PatternType.LITERAL
    principal: str | None = "User:alice"
    host: str | None = "*"
    operation: int = Operation.READ
    permission: int = Permission.ALLOW

    def as_filter(self) -> dict[str, Any]:
        """Return the fields of a filter in DescribeAcls and DeleteAcls."""
        names = [f"{name}_filter" for name in ("resource_type", "resource_name", "pattern_type", "principal", "host")]
        return dict(zip((*names, "operation", "permission_type"), self, strict=True))


ANY_ACL: Final = Acl(ResourceType.ANY, None, PatternType.ANY, None, None, Operation.ANY, Permission.ANY)


def acl_creation(*entries: Acl) -> acls.CreateAclsRequest:
    creations = tuple(
        acls.AclCreation(
            resource_type=acl.resource_type,
            resource_name=acl.name or "",
            resource_pattern_type=acl.pattern_type,
            principal=acl.principal or "",
            host=acl.host or "",
            operation=acl.operation,
            permission_type=acl.permission,
        )
        for acl in entries
    )
    return acls.CreateAclsRequest(creations=creations)


def acl_deletion(*filters: Acl) -> acls.DeleteAclsRequest:
    return acls.DeleteAclsRequest(filters=tuple(acls.DeleteAclsFilter(**wanted.as_filter()) for wanted in filters))


@lru_cache(maxsize=16)
def salted(mechanism: int, password: str, salt: bytes, iterations: int) -> bytes:
    return pbkdf2_hmac("sha256" if mechanism == SHA_256 else "sha512", password.encode(), salt, iterations)


def upsertion(
    user: str, mechanism: int = SHA_256, password: str = "secret", **replaced: Any
) -> scram.ScramCredentialUpsertion:
    """Build a valid SCRAM credential, and then replace some of its fields."""
    fields = {"iterations": 4096, "salt": b"salt", "salted_password": salted(mechanism, password, b"salt", 4096)}
    return scram.ScramCredentialUpsertion(name=user, mechanism=mechanism, **(fields | replaced))  # type: ignore[arg-type]


def user_changes(*changes: object) -> scram.AlterUserScramCredentialsRequest:
    return scram.AlterUserScramCredentialsRequest(
        deletions=tuple(change for change in changes if isinstance(change, scram.ScramCredentialDeletion)),
        upsertions=tuple(change for change in changes if isinstance(change, scram.ScramCredentialUpsertion)),
    )


def plain_login(peer: Peer, user: str, password: str = "secret", error: str = "") -> int:
    """Log in with PLAIN, which must end with this error. Returns the lifetime of the session in milliseconds."""
    peer.expect(SaslHandshakeRequest(mechanism="PLAIN"))
    response = peer.expect(SaslAuthenticateRequest(auth_bytes=f"\0{user}\0{password}".encode()), error)
    return int(response.session_lifetime_ms)


def logged_in(cluster: SandboxCluster, user: str, address: str = ADDRESS) -> Peer:
    """Connect to a node with the settings `SECURED`, as one of `USERS`."""
    peer = Peer(cluster, address, SASL_PORT)
    plain_login(peer, user)
    return peer


def scram_login(peer: Peer, user: str, password: str, mechanism: int = SHA_256, *, is_token: bool = False) -> bool:
    """Log in with SCRAM, and return whether the node accepts it. If so, the node must know the password too."""
    prover = ScramProver(BY_CODE[mechanism], "nonce", user, partial(salted, mechanism, password), is_token)
    attempt = LoginAttempt(BY_CODE[mechanism].name, prover)
    while attempt.request is not None:
        response = peer.request(attempt.request)
        if response.error_code:
            return False
        try:
            attempt.on_response(response)
        except LoginFailed as failure:
            peer.sandbox.fail(f"the node accepts the login of {user}, but {failure}")
    return True
