"""This module makes OpenSSL's contexts from the `ssl.*` settings. The module `stores` reads the files.

Invariant: no version before TLS 1.2 and no renegotiation is allowed; a client always verifies the server's certificate.
"""

import os
import re
import ssl
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager

from cryptography import x509
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, PrivateFormat

from odradek.core.config.authentication import HOST_CHECK, ListenerSettings
from odradek.io.base.paths import is_visible
from odradek.io.base.tls.issuers import name_issuers, tell_namesakes_apart
from odradek.io.base.tls.stores import KEY_STORE, TRUST_STORE, KeyPair, content, trusted

VERSIONS = {"TLSv1.2": ssl.TLSVersion.TLSv1_2, "TLSv1.3": ssl.TLSVersion.TLSv1_3}
CLIENT_AUTH = {"none": ssl.CERT_NONE, "requested": ssl.CERT_OPTIONAL, "required": ssl.CERT_REQUIRED}

_STRONG_KEY = "use RSA with at least 2,048 bits, or an elliptic curve"
_WEAK_DIGEST = "it or one of its issuers is signed with SHA-1 or MD5; use SHA-256"
_REASONS = {
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "the client has no certificate, and ssl.client.auth requires one",
    "ALERT_CERTIFICATE_REQUIRED": f"the server requires a client certificate: set {KEY_STORE}",
    "ALERT_UNKNOWN_CA": "the other side does not trust the issuer of this side's certificate",
    "ALERT_CERTIFICATE_EXPIRED": "the other side says that this side's certificate has expired",
    "ALERT_BAD_CERTIFICATE": "the other side refuses this side's certificate, perhaps for its host name",
    "WRONG_VERSION_NUMBER": "the other side does not speak TLS: check security.protocol and the port",
    "EE_KEY_TOO_SMALL": f"its key is too short: {_STRONG_KEY}",
    "CA_KEY_TOO_SMALL": f"the key of one of its issuers is too short: {_STRONG_KEY}",
    "CA_MD_TOO_WEAK": _WEAK_DIGEST,
}

_VERIFICATION_ADVICE = {
    **dict.fromkeys((2, 19, 20, 21), f"add its issuer to {TRUST_STORE}"),
    7: f"its issuer has the name of one in {TRUST_STORE}, but another key",
    9: "it or one of its issuers is not valid yet; check the clocks",
    10: f"it or one of its issuers has expired; unlike in Java, that also counts for a root in {TRUST_STORE}",
    18: f"it has the same subject as its issuer; add this very certificate to {TRUST_STORE}, or, if a CA has "
    "signed it, issue it with another subject or with key identifiers, as OpenSSL takes it for self-signed",
    26: "its extended key usage must have serverAuth for a server, clientAuth for a client, and both for a node",
    **dict.fromkeys((24, 32, 79), "each issuer, also a root, needs CA:TRUE, and keyCertSign if it has a key usage"),
    **dict.fromkeys((66, 67), _STRONG_KEY),
    68: _WEAK_DIGEST,
}
"""What to do about a refused certificate, by OpenSSL's code `X509_V_ERR_*`."""


def server_context(settings: ListenerSettings, own: KeyPair | None, with_sasl: bool) -> ssl.SSLContext:
    """Make the TLS context of a listener. A SASL listener obeys `ssl.client.auth` only with its own listener prefix
    (KIP-684). Raises `ConfigError`."""
    if own is None:
        raise settings.error(KEY_STORE, f"listener {settings.listener} uses TLS: name its key and certificate here")
    context = _context(ssl.PROTOCOL_TLS_SERVER, settings, own)
    context.options |= ssl.OP_NO_TICKET  # A resumed session would skip the check of the client's certificate.
    context.num_tickets = 0
    if not with_sasl or settings.source("ssl.client.auth") != "ssl.client.auth":
        context.verify_mode = CLIENT_AUTH[settings["ssl.client.auth"]]
    if context.verify_mode != ssl.CERT_NONE:
        if not (issuers := _load_trusted(context, settings)):
            raise settings.error(TRUST_STORE, f"listener {settings.listener} checks clients: name their issuers here")
        name_issuers(context, issuers)
    return context


def client_context(settings: ListenerSettings, own: KeyPair | None) -> ssl.SSLContext:
    """Make the TLS context for outgoing connections. If the settings name no trust store, the system's is used. Raises
    `ConfigError`."""
    context = _context(ssl.PROTOCOL_TLS_CLIENT, settings, own)
    context.check_hostname = settings[HOST_CHECK].lower() not in ("", "none")
    if not (_load_openssl_bundle(context, settings) or _load_trusted(context, settings)):
        context.load_default_certs()
    return context


