"""This module loads the certificates of one listener, and reloads them when their files change in a safe way (KIP-978).
Open connections keep the certificates with which they began.

Invariant: files that cannot be used never replace those in force.
"""

import ssl
from datetime import UTC, datetime
from threading import Lock
from time import monotonic

from cryptography import x509

from odradek.core.config.authentication import ListenerSettings
from odradek.core.config.setting import ConfigError
from odradek.core.events import CertificateLoaded
from odradek.io.base.reloading import RETRY_S, file_stamps
from odradek.io.base.tls.chains import path_of_trust
from odradek.io.base.tls.contexts import client_context, reason, server_context
from odradek.io.base.tls.stores import FILES, TRUST_STORE, KeyPair, key_pair, trusted
from odradek.io.broker.network.load_failures import NeedsRestart
from odradek.io.broker.network.tls.stream import Engine

ROUNDS = 4
PATH_LENGTH_MAX = 20
SUBJECT_CHARS_MAX = 200


class Certificates:
    """`Certificates` holds the TLS contexts of one listener.

    A node that is not `alone`, and that both `accepts` on the listener and `dials` it, must trust its own certificate.
    The constructor raises `ConfigError`.
    """

    server: ssl.SSLContext
    """The TLS context for accepted connections. It is set only if the node accepts connections on this listener
    (`accepts`)."""
    client: ssl.SSLContext
    """The TLS context for connections to other nodes. It is set only if the node connects to them on this listener
    (`dials`)."""

    def __init__(self, settings: ListenerSettings, *, accepts: bool, dials: bool, with_sasl: bool, alone: bool) -> None:
        self._settings = settings
        self._accepts = accepts
        self._dials = dials
        self._with_sasl = with_sasl
        self._alone = alone
        self._path: list[x509.Certificate] = []
        """The listener's own certificate and its issuers; empty if it has no certificate."""
        self._loading = Lock()
        self.load()

    def is_due(self) -> bool:
        """Whether the files should be loaded again: they have changed, or a failed load is due for a retry."""
        return self._stamps != self._file_stamps() or monotonic() >= self._retry_at

    def load(self) -> None:
        """Read the files, and use them for new connections.  Raises `ConfigError`."""
        with self._loading:
            self._load()

    def expect_nodes(self) -> None:
        """From now on, accept only a certificate that other nodes with the same files would trust. Raises `ConfigError`
        if the present one is not, which stays in use."""
        if self._alone:
            self._alone = False
            self.validate()

    def validate(self) -> None:
        """Raise the `ConfigError` that `load` would raise, and change nothing."""
        with self._loading:
            self._read()

    def _read(self) -> tuple[KeyPair | None, ssl.SSLContext | None, ssl.SSLContext | None]:
        """Read and check the files. Returns the node's key pair, and the values for `server` and `client`."""
        settings, own = self._settings, key_pair(self._settings)
        server = server_context(settings, own, self._with_sasl) if self._accepts else None
        client = client_context(settings, own) if self._dials else None
        if server is not None and client is not None and not self._alone:
            _check_trust(settings, server, client)
        if own is not None and self._path:  # This comes last, because a start would make only the other checks.
            _check_renewal(settings, self._path[0], own)
        return own, server, client

    def _load(self) -> None:
        self._stamps, self._retry_at = self._file_stamps(), monotonic() + RETRY_S
        own, server, client = self._read()
        self._path = [] if own is None else _path_of_trust(self._settings, own)
        self._retry_at = float("inf")
        if server is not None:
            self.server = server
        if client is not None:
            self.client = client

    @property
    def loaded(self) -> CertificateLoaded | None:
        """The event that reports the certificates in force to the node, or None if the listener has no certificate."""
        if not self._path:
            return None
        own, *issuers = self._path
        named = [(*_validity(issuer), issuer.subject.rfc4514_string()[:SUBJECT_CHARS_MAX]) for issuer in issuers]
        return CertificateLoaded(self._settings.listener, *_validity(own), tuple(named))

    @property
    def ending(self) -> x509.Certificate | None:
        """The certificate on the path of trust that expires first, among those that have used up nine tenths of their
        validity period; None if there is none."""
        for certificate in sorted(self._path, key=lambda certificate: certificate.not_valid_after_utc):
            begin, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
            if datetime.now(UTC) > end - (end - begin) / 10:
                return certificate
        return None

    def _file_stamps(self) -> list[tuple[int, int, int]]:
        return file_stamps(self._settings[name] for name in FILES)


def _validity(certificate: x509.Certificate) -> tuple[int, int]:
    return int(certificate.not_valid_before_utc.timestamp()), int(certificate.not_valid_after_utc.timestamp())


def _path_of_trust(settings: ListenerSettings, own: KeyPair) -> list[x509.Certificate]:
    """The trust store is consulted even if this listener verifies no certificates, because its clients most likely
    trust the same issuers. The path is only reported, so a trust store that cannot be read is left out."""
    try:
        path = path_of_trust(own.chain, trusted(settings))
    except ConfigError, ValueError:
        path = own.chain
    return path[:PATH_LENGTH_MAX]


def _check_renewal(settings: ListenerSettings, old: x509.Certificate, new: KeyPair) -> None:
    if old.subject != new.subject and not settings["ssl.allow.dn.changes"]:
        why = "the subject has changed: restart the node, or use ssl.allow.dn.changes"
    elif not _names(old) <= _names(new.chain[0]) and not settings["ssl.allow.san.changes"]:
        why = "a host name is missing now: restart the node, or use ssl.allow.san.changes"
    else:
        return
    error = settings.error(new.setting, why)
    raise NeedsRestart(error.name, error.message)


def _names(certificate: x509.Certificate) -> set[x509.GeneralName]:
    try:
        return set(certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value)
    except x509.ExtensionNotFound, x509.DuplicateExtension, x509.UnsupportedGeneralNameType, ValueError:
        return set()


def _check_trust(settings: ListenerSettings, server: ssl.SSLContext, client: ssl.SSLContext) -> None:
    """Check that this node trusts its own certificate, by running a TLS handshake between its `server` and `client`
    contexts. If this node rejects the certificate, the other nodes would reject it too."""
    checks, client.check_hostname = client.check_hostname, False
    sender, receiver = Engine(client, "localhost"), Engine(server, None)
    client.check_hostname = checks
    try:
        for _ in range(ROUNDS):
            sender.shake()
            receiver.incoming.write(sender.outgoing.read())
            sender, receiver = receiver, sender
    except ssl.SSLError as error:
        why = reason(error).replace("the certificate of the other side", "this node's own certificate")
        raise settings.error(TRUST_STORE, f"nodes use listener {settings.listener}, but {why}") from None
