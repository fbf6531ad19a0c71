"""These are mocks on loopback for logins at hosted services: a broker that checks tokens, and AWS's token service.

The signatures of the IAM login are verified here without AWS's SDK.  All keys are made up.
"""

import hmac
import socket
import threading
import time
from base64 import urlsafe_b64decode
from contextlib import contextmanager, suppress
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from socketserver import StreamRequestHandler
from urllib.parse import parse_qsl, quote, urlencode, urlsplit

from odradek.core.security.sasl.bearer import BearerProver, unsigned_token
from odradek.core.wire.frames import decode_request, encode_request, peek
from odradek.core.wire.sasl import SaslAuthenticateRequest
from tests.support.loopback_server import LoopbackServer, QuietHandler
from tests.support.proxied import broker_behind

SASL_AUTHENTICATE = 36
SECRETS = {"DEFAULTKEY": "default-secret", "PROFILEKEY": "profile-secret", "ROLEKEY": "role-secret"}


def signed_by(token):
    """Return the key id and the region of an IAM token, or None if its signature (AWS's version 4) is wrong."""
    url = urlsplit(urlsafe_b64decode(token + "==").decode())
    query = dict(parse_qsl(url.query))
    signature = query.pop("X-Amz-Signature")
    del query["User-Agent"]
    key_id, day, region, *_ = query["X-Amz-Credential"].split("/")
    scope = [day, region, "kafka-cluster", "aws4_request"]
    canonical_query = urlencode(sorted(query.items()), quote_via=quote)
    request = f"GET\n/\n{canonical_query}\nhost:{url.netloc}\n\nhost\n{sha256().hexdigest()}"
    text = f"AWS4-HMAC-SHA256\n{query['X-Amz-Date']}\n{'/'.join(scope)}\n{sha256(request.encode()).hexdigest()}"
    digest = f"AWS4{SECRETS[key_id]}".encode()
    for part in (*scope, text):
        digest = hmac.digest(digest, part.encode(), "sha256")
    return (key_id, region) if digest.hex() == signature and query["Action"] == "kafka-cluster:Connect" else None


class _LoginProxy(StreamRequestHandler):
    """This passes a connection on to the broker, and replaces an accepted token by one that the broker accepts."""

    def handle(self):
        with suppress(OSError), socket.create_connection(self.server.broker_address) as broker:
            threading.Thread(target=self._pass_responses, args=(broker,), daemon=True).start()
            while size := self.rfile.read(4):
                frame = self.rfile.read(int.from_bytes(size))
                broker.sendall(self._checked_login(frame) if peek(frame)[0] == SASL_AUTHENTICATE else size + frame)
            broker.shutdown(socket.SHUT_RDWR)

    def _pass_responses(self, broker):
        with suppress(OSError):
            while data := broker.recv(65536):
                self.wfile.write(data)
            self.connection.shutdown(socket.SHUT_RDWR)

    def _checked_login(self, frame):
        message = bytes(decode_request(memoryview(frame)).body.auth_bytes).decode()
        extensions = dict(pair.split("=", 1) for pair in message.split("\x01")[1:-2])
        identity = self.server.verify(extensions.pop("auth").removeprefix("Bearer "))
        self.server.logins.append((identity, extensions))
        token = unsigned_token("app", int(time.time() * 1000)) if identity else "refused"
        request = SaslAuthenticateRequest(auth_bytes=BearerProver(token, {}).first())
        return b"".join(encode_request(*peek(frame), "proxy", request))


@contextmanager
def hosted_broker(verify):
    """Run a broker at `.address` that accepts a token if `verify` returns an identity for it.  `.logins` has that
    identity and the extensions of each login."""
    with LoopbackServer(_LoginProxy) as proxy:
        config = {
            "sasl.enabled.mechanisms": "OAUTHBEARER",
            "sasl.oauthbearer.unsigned.tokens.for.tests": "true",
        }
        with broker_behind(proxy.address, config, "SASL_PLAINTEXT") as broker:
            proxy.broker_address = (broker.host, broker.port)
            proxy.verify = verify
            proxy.logins = []
            yield proxy


class _AssumeRole(QuietHandler):
    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        self.server.calls.append(form | {"Authorization": self.headers["Authorization"]})
        expiry = datetime.now(UTC) + self.server.lifetime
        body = (
            "<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>ROLEKEY</AccessKeyId>"
            f"<SecretAccessKey>{SECRETS['ROLEKEY']}</SecretAccessKey><SessionToken>a/b+c</SessionToken>"
            f"<Expiration>{expiry.isoformat()}</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>"
        )
        is_denied = form["RoleArn"].endswith("/denied")
        if is_denied:
            body = "<ErrorResponse><Error><Code>AccessDenied</Code><Message>no</Message></Error></ErrorResponse>"
        if self.server.failures:
            self.server.failures -= 1
            self.send_response(503)
            self.end_headers()
            return
        self.send_response(403 if is_denied else 200)
        self.end_headers()
        self.wfile.write(body.encode())


@contextmanager
def token_service():
    """Run a mock of STS at `.address`, which grants every role but `denied`.  `.calls` has its requests."""
    with LoopbackServer(_AssumeRole) as server:
        server.calls = []
        server.failures = 0  # So many of the next requests get the status 503.
        server.lifetime = timedelta(hours=1)
        yield server