def _load_openssl_bundle(context: ssl.SSLContext, settings: ListenerSettings) -> bool:
    """Load a trust store that has only OpenSSL's own PEM blocks `TRUSTED CERTIFICATE`, as some systems' bundles do.
    These also say for what each certificate is trusted. Returns False for any other trust store."""
    data = content(settings, TRUST_STORE) if settings[TRUST_STORE] else b""
    if b"BEGIN TRUSTED CERTIFICATE" not in data or b"BEGIN CERTIFICATE" in data:
        return False
    try:
        with private_copy(data) as path:
            context.load_verify_locations(path)
    except ssl.SSLError as error:
        raise settings.error(TRUST_STORE, f"its certificates cannot be used: {reason(error)}") from None
    return True


def _context(side: int, settings: ListenerSettings, own: KeyPair | None) -> ssl.SSLContext:
    context = ssl.SSLContext(side)
    context.options |= ssl.OP_NO_RENEGOTIATION
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # As in Java, a trusted certificate need not be a root.
    having_suites = _choose_suites(context, settings)
    versions = [VERSIONS[name] for name in settings["ssl.enabled.protocols"] if name in having_suites]
    if not versions:
        raise settings.error("ssl.enabled.protocols", f"it must contain {' or '.join(sorted(having_suites))}")
    context.minimum_version, context.maximum_version = min(versions), max(versions)
    if own is not None:
        try:
            _load_key_pair(context, own)
        except OSError as error:
            raise settings.error(own.setting, f"the certificate cannot be used: {reason(error)}") from None
    return context


def _choose_suites(context: ssl.SSLContext, settings: ListenerSettings) -> set[str]:
    """Apply `ssl.cipher.suites`, and return the TLS versions that have a usable suite. Python cannot choose among the
    suites of TLS 1.3."""
    known = {cipher["name"]: cipher["protocol"] for cipher in context.get_ciphers() if cipher["protocol"] in VERSIONS}
    named = [_openssl_name(name) for name in settings["ssl.cipher.suites"] or known]
    usable = [name for name in named if name in known]
    if not usable:
        raise settings.error("ssl.cipher.suites", f"none of them is supported: use some of {', '.join(known)}")
    if older := [name for name in usable if known[name] == "TLSv1.2"]:
        context.set_ciphers(":".join(older))
    return {known[name] for name in usable}


def _openssl_name(suite: str) -> str:
    if "_WITH_" not in suite:
        return suite
    return re.sub(r"^TLS_|WITH_|CBC_|(?<=AES)_|(?<=POLY1305)_SHA256", "", suite).replace("_", "-")


def _load_trusted(context: ssl.SSLContext, settings: ListenerSettings) -> list[x509.Certificate]:
    certificates = trusted(settings)
    try:
        if certificates:
            context.load_verify_locations(
                cadata=b"".join(certificate.public_bytes(Encoding.DER) for certificate in certificates)
            )
    except ssl.SSLError as error:
        raise settings.error(TRUST_STORE, f"its certificates cannot be used: {reason(error)}") from None
    tell_namesakes_apart(context, certificates)
    return certificates


def _load_key_pair(context: ssl.SSLContext, own: KeyPair) -> None:
    """Load the key and its certificates into the context. Python takes a key only from a file, so the key is written to
    one, encrypted with a password that is used once."""
    password = os.urandom(32).hex().encode()
    data = own.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(password))
    data += b"".join(certificate.public_bytes(Encoding.PEM) for certificate in own.chain)
    with private_copy(data) as path:
        context.load_cert_chain(path, password=password)


@contextmanager
def private_copy(data: bytes) -> Iterator[str]:
    """Yield the path of a file with this content, for the functions of `ssl` that take only paths. Only this user can
    read the file, and it is in memory where the system supports that."""
    if hasattr(os, "memfd_create") and is_visible("/proc/self/fd"):
        with open(os.memfd_create("key"), "wb", buffering=0) as memory:
            memory.write(data)
            yield f"/proc/self/fd/{memory.fileno()}"
        return
    with tempfile.TemporaryDirectory() as folder:
        with open(os.path.join(folder, "key"), "wb") as file:
            file.write(data)
        yield file.name


def reason(error: OSError) -> str:
    """Describe an error of OpenSSL or of a socket in a sentence for the user."""
    if isinstance(error, ssl.SSLCertVerificationError):
        text = error.verify_message.rstrip(".")
        advice = _VERIFICATION_ADVICE.get(error.verify_code)
        return f"the certificate of the other side is refused ({text})" + (f": {advice}" if advice else "")
    code = getattr(error, "reason", None) or ""
    known = next((text for end, text in _REASONS.items() if code.endswith(end)), None)
    return known or (code.replace("_", " ") or error.strerror or str(error)).lower()
