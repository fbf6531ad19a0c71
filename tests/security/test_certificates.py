"""Keys and certificates in the forms that people have them in."""

import shutil
import ssl
import subprocess
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, PrivateFormat, pkcs12

from odradek.core.config.authentication import ListenerSettings
from odradek.core.config.setting import ConfigError
from odradek.io.base.tls.stores import key_pair, trusted
from odradek.io.broker.network.load_failures import NeedsRestart
from odradek.io.broker.network.tls.certificates import Certificates
from tests.support.pki import Authority

STORE, TRUST = "ssl.keystore.location", "ssl.truststore.location"


@pytest.fixture
def ca(tmp_path):
    return Authority(tmp_path)


def loaded(texts, with_sasl=False):
    """This includes a handshake with both certificates."""
    settings = ListenerSettings({"ssl.client.auth": "required"} | texts, "X")
    return Certificates(settings, accepts=True, dials=True, with_sasl=with_sasl, alone=False)


def saved(ca, name, data):
    (ca.folder / name).write_bytes(data)
    return str(ca.folder / name)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "cp1252"])
def test_pem_may_be_in_any_order_with_text_around_it_as_an_editor_saves_it(ca, encoding):
    text = f"Bag Attributes: ü\n{Path(ca.file).read_text()}\n{Path(ca.issue('n')).read_text()}".replace("\n", "\r\n")
    assert loaded({STORE: saved(ca, "all", text.encode(encoding)), TRUST: ca.file}).ending is None


@pytest.mark.parametrize("line_end", ["", " "])
def test_pem_may_be_in_the_settings_without_its_line_ends(ca, line_end):
    own, trust = (Path(file).read_text().replace("\n", line_end) for file in (ca.issue("n"), ca.file))
    assert loaded(
        {"ssl.keystore.key": own, "ssl.keystore.certificate.chain": own, "ssl.truststore.certificates": trust}
    )


@pytest.mark.parametrize("form", [PrivateFormat.PKCS8, PrivateFormat.TraditionalOpenSSL])
def test_a_key_may_be_encrypted_and_in_a_file_of_its_own(ca, form):
    key, certificate = ca.pair("CN=n")
    texts = {
        "ssl.key.location": saved(ca, "key", key.private_bytes(Encoding.PEM, form, BestAvailableEncryption(b"pw"))),
        "ssl.certificate.location": saved(ca, "crt", certificate.public_bytes(Encoding.PEM)),
        TRUST: saved(ca, "der", ca.certificate.public_bytes(Encoding.DER)),
    }
    assert loaded(texts | {"ssl.key.password": "pw"})
    for wrong in ("", "x"):
        with pytest.raises(ConfigError, match="password is missing or wrong"):
            loaded(texts | {"ssl.key.password": wrong})


def test_stores_may_be_pkcs12(ca):
    locked = BestAvailableEncryption(b"pw")
    own = pkcs12.serialize_key_and_certificates(b"n", *ca.pair("CN=n"), [ca.certificate], locked)
    trust = pkcs12.serialize_key_and_certificates(None, None, None, [ca.certificate], locked)
    texts = {STORE: saved(ca, "own.jks", own), TRUST: saved(ca, "trust", trust), "ssl.keystore.password": "pw"}
    assert loaded(texts | {"ssl.truststore.password": "pw"})
    with pytest.raises(ConfigError, match=r"ssl\.truststore\.password is missing"):
        loaded(texts)


def trusted_names(path):
    settings = ListenerSettings({TRUST: path, "ssl.truststore.password": "secret"})
    return sorted({certificate.subject.rfc4514_string() for certificate in trusted(settings)})


def key_store(ca, *others, cipher=pkcs12.PBES.PBESv2SHA256AndAES256CBC):
    locked = PrivateFormat.PKCS12.encryption_builder().key_cert_algorithm(cipher).kdf_rounds(9).build(b"secret")
    return saved(ca, "own.p12", pkcs12.serialize_key_and_certificates(b"n", *ca.pair("CN=n"), others, locked))


@pytest.mark.parametrize("cipher", [pkcs12.PBES.PBESv2SHA256AndAES256CBC, pkcs12.PBES.PBESv1SHA1And3KeyTripleDESCBC])
def test_a_key_store_as_trust_store_trusts_only_its_own_certificate(ca, cipher):
    other = pkcs12.PKCS12Certificate(Authority(ca.folder, "other").certificate, b"named, but not marked")
    path = key_store(ca, ca.certificate, other, cipher=cipher)
    assert trusted_names(path) == ["CN=n"]
    assert loaded({STORE: path, TRUST: path, "ssl.keystore.password": "secret", "ssl.truststore.password": "secret"})


