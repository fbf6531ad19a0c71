"""Certificates for tests, made anew in each run."""

from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat


class Authority:
    """This is a certificate authority that keeps its files in a folder. `file` is the path of its own certificate."""

    def __init__(self, folder, name="ca", issuer=None, days=30):
        self.folder = Path(folder)
        self.name = x509.Name.from_rfc4514_string(f"CN={name}")
        self.key = ec.generate_private_key(ec.SECP256R1())
        usage = x509.KeyUsage(*[False] * 5, True, True, False, False)
        self.certificate = (issuer or self)._signed(self.name, self.key, days, x509.BasicConstraints(True, None), usage)
        self.file = self.written(name, self.certificate.public_bytes(Encoding.PEM))

    def pair(self, subject, days=30, host="127.0.0.1", dns_names=(), key=None, key_ids=True):
        """A key and its certificate."""
        key = key or ec.generate_private_key(ec.SECP256R1())
        names = x509.SubjectAlternativeName([x509.IPAddress(ip_address(host)), *map(x509.DNSName, dns_names)])
        return key, self._signed(x509.Name.from_rfc4514_string(subject), key, days, names, key_ids=key_ids)

    def issue(self, name, subject="", **more):
        """The path of a PEM file with a new key and its certificate."""
        key, certificate = self.pair(subject or f"CN={name}", **more)
        private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        return self.written(name, private + certificate.public_bytes(Encoding.PEM))

    def settings(self, name, **more):
        """Issue a new certificate, and return the TLS settings of a node or a client that uses it."""
        return {"ssl.keystore.location": self.issue(name, **more), "ssl.truststore.location": self.file}

    def written(self, name, data):
        fresh = self.folder / "fresh"
        fresh.write_bytes(data)
        return str(fresh.replace(self.folder / f"{name}.pem"))

    def _signed(self, subject, key, days, *extensions, key_ids=True):
        now = datetime.now(UTC)
        builder = x509.CertificateBuilder().issuer_name(self.name).subject_name(subject).public_key(key.public_key())
        builder = builder.not_valid_before(now - timedelta(2)).not_valid_after(now + timedelta(days))
        own = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
        ids = (own, x509.AuthorityKeyIdentifier.from_issuer_public_key(self.key.public_key())) if key_ids else ()
        for extension in (*extensions, *ids):
            builder = builder.add_extension(extension, critical=isinstance(extension, x509.BasicConstraints))
        return builder.serial_number(x509.random_serial_number()).sign(self.key, SHA256())
