"""This module makes the certificates of the test authority, which vouches for every server of a run.

Invariant: on simulated time the certificates are the same in every run, to the byte. Their keys are therefore no
secret, which does no harm because a simulated service reaches no real network. Each command with `--real` generates
keys of its own.
"""

import datetime
import ipaddress
import zlib
from contextlib import suppress
from functools import cache
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

AUTHORITY_NAME: Final = "Odradek test authority"
AUTHORITY_PRIMES: Final = ((12 << 1020) + 1037, (15 << 1020) + 1627)
SERVER_PRIMES: Final = ((13 << 1020) + 1125, (14 << 1020) + 309)
"""The factors of the two fixed keys: each is the first prime after a round number of 1,024 bits. RSA is used because
every client has it, and its signatures have one length."""
EXPONENT: Final = 65537

# The tags of ASN.1, and the object identifiers that a trust store needs, in their DER encoding.
INTEGER, OCTETS, SEQUENCE, SET, EXPLICIT = 0x02, 0x04, 0x30, 0x31, 0xA0
DATA: Final = bytes.fromhex("06092a864886f70d010701")
CERTIFICATE_BAG: Final = bytes.fromhex("060b2a864886f70d010c0a0103")
X509_CERTIFICATE: Final = bytes.fromhex("060a2a864886f70d01091601")
TRUSTED_BY_JAVA_FOR: Final = bytes.fromhex("060c6086480186f966adca7b0101")
ANY_USAGE: Final = bytes.fromhex("0604551d2500")


class Issuer:
    """An issuer holds the key of the authority, and the one key that all servers share."""

    def __init__(self, key: rsa.RSAPrivateKey, server_key: rsa.RSAPrivateKey) -> None:
        self._key = key
        self._server_key = server_key
        signs_certificates = x509.KeyUsage(
            digital_signature=False,
            content_commitment=False,
            key_encipherment=False,
            data_encipherment=False,
            key_agreement=False,
            key_cert_sign=True,
            crl_sign=True,
            encipher_only=False,
            decipher_only=False,
        )
        builder = self._builder(AUTHORITY_NAME, key, 1).add_extension(signs_certificates, critical=True)
        self._certificate = builder.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True).sign(
            key, SHA256()
        )

    def authority_pem(self) -> bytes:
        return self._certificate.public_bytes(Encoding.PEM)

    def trust_store(self) -> bytes:
        """Return the authority as a PKCS #12 file (RFC 7292) for Java. Unlike those that `cryptography` writes, it has
        no integrity check, so Java opens it with any password."""
        certificate = _typed(X509_CERTIFICATE, self._certificate.public_bytes(Encoding.DER))
        trust = _der(SET, _der(SEQUENCE, TRUSTED_BY_JAVA_FOR + _der(SET, ANY_USAGE)))
        bags = _der(SEQUENCE, _der(SEQUENCE, CERTIFICATE_BAG + _der(EXPLICIT, certificate) + trust))
        return _der(SEQUENCE, _der(INTEGER, b"\3") + _typed(DATA, _der(SEQUENCE, _typed(DATA, bags))))

    def server_pem(self, host: str) -> bytes:
        """Return the key and a certificate of a server with this name or IP address. It is valid for localhost too."""
        names = x509.SubjectAlternativeName(map(_general_name, dict.fromkeys((host, "localhost", "127.0.0.1"))))
        builder = self._builder("Odradek test server", self._server_key, 2 + zlib.crc32(host.encode()))
        builder = builder.add_extension(x509.ExtendedKeyUsage([x509.OID_SERVER_AUTH]), critical=False)
        certificate = builder.add_extension(names, critical=False).sign(self._key, SHA256())
        key = self._server_key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        return key + certificate.public_bytes(Encoding.PEM)

    def _builder(self, subject: str, key: rsa.RSAPrivateKey, serial_number: int) -> x509.CertificateBuilder:
        return (
            x509.CertificateBuilder(_name(AUTHORITY_NAME), _name(subject), key.public_key(), serial_number)
            .not_valid_before(datetime.datetime(2000, 1, 1))
            .not_valid_after(datetime.datetime(2100, 1, 1))
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
            .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key()), critical=False)
        )


@cache
def issuer(*, is_simulated: bool) -> Issuer:
    """Return the issuer of this process."""
    if is_simulated:
        return Issuer(_key_from(*AUTHORITY_PRIMES), _key_from(*SERVER_PRIMES))
    return Issuer(rsa.generate_private_key(EXPONENT, 2048), rsa.generate_private_key(EXPONENT, 2048))


def holds_authorities(pem: bytes) -> bool:
    """Return whether a file may list certificates to trust: it has no key, and begins with an authority or a
    self-signed certificate."""
    with suppress(ValueError, x509.ExtensionNotFound, x509.InvalidVersion):
        first = x509.load_pem_x509_certificate(pem)
        return b"PRIVATE KEY" not in pem and (
            first.issuer == first.subject or first.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
        )
    return False


def _key_from(p: int, q: int) -> rsa.RSAPrivateKey:
    d = pow(EXPONENT, -1, (p - 1) * (q - 1))
    public = rsa.RSAPublicNumbers(EXPONENT, p * q)
    numbers = rsa.RSAPrivateNumbers(p, q, d, d % (p - 1), d % (q - 1), rsa.rsa_crt_iqmp(p, q), public)
    return numbers.private_key(unsafe_skip_rsa_key_validation=True)


def _name(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, common_name)])


def _general_name(host: str) -> x509.GeneralName:
    with suppress(ValueError):
        return x509.IPAddress(ipaddress.ip_address(host))
    return x509.DNSName(host.encode("idna").decode())


def _der(tag: int, content: bytes) -> bytes:
    size = len(content).to_bytes((len(content).bit_length() + 7) // 8 or 1)
    return bytes([tag] if len(content) < 0x80 else [tag, 0x80 + len(size)]) + size + content


def _typed(identifier: bytes, content: bytes) -> bytes:
    """Wrap bytes together with the identifier of their type, as a ContentInfo and a CertBag do."""
    return _der(SEQUENCE, identifier + _der(EXPLICIT, _der(OCTETS, content)))