@pytest.mark.skipif(not shutil.which("keytool"), reason="needs Java's keytool")
def test_a_key_store_also_trusts_what_keytool_imported_and_each_of_its_keys(ca):
    def keytool(*words):
        command = ["keytool", "-J-XX:TieredStopAtLevel=1", "-noprompt", "-storepass", "secret", *words]
        subprocess.run(command, check=True, capture_output=True, timeout=120)

    path, legacy = key_store(ca, ca.certificate), str(ca.folder / "rc2.p12")
    keytool("-importcert", "-keystore", path, "-alias", "root", "-file", Authority(ca.folder, "other").file)
    copy = ("-importkeystore", "-srckeystore", path, "-srcstorepass", "secret", "-destkeystore", legacy)
    keytool("-J-Dkeystore.pkcs12.legacy", *copy)
    assert trusted_names(path) == trusted_names(legacy) == ["CN=n", "CN=other"]

    keytool("-importcert", "-keystore", path, "-alias", "issuer", "-file", ca.file)
    keytool("-genkeypair", "-keystore", path, "-alias", "second", "-keyalg", "EC", "-dname", "CN=second")
    assert trusted_names(path) == ["CN=ca", "CN=n", "CN=other", "CN=second"]


def test_what_cannot_be_used_is_refused_with_what_to_do(ca):
    good = ca.settings("n")
    for why, texts in {
        "keytool -importkeystore": {STORE: saved(ca, "jks", b"\xfe\xed\xfe\xed\0\0\0\2")},
        "No such file": {STORE: str(ca.folder / "none")},
        "name of a file": {STORE: Path(good[STORE]).read_text()},
        "no private key": {STORE: ca.file},
        "name its key": {STORE: ""},
        "belongs to the private key": {STORE: "", "ssl.key.location": good[STORE], "ssl.certificate.location": ca.file},
        "name their issuers": {TRUST: ""},
        "no PEM block": {TRUST: saved(ca, "empty", b"")},
        "own certificate is refused": {TRUST: Authority(ca.folder, "other").file},
        "must contain TLSv1.2 or": {"ssl.enabled.protocols": "TLSv1.1"},
        "none of them": {"ssl.cipher.suites": "TLS_RSA_WITH_NULL_SHA"},
    }.items():
        with pytest.raises(ConfigError, match=why):
            loaded(good | texts)


def test_a_single_node_must_trust_its_own_certificate_once_it_has_peers(ca):
    texts = {STORE: ca.issue("n"), TRUST: Authority(ca.folder, "other").file}
    certificates = Certificates(ListenerSettings(texts, "X"), accepts=True, dials=True, with_sasl=False, alone=True)

    for check in (certificates.expect_nodes, certificates.load):
        with pytest.raises(ConfigError, match="own certificate is refused"):
            check()


@pytest.mark.parametrize("form", ["PEM", "PKCS12"])
def test_the_chain_is_built_by_signatures_and_has_nothing_else(ca, form):
    namesake, issuer = (Authority(ca.folder, "issuer", ca) for _ in range(2))
    expired = ca._signed(issuer.name, issuer.key, -1)
    others = [ca.pair("CN=client")[1], ca.certificate, namesake.certificate, expired, issuer.certificate] * 2
    if form == "PEM":
        blocks = [*(other.public_bytes(Encoding.PEM) for other in others), Path(issuer.issue("n")).read_bytes()]
        path = saved(ca, "all", b"".join(blocks))
    else:
        path = key_store(issuer, *others)

    own = key_pair(ListenerSettings({STORE: path, "ssl.keystore.password": "secret"}))

    assert own.chain[1:] == [issuer.certificate, ca.certificate]


def test_a_certificate_with_the_subject_of_its_issuer_works_with_each_remedy_of_its_refusal(ca):
    texts = ca.settings("n", subject="CN=ca", key_ids=False)
    with pytest.raises(ConfigError, match="same subject as its issuer"):
        loaded(texts)

    assert loaded(texts | {TRUST: texts[STORE]})
    assert loaded(ca.settings("n", key_ids=False))
    assert loaded(ca.settings("n", subject="CN=ca"))


