"""`odradek user`, `odradek token`, `--add-scram`, and the options with which every command logs in."""

import json
from base64 import b64encode
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.io.broker.startup.first_users import first_users
from odradek.io.client.admin.users import upsertion
from odradek.io.testing import SERVE, Broker
from tests.support.pki import Authority


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    config = Authority(tmp_path_factory.mktemp("tls")).settings("node")
    config |= {"listeners": "SASL_SSL://127.0.0.1:0", "delegation.token.secret.key": "k"}
    with Broker(config=config, command=(*SERVE, "--add-scram=SCRAM-SHA-512=[name=admin,password=first]")) as broker:
        yield broker


@pytest.fixture
def admin(secured, monkeypatch, tmp_path):
    """The file with which commands log in."""
    file = tmp_path / "client.properties"
    file.write_text(
        f"security.protocol=SASL_SSL\nssl.truststore.location={secured.config['ssl.truststore.location']}\nacks=all\n"
        'ssl.truststore.type=PEM\nsasl.jaas.config=ScramLoginModule required \\\n username="admin" password="first";\n'
    )
    monkeypatch.setenv("ODRADEK_BROKERS", secured.bootstrap_servers)
    monkeypatch.setenv("ODRADEK_COMMAND_CONFIG", str(file))
    return file


def test_a_user_is_created_used_changed_and_deleted(odradek, admin, monkeypatch):
    def as_carol(password, *argv, **more):
        with monkeypatch.context() as patch:
            patch.setenv("ODRADEK_SASL_PASSWORD", password)
            return odradek(*argv, "-X", "sasl.username=carol", **more)

    odradek.ok("user", "create", "carol", stdin="pä ss\r\n".encode("utf-8-sig"))
    assert "exists already" in odradek("user", "create", "carol", stdin=b"x").err
    assert as_carol("pä ss", "produce", "t", stdin=b"x" * 600_000 + b"\n").code == 0
    odradek.ok("user", "alter", "carol", "--iterations", 5000, stdin=b"second")
    assert "invalid user name or password" in as_carol("pä ss", "topic", "list").err
    assert as_carol("second", "consume", "t", "-e").lines == ["x" * 600_000]
    assert json.loads(odradek.ok("user", "list", "--json").out)["carol"] == {
        "SCRAM-SHA-256": 5000,
        "SCRAM-SHA-512": 5000,
    }
    odradek.ok("user", "delete", "carol")
    assert [line.split() for line in odradek.ok("user", "list").lines[1:]] == [["admin", "SCRAM-SHA-512", "4096"]]
    assert "does not exist" in odradek("user", "delete", "carol").err


def test_a_token_is_created_used_renewed_and_expired(odradek, admin, tmp_path):
    job = tmp_path / "job.properties"
    job.write_text(admin.read_text() + odradek.ok("token", "create", "--renewer", "User:cron").out)
    token_id, *who, _, _ = odradek.ok("token", "list").lines[1].split()
    assert who == ["User:admin", "User:cron"]
    odradek.ok("topic", "list", "--command-config", job)
    assert "expires at" in odradek.ok("token", "renew", token_id).out
    odradek.ok("token", "expire", token_id)
    assert "invalid user name" in odradek("topic", "list", "--command-config", job).err


@pytest.mark.parametrize(
    ("argv", "why"),
    [
        ("user create x --password canary", "standard input"),
        ("user create x", "one line of text"),
        ("topic list -X canary", "NAME=VALUE"),
        ("topic list -X sasl.pasword=canary", "no such setting"),
        ("topic list -X sasl.jaas.config=canary", "MODULE required"),
        ("topic list -X sasl.jaas.config=", "needs sasl.username"),
        ("topic list -X sasl.mechanism=GSSAPI", "Kerberos"),
        ("topic list -X sasl.mechanism=PLAIN", "use SCRAM-SHA-512"),
        ("topic list -X security.protocol=SSL", "requires a login"),
        ("topic list -X security.protocol=TLS", "not one of"),
    ],
)
def test_a_mistake_is_one_line_without_the_secret(odradek, admin, argv, why):
    found = odradek(*argv.split())
    assert (found.code > 0, found.err.count("\n"), why in found.err, "canary" in found.err) == (True, 1, True, False)


