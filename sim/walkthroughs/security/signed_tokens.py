"""This walkthrough logs in with signed OAUTHBEARER tokens under several settings (`docs/operating/sasl.md`)."""

import json
from typing import Final

from odradek.core.events import Provided
from odradek.core.wire.sasl import SaslAuthenticateRequest, SaslHandshakeRequest
from odradek.sim.clients.issuer import AUDIENCE, ISSUER, NEXT, TRUSTED, Issuer, message
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.peer import Peer, nearby_node
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.security.admin_requests import SASL_PORT, SECURED

SETTINGS: Final = {
    "sasl.enabled.mechanisms": "OAUTHBEARER",
    "sasl.oauthbearer.jwks.endpoint.url": "file:///keys",
    "sasl.oauthbearer.expected.issuer": ISSUER,
    "sasl.oauthbearer.expected.audience": AUDIENCE,
}
AUDIENCES: Final = (None, AUDIENCE, "another-service")
ACCEPTED: Final = ((AUDIENCE, None, (AUDIENCE,)), (None, "true", AUDIENCES), (AUDIENCE, "true", (AUDIENCE,)))
"""Values of `expected.audience` and `allow.unverified.audience`, and the audiences of the tokens that they accept."""


def signed_tokens_need_their_audience(sandbox: Sandbox) -> None:
    """A token for another service is accepted only if the settings allow that. While the issuer replaces its key, a
    token must name one of the keys that are published."""
    cluster = nearby_node(sandbox, SECURED | SETTINGS)
    issuer = Issuer(sandbox.rng)
    issuer.now_s = sandbox.now_ms // 1000
    for expected, unverified, promised in ACCEPTED:
        settings = {
            "sasl.oauthbearer.expected.audience": expected,
            "sasl.oauthbearer.allow.unverified.audience": unverified,
        }
        cluster.restart(settings=settings)
        _publish(cluster, issuer, TRUSTED)
        accepted = tuple(audience for audience in AUDIENCES if _logs_in(cluster, issuer.token(aud=audience)))
        sandbox.expect(f"the accepted audiences with {settings}", accepted, promised)
    for keys in ((TRUSTED,), (TRUSTED, NEXT), (NEXT,)):
        _publish(cluster, issuer, *keys)
        accepted = tuple(key for key in (TRUSTED, NEXT) if _logs_in(cluster, issuer.token(key)))
        sandbox.expect("the accepted keys", accepted, keys)
        is_accepted = _logs_in(cluster, issuer.token(keys[0], {"kid": None}))
        sandbox.expect(f"whether a token that names none of {keys} is accepted", is_accepted, len(keys) == 1)


def _publish(cluster: SandboxCluster, issuer: Issuer, *names: str) -> None:
    """Give the node these keys of the issuer, in place of the driver."""
    keys = [key for name in names for key in json.loads(issuer.key_set(name))["keys"]]
    cluster.hosts["w1"].post(Provided("SASL", keys=json.dumps({"keys": keys})))


def _logs_in(cluster: SandboxCluster, token: str) -> bool:
    peer = Peer(cluster, port=SASL_PORT)
    peer.expect(SaslHandshakeRequest(mechanism="OAUTHBEARER"))
    return not peer.request(SaslAuthenticateRequest(auth_bytes=message(token))).error_code
