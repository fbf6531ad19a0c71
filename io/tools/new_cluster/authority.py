"""The private certificate authority of one cluster.

Invariant: only a node's certificate can log in as a client, and so have the permissions of a node.
"""

from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key
from cryptography.x509.oid import ExtendedKeyUsageOID

from odradek.io.tools.new_cluster.layout import ip_of

NODE_NAME = "node"
"""The common name of all nodes. With one principal for all, a new node needs no change of `super.users`."""
AUTHORITY_LIFETIME = timedelta(days=3650)
SERVER_LIFETIME = timedelta(days=730)
"""Apple's systems refuse a server's certificate that lasts more than 825 days, even from a private authority."""
CLOCK_SKEW = timedelta(days=1)
"""A certificate is backdated by this much, for machines whose clocks are behind."""


class Authority:
    """The key and the certificate with which a cluster's certificates are signed."""

    def __init__(self, key: ec.EllipticCurvePrivateKey, certificate: x509.Certificate) -> None:
        self._key = key
        self._certificate = certificate

    @classmethod
    def create(cls, cluster_id: str) -> Authority:
        key = ec.generate_private_key(ec.SECP256R1())
        name = _name(f"Odradek CA {cluster_id}")
        builder = _builder(name, key, name, key, datetime.now(UTC) + AUTHORITY_LIFETIME, is_authority=True)
        return cls(key, builder.sign(key, SHA256()))

    @classmethod
    def from_pem(cls, key_pem: str, certificate_pem: str) -> Authority:
        """Load an authority that has not expired. Raises ValueError, and TypeError for an encrypted key."""
        key = load_pem_private_key(key_pem.encode(), None)
        certificate = x509.load_pem_x509_certificate(certificate_pem.encode())
        if not isinstance(key, ec.EllipticCurvePrivateKey) or key.public_key() != certificate.public_key():
            raise ValueError("the key does not belong to the certificate")
        if certificate.not_valid_after_utc < datetime.now(UTC):
            raise ValueError(f"the certificate expired on {certificate.not_valid_after_utc:%Y-%m-%d}")
        return cls(key, certificate)

    @property
    def key_pem(self) -> str:
        return _key_pem(self._key)

    @property
    def certificate_pem(self) -> str:
        return self._certificate.public_bytes(Encoding.PEM).decode()

    @property
    def next_expiry(self) -> datetime:
        """When a certificate expires that is issued now."""
        return min(datetime.now(UTC) + SERVER_LIFETIME, self._certificate.not_valid_after_utc)

    def issue(self, common_name: str, host: str) -> str:
        """Return a new key and its certificate as one PEM text, so that a renewal replaces both at the same moment."""
        key = ec.generate_private_key(ec.SECP256R1())
        ip = ip_of(host)
        names = x509.SubjectAlternativeName([x509.DNSName(host) if ip is None else x509.IPAddress(ip)])
        usages = [ExtendedKeyUsageOID.SERVER_AUTH]
        if common_name == NODE_NAME:
            usages.append(ExtendedKeyUsageOID.CLIENT_AUTH)
        issuer = self._certificate.subject
        certificate = (
            _builder(_name(common_name), key, issuer, self._key, self.next_expiry, is_authority=False)
            .add_extension(names, critical=False)
            .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
            .sign(self._key, SHA256())
        )
        return _key_pem(key) + certificate.public_bytes(Encoding.PEM).decode()


def _builder(
    subject: x509.Name,
    key: ec.EllipticCurvePrivateKey,
    issuer: x509.Name,
    issuer_key: ec.EllipticCurvePrivateKey,
    expiry: datetime,
    *,
    is_authority: bool,
) -> x509.CertificateBuilder:
    """Begin a certificate, with the extensions that strict clients require, such as Python's `ssl`."""
    usage = x509.KeyUsage(
        digital_signature=not is_authority,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=is_authority,
        crl_sign=is_authority,
        encipher_only=False,
        decipher_only=False,
    )
    return (
        x509.CertificateBuilder(issuer, subject, key.public_key(), x509.random_serial_number())
        .not_valid_before(datetime.now(UTC) - CLOCK_SKEW)
        .not_valid_after(expiry)
        .add_extension(x509.BasicConstraints(ca=is_authority, path_length=0 if is_authority else None), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer_key.public_key()), critical=False)
    )


def _name(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, common_name)])


def _key_pem(key: ec.EllipticCurvePrivateKey) -> str:
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
