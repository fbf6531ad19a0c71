"""This module finds the chain of a certificate among the certificates of its key store.

A key store may also hold trusted certificates. They must not be sent: they are not public, and Java refuses a chain of
more than ten certificates.

Invariant: this only chooses what is sent. The other side verifies it.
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


def _issuer_of(certificate: x509.Certificate, candidates: list[x509.Certificate]) -> x509.Certificate | None:
    """The signature decides, and the name only where the signature cannot be checked. An issuer that was renewed has
    several certificates, of which the first valid one is taken."""
    name = _normalized(certificate.issuer)
    signed = {other: _has_signed(other, certificate) for other in candidates if _normalized(other.subject) == name}
    issuers = [other for other in signed if signed[other]] or [other for other in signed if signed[other] is None]
    now = datetime.now(UTC)
    valid = [issuer for issuer in issuers if issuer.not_valid_before_utc <= now <= issuer.not_valid_after_utc]
    return next(iter(valid or issuers), None)


def _has_signed(issuer: x509.Certificate, certificate: x509.Certificate) -> bool | None:
    """Returns None if the library cannot check it, as with an old algorithm or with names that differ in any byte."""
    try:
        certificate.verify_directly_issued_by(issuer)
    except InvalidSignature:
        return False
    except (ValueError, TypeError, UnsupportedAlgorithm):
        return None
    return True


def _normalized(name: x509.Name) -> list[str]:
    """Names are compared without regard to case and to repeated spaces (RFC 5280 §7.1)."""
    return name.rfc4514_string().casefold().split()