OF_BROKERS = (
    "-Xsasl.mechanism.inter.broker.protocol=PLAIN",
    "-Xsasl.mechanism.controller.protocol=GSSAPI",
    "-Xsecurity.inter.broker.protocol=SASL_SSL",
    "-Xsasl.server.callback.handler.class=com.example.Logins",
    "-Xssl.client.auth=required",
)


def test_a_client_with_a_login_ignores_the_settings_of_brokers(odradek, admin):
    assert odradek("topic", "list", *OF_BROKERS).code == 0


def test_the_settings_of_brokers_imply_no_protocol(odradek, at_broker):
    assert odradek("topic", "list", *OF_BROKERS).code == 0


def test_a_first_user_has_a_password_or_a_salted_one():
    salted = b64encode(upsertion("a", "p,]", "SCRAM-SHA-256", 8192, b"abc").salted_password).decode()
    head = 'SCRAM-SHA-256=[name="a",salt=YWJj,iterations=8192,'
    one, other = first_users([f'{head}password="p,]"]', f"{head}saltedpassword={salted}]"])
    assert (one, one.name, one.iterations) == (other, "a", 8192)


@pytest.mark.parametrize("inside", ["name=a", "password=canary", "name=a,password=x,canary", "name=a,salt=canary"])
def test_an_invalid_first_user_is_refused_without_being_repeated(inside):
    with pytest.raises(ValueError, match=r"^(?!.*canary)"):
        first_users([f"SCRAM-SHA-512=[{inside}]"])


@given(st.lists(st.sampled_from(["name=", "password=", "iterations=", "salt=", "a", "9", ",", '"', "]", "ü"])))
def test_any_first_user_is_read_or_refused(parts):
    with suppress(ValueError):
        assert first_users([f"SCRAM-SHA-256=[{''.join(parts)}]"])[0].name


def test_apply_finds_a_changed_password_and_does_not_show_it(odradek, admin, monkeypatch, tmp_path):
    (tmp_path / "users").write_text('{"user": "dora", "password": {"env": "DORA"}}')
    for password in ("first of dora", "second of dora"):
        monkeypatch.setenv("DORA", password)
        outcomes = [odradek("apply", tmp_path / "users", *options) for options in ([], ["--execute"], [])]

        assert [outcome.code for outcome in outcomes] == [3, 0, 0]
        assert outcomes[2].lines[-1].startswith("The cluster has what the file declares.")  # It has more, too.
        assert not any(password in outcome.out + outcome.err for outcome in outcomes)
    odradek.ok("user", "delete", "dora")


def test_a_node_follows_its_password_file_and_ignores_the_stored_password(odradek, tmp_path):
    def logs_in(password):
        login = ("security.protocol=SASL_PLAINTEXT", "sasl.username=admin", f"sasl.password={password}")
        return odradek("topic", "list", "-b", broker.bootstrap_servers, *(f"-X{pair}" for pair in login)).code == 0

    file = tmp_path / "password"
    file.write_text("second\n")
    config = {"listeners": "SASL_PLAINTEXT://127.0.0.1:0", "sasl.username": "admin", "sasl.password.file": str(file)}
    with Broker(config=config, command=(*SERVE, "--add-scram=SCRAM-SHA-512=[name=admin,password=first]")) as broker:
        assert [logs_in("first"), logs_in("second")] == [False, True]
        file.write_text("third")
        assert any(logs_in("third") for _ in range(600))  # The node delays each refusal by 0.1 seconds.
        assert not logs_in("second")