def test_cipher_suites_have_their_standard_names(ca):
    suites = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"
    server = loaded(ca.settings("n") | {"ssl.cipher.suites": suites}).server
    names = [cipher["name"] for cipher in server.get_ciphers() if cipher["protocol"] == "TLSv1.2"]
    assert names == ["ECDHE-ECDSA-AES128-GCM-SHA256", "ECDHE-RSA-CHACHA20-POLY1305"]
    assert server.maximum_version == ssl.TLSVersion.TLSv1_2
    assert server.options & ssl.OP_NO_RENEGOTIATION


def test_with_sasl_only_the_listener_itself_can_ask_for_certificates(ca):
    assert loaded(ca.settings("n"), True).server.verify_mode == ssl.CERT_NONE
    own = {"listener.name.x.ssl.client.auth": "requested"}
    assert loaded(ca.settings("n") | own, True).server.verify_mode == ssl.CERT_OPTIONAL


@pytest.mark.parametrize(("kind", "change"), [("dn", {"subject": "CN=other"}), ("san", {"host": "127.0.0.2"})])
def test_a_renewed_certificate_keeps_its_names_unless_a_setting_allows_otherwise(ca, kind, change):
    texts = ca.settings("n")
    strict, lenient = loaded(texts), loaded(texts | {f"ssl.allow.{kind}.changes": "true"})
    assert not strict.is_due()
    ca.issue("n", days=0.1, **change)
    assert strict.is_due()

    lenient.load()
    with pytest.raises(NeedsRestart, match=f"ssl.allow.{kind}"):
        strict.load()

    assert (strict.ending is None, lenient.ending is None) == (True, False)


def test_of_issuers_with_one_name_each_trusted_one_serves_and_no_other(tmp_path):
    old, new, stranger = (Authority(tmp_path) for _ in range(3))
    both = saved(old, "both", b"".join(issuer.certificate.public_bytes(Encoding.PEM) for issuer in (old, new)))

    for issuer in (old, new):
        assert loaded({STORE: issuer.issue("n", key_ids=False), TRUST: both})
    with pytest.raises(ConfigError, match="refused"):
        loaded({STORE: stranger.issue("n", key_ids=False), TRUST: both})


def test_a_renewal_with_another_subject_that_would_not_start_either_is_refused_for_that(ca):
    certificates = loaded(ca.settings("n"))
    Authority(ca.folder, "other").issue("n", subject="CN=other name")

    with pytest.raises(ConfigError, match="own certificate is refused"):
        certificates.load()


SOON = 0.1
"""The days after which a certificate expires that is in the last tenth of its lifetime."""


def ending_subject(issuer, sent, stored):
    """Load a new certificate of `issuer` with the further certificates `sent`, and the trust store `stored`. Return the
    subject of the certificate that must be renewed, or None."""

    def pem(certificates):
        return b"".join(certificate.public_bytes(Encoding.PEM) for certificate in certificates)

    texts = {STORE: saved(issuer, "own", Path(issuer.issue("n")).read_bytes() + pem(sent))}
    texts |= {TRUST: saved(issuer, "trust", pem(stored))} if stored else {}
    certificates = Certificates(ListenerSettings(texts, "X"), accepts=True, dials=False, with_sasl=False, alone=True)
    return certificates.ending and certificates.ending.subject.rfc4514_string()


def test_an_issuer_that_ends_soon_is_found_in_either_store(tmp_path):
    old_root, root = Authority(tmp_path, "root", days=SOON), Authority(tmp_path, "root")
    issuer, old_issuer = Authority(tmp_path, "issuer", old_root), Authority(tmp_path, "issuer", root, days=SOON)

    assert ending_subject(old_root, [], [old_root.certificate]) == "CN=root"
    assert ending_subject(old_root, [old_root.certificate], []) == "CN=root"
    assert ending_subject(issuer, [issuer.certificate], [root.certificate, old_root.certificate]) == "CN=root"
    assert ending_subject(issuer, [], [issuer.certificate, old_root.certificate]) == "CN=root"
    assert ending_subject(old_issuer, [old_issuer.certificate], [root.certificate]) == "CN=issuer"


@pytest.mark.parametrize("days", [SOON, -1])
def test_a_certificate_that_the_path_of_trust_does_not_need_may_end(ca, days):
    stranger, namesake = Authority(ca.folder, "other", days=days), Authority(ca.folder, days=days)
    earlier_copy, cross_signed = (signer._signed(ca.name, ca.key, days) for signer in (ca, stranger))

    assert ending_subject(ca, [], [stranger.certificate, namesake.certificate, earlier_copy, ca.certificate]) is None
    assert ending_subject(ca, [earlier_copy], [ca.certificate]) is None
    assert ending_subject(ca, [cross_signed], [stranger.certificate, ca.certificate]) is None
