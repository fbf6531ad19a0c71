"""This module finds the chain of a certificate among the certificates of its key store, and its path of trust.

A key store may also hold trusted certificates. They must not be sent: they are not public, and Java refuses a chain of
more than ten certificates.

Invariant: this only chooses what is sent, and whose expiry is reported. The other side verifies the chain.
"""

from datetime import UTC, datetime

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm


def chain_of(own: x509.Certificate, stored: list[x509.Certificate]) -> list[x509.Certificate]:
    """Return `own` and its issuers among `stored`, in order, up to a root. Raises ValueError for a damaged name."""
    chain = [own]
    while not _has_signed(chain[-1], chain[-1]):
        issuer = _issuer_of(chain[-1], [certificate for certificate in stored if certificate not in chain])
        if issuer is None:
            break
        chain.append(issuer)
    return chain


def path_of_trust(chain: list[x509.Certificate], trusted: list[x509.Certificate]) -> list[x509.Certificate]:
    """Return the certificates on which the first one of `chain` depends, beginning with itself. `chain` is what the key
    store sends, and `trusted` is the trust store. Raises ValueError for a damaged name.

    Of several trusted certificates of one issuer, the one that expires last counts, because a verifier takes any valid
    one. A trusted root ends the path: a verifier ignores what the key store sends in its place, such as an older or a
    cross-signed copy. An intermediate issuer counts in both stores, because a client may trust only the root.
    """
    path = chain[:1]
    while not _is_root(path[-1]):
        sent = _issuer_of(path[-1], [certificate for certificate in chain if certificate not in path])
        stored = _issuers(path[-1], [certificate for certificate in trusted if certificate not in path])
        anchor = max(stored, key=lambda issuer: issuer.not_valid_after_utc, default=None)
        if anchor is not None and _is_root(anchor):
            return [*path, anchor]
        if anchor is None and sent is None:
            break
        path += dict.fromkeys(issuer for issuer in (anchor, sent) if issuer is not None)
    return path


def _is_root(certificate: x509.Certificate) -> bool:
    return bool(_issuers(certificate, [certificate]))


def _issuer_of(certificate: x509.Certificate, candidates: list[x509.Certificate]) -> x509.Certificate | None:
    """An issuer that was renewed has several certificates, of which the first valid one is taken."""
    issuers = _issuers(certificate, candidates)
    now = datetime.now(UTC)
    valid = [issuer for issuer in issuers if issuer.not_valid_before_utc <= now <= issuer.not_valid_after_utc]
    return next(iter(valid or issuers), None)


def _issuers(certificate: x509.Certificate, candidates: list[x509.Certificate]) -> list[x509.Certificate]:
    """Return the candidates that have issued a certificate. The signature decides, and the name only where the
    signature cannot be checked."""
    name = _normalized(certificate.issuer)
    signed = {other: _has_signed(other, certificate) for other in candidates if _normalized(other.subject) == name}
    return [other for other in signed if signed[other]] or [other for other in signed if signed[other] is None]


def _has_signed(issuer: x509.Certificate, certificate: x509.Certificate) -> bool | None:
    """Returns None if the library cannot check it, as with an old algorithm or with names that differ in any byte."""
    try:
        certificate.verify_directly_issued_by(issuer)
    except InvalidSignature:
        return False
    except ValueError, TypeError, UnsupportedAlgorithm:
        return None
    return True


def _normalized(name: x509.Name) -> list[str]:
    """Names are compared without regard to case and to repeated spaces (RFC 5280 §7.1)."""
    return name.rfc4514_string().casefold().split()
