"""This module makes the findings about what will stop a node or its connections later: certificates that expire, and
files with which the node could not start again."""

from collections.abc import Iterator
from datetime import UTC, datetime

from odradek.io.tools.health.evidence import Certificate, NodeEvidence
from odradek.io.tools.health.findings import CERTIFICATE_EXPIRED, CERTIFICATE_EXPIRING, RESTART_WOULD_FAIL, Finding

CERTIFICATE_SHARE = 0.1
"""A certificate is reported as about to expire during this last fraction of its validity period. A node uses the same
fraction for the warning in its log."""

RENEW_OWN = "Renew it. Odradek reads the new files without a restart."
RENEW_ISSUER = (
    "Renew that issuer, or change to another one, in the stores of all nodes and clients: no new connection works "
    "without it. Odradek reads the new files without a restart."
)


def expiring_certificates(node: NodeEvidence, now: float) -> Iterator[Finding]:
    """Yield a finding for each listener that has a certificate near its end, or past it, on its path of trust. Of
    several such certificates, the finding names the one that expires first."""
    earliest: dict[str, Certificate] = {}
    for certificate in sorted(node.certificates, key=lambda certificate: certificate.expires):
        if now > certificate.expires - CERTIFICATE_SHARE * (certificate.expires - certificate.begins):
            earliest.setdefault(certificate.listener, certificate)
    for listener, _, expires, issuer in earliest.values():
        kind, verb = (CERTIFICATE_EXPIRED, "expired") if now > expires else (CERTIFICATE_EXPIRING, "expires")
        when = f"{datetime.fromtimestamp(expires, UTC):%Y-%m-%d %H:%M} UTC"
        text = f"the certificate of node {node.id} for {listener} {verb} at {when}"
        if issuer is None:
            yield Finding(kind, text, RENEW_OWN, [node.id])
        else:
            yield Finding(kind, f"the issuer {issuer} of {text}", RENEW_ISSUER, [node.id])


def load_failures(node: NodeEvidence) -> Iterator[Finding]:
    """Yield a finding for each setting whose files the node can no longer load. Listeners often share their files, and
    then they share the finding."""
    listeners: dict[tuple[str, str], list[str]] = {}
    for listener, setting, why in () if node.state is None else node.state.load_failures:
        listeners.setdefault((setting, why), []).append(listener)
    for (setting, why), names in listeners.items():
        users = f" for {', '.join(names)}" if any(names) else ""
        text = f"node {node.id} could not start again, because {setting}{users} no longer loads: {why}"
        advice = "Correct the files before you stop this node. It uses their last good version until they load again."
        yield Finding(RESTART_WOULD_FAIL, text, advice, [node.id])
