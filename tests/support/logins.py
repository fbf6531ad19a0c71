"""This module provides nodes with SASL in a `Lab`, clients that log in to them, and an issuer of tokens."""

import json
import time
from functools import cache

import jwt
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from odradek.core.config.authentication import EXPECTED, MECHANISMS, UNSIGNED, ListenerSettings
from odradek.core.security.sasl.entropy import Entropy
from odradek.core.security.sasl.proving import OwnCredentials
from odradek.core.wire.metadata import MetadataRequest
from odradek.io.broker.startup.first_users import first_users
from tests.support.lab import IDENTITY, Lab

SCRAM = "SCRAM-SHA-256"
ADD_SCRAM = [
    f"SCRAM-SHA-{bits}=[name={user},password={user}-secret]" for user in ("alice", "bob") for bits in (256, 512)
]
USERS = first_users(ADD_SCRAM)
PLAIN_USERS = 'PlainLoginModule required user_alice="alice-secret" user_bob="bob-secret";'
SASL = {
    "listeners": "SASL_PLAINTEXT://127.0.0.1:9092",
    "sasl.enabled.mechanisms": ",".join(MECHANISMS),
    "listener.name.sasl_plaintext.plain.sasl.jaas.config": PLAIN_USERS,
    "delegation.token.secret.key": "token-secret",
    UNSIGNED: "true",
}
CLAIMS = {f"{EXPECTED}issuer": "idp", f"{EXPECTED}audience": "kafka"}
"""The settings with which a node accepts the tokens of `Issuer`."""


def guarded(config=None, identity=None, **more):
    """A node with all mechanisms, for the users alice and bob."""
    return Lab(config=SASL | (config or {}), identity=identity or IDENTITY._replace(users=USERS), **more).boot()


@cache
def credentials(mechanism=SCRAM, user="alice", password=None, is_token=False):
    options = f'username="{user}" password="{password or user + "-secret"}" unsecuredLoginStringClaim_sub="{user}"'
    settings = ListenerSettings({"sasl.jaas.config": f"ScramLoginModule required {options} tokenauth={is_token};"})
    return OwnCredentials(settings.of(mechanism), Entropy(bytes(32)))


def log_in(client, *arguments, **more):
    """Log in with `credentials`, and return the client.  Raises `LoginFailed`."""
    attempt = credentials(*arguments, **more).attempt(client.lab.wall)
    while attempt.request is not None:
        client.send(attempt.request)
        if not client.responses_waiting():
            client.lab.sleep(100)
        client.last = client.take()
        attempt.on_response(client.last)
    return client


def is_served(client):
    client.send(MetadataRequest(topics=()))
    return bool(client.responses_waiting() and client.take().brokers)


def principal(client):
    return client.lab.node.broker.sessions[client.conn].principal


class Issuer:
    """An identity provider with one key."""

    def __init__(self, kid="one", algorithm="ES256"):
        self.kid, self.algorithm = kid, algorithm
        is_rsa = algorithm != "ES256"
        self.key = rsa.generate_private_key(65537, 2048) if is_rsa else ec.generate_private_key(ec.SECP256R1())
        public = jwt.get_algorithm_by_name(algorithm).to_jwk(self.key.public_key(), as_dict=True)
        private = jwt.get_algorithm_by_name(algorithm).to_jwk(self.key, as_dict=True)
        self._bound_key = jwt.PyJWK(private, algorithm)
        self.key_set = json.dumps({"keys": [public | {"kid": kid}]})

    def token(self, **claims):
        """Return a signed token with these claims. A claim that is None is left out."""
        claims = {"iss": "idp", "aud": "kafka", "sub": "alice", "exp": int(time.time()) + 3600} | claims
        given = {name: value for name, value in claims.items() if value is not None}
        return jwt.encode(given, self._bound_key, self.algorithm, {"kid": self.kid})
