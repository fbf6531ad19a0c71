"""Instances with HTTPS and users, on a broker with TLS, SASL and ACLs."""

import pytest
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

from odradek.io.main import main
from odradek.io.testing import Broker
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.errors import RegistryError
from tests.io.web.registry.schema_kit import numbered, process
from tests.support.pki import Authority


@pytest.fixture(scope="module")
def ca(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("registry"))


@pytest.fixture(scope="module")
def login(ca):
    """Gives the options with which a user reaches the broker.  `registry` has the rights that the manual names."""

    def options(user, password="secret"):
        settings = ["security.protocol=SASL_SSL", "sasl.mechanism=PLAIN", f"ssl.truststore.location={ca.file}"]
        settings += [f"sasl.username={user}", f"sasl.password={password}"]
        return ["-b", broker.bootstrap_servers, *(word for setting in settings for word in ("-X", setting))]

    config = {
        "listeners": "SASL_SSL://127.0.0.1:0",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.jaas.config": 'PlainLoginModule required user_admin="secret" user_registry="secret";',
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin",
    }
    with Broker(config=config | ca.settings("node")) as broker:
        grant = ["acl", "add", "--allow-principal=User:registry", "--operation=Read", *options("admin")]
        more = [f"--operation={name}" for name in ("Create", "Write", "DescribeConfigs")]
        assert main([*grant, "--topic=_schemas", *more]) == main([*grant, "--group=schema-registry"]) == 0
        yield options


def test_a_user_registers_through_a_follower_with_every_connection_protected(ca, login, tmp_path):
    (tmp_path / "users").write_text("app:p@ss\n")
    options = [*login("registry"), f"--users={tmp_path / 'users'}", f"--https-cert={ca.issue('web')}"]
    with process(*options) as (leader, _):
        assert RegistryClient(leader.replace("//", "//app:p%40ss@"), ca=ca.file).register("s", numbered(1)) == 1
        with process(*options, "--follower", f"--peer-ca={ca.file}") as (url, _):
            client = SchemaRegistryClient({"url": url, "basic.auth.user.info": "app:p@ss", "ssl.ca.location": ca.file})
            assert client.register_schema("s", Schema(numbered(2).text)) == 2

        with pytest.raises(RegistryError, match="requires a user name"):
            RegistryClient(leader, ca=ca.file).subjects()
        with pytest.raises(RegistryError, match="certificate is not trusted"):
            RegistryClient(leader).subjects()


@pytest.mark.parametrize(
    ("password", "option", "why"),
    [("wrong", "--follower", "password"), ("secret", "--topic=t", "TOPIC_AUTH"), ("secret", "--group=g", "GROUP_AUTH")],
)
def test_an_instance_that_the_broker_refuses_ends_with_the_reason(login, capfd, password, option, why):
    assert main(["registry", "--listen=127.0.0.1:0", option, *login("registry", password)]) == 1
    assert why in capfd.readouterr().err
