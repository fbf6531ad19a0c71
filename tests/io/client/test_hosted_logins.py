"""These tests cover the logins that hosted services need: SASL extensions, and Amazon MSK's IAM login."""

import os
import shutil
import string
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from random import Random

import pytest

from odradek.core.config.setting import ConfigError
from odradek.io.client.errors import ClientError
from odradek.io.client.msk import iam_identity, region_in
from odradek.io.client.security import EXTENSIONS, ClientSecurity, parse_extensions
from tests.support.mock_msk import hosted_broker

OWN_NETWORK = ("unshare", "--user", "--map-root-user", "--net")
IAM = {"sasl.mechanism": "AWS_MSK_IAM"}
IAM_MODULE = "software.amazon.msk.auth.iam.IAMLoginModule required"
OAUTH = {"sasl.jaas.config": "OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=app;"}


def test_the_iam_login_works_with_the_signer_of_aws(tmp_path):
    if not shutil.which("unshare") or subprocess.run([*OWN_NETWORK, "true"], check=False).returncode:
        pytest.skip("no network namespace can be created here")
    environment = {name: os.environ[name] for name in ("PATH", "PYTHONPATH", "TMPDIR") if name in os.environ}
    environment["OUTER_NETWORK"] = os.readlink("/proc/self/ns/net")
    cases = Path(__file__).with_name("msk_cases.py")
    command = [
        *OWN_NETWORK,
        sys.executable,
        "-Pm",
        "pytest",
        "-n0",
        "-pno:cacheprovider",
        f"--basetemp={tmp_path}",
        cases,
    ]

    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=500, check=False)

    assert done.returncode == 0, done.stdout + done.stderr


def test_extensions_reach_the_broker_and_override_those_of_the_jaas_module(odradek, tmp_path):
    (tmp_path / "token").write_text("a.b.c")
    (tmp_path / "client.properties").write_text(
        "security.protocol=SASL_PLAINTEXT\n"
        f"sasl.oauthbearer.token.endpoint.url={(tmp_path / 'token').as_uri()}\n"
        "sasl.jaas.config=OAuthBearerLoginModule required extension_logicalCluster=old extension_team=shop;\n"
        f"{EXTENSIONS}=logicalCluster=lkc-1, identityPoolId=pool-2\n"
    )
    with hosted_broker(verify=lambda token: token) as broker:
        odradek.ok("topic", "list", "-b", broker.address, "--command-config", tmp_path / "client.properties")

    assert broker.logins[0] == ("a.b.c", {"logicalCluster": "lkc-1", "identityPoolId": "pool-2", "team": "shop"})


def test_written_extensions_are_read_back():
    randomness = Random(1)
    for _ in range(300):
        names = randomness.sample(string.ascii_letters, randomness.randrange(4))
        extensions = {name: "".join(randomness.choices("ab=,-;", k=5)) for name in names}
        text = ",".join(f"{name}={value}".replace(",", "\\,") for name, value in extensions.items())

        assert parse_extensions(text) == extensions


def test_no_text_puts_a_separator_or_a_second_token_into_the_login():
    randomness = Random(2)
    for _ in range(3000):
        text = "".join(randomness.choices(["a", "a=", "auth=", ",", "\\", "\x01", "é", " "], k=5))
        with suppress(ConfigError):
            for name, value in parse_extensions(text).items():
                assert name.isalpha() and name != "auth" and value.isascii() and value.isprintable()


@pytest.mark.parametrize(
    ("properties", "message"),
    [
        (OAUTH | {EXTENSIONS: "a=1,hunter2"}, "entry 2 must be NAME=VALUE"),
        (OAUTH | {EXTENSIONS: "a=1,a=hunter2"}, "'a' is repeated"),
        ({"sasl.username": "u", "sasl.password": "hunter2", EXTENSIONS: "a=1"}, "only OAUTHBEARER has extensions"),
        (IAM | {"sasl.password": "hunter2"}, "sasl.password: the IAM login takes"),
        (IAM | {"sasl.client.callback.handler.class": "com.example.Handler"}, "accepts only"),
        ({"sasl.jaas.config": f"{IAM_MODULE} awsRoleSecretAccessKey=hunter2;"}, "supports only the options"),
        ({"sasl.jaas.config": f'{IAM_MODULE} awsProfileName="";'}, "awsProfileName is empty"),
        ({"sasl.jaas.config": f"{IAM_MODULE};", "sasl.mechanism": "PLAIN"}, "not 'PLAIN'"),
        (IAM, "are not installed"),
    ],
)
def test_wrong_properties_are_refused_without_repeating_a_secret(properties, message, monkeypatch):
    monkeypatch.setitem(sys.modules, "odradek.io.client.msk_signer", None)
    with pytest.raises(ClientError, match=message) as refusal:
        ClientSecurity(properties | {"security.protocol": "SASL_PLAINTEXT"})

    assert "hunter2" not in str(refusal.value)


@pytest.mark.parametrize(
    ("host", "region"),
    [
        ("b-1.shop.abc123.c2.kafka.eu-central-1.amazonaws.com", "eu-central-1"),
        ("boot-abc123.c1.kafka-serverless.us-east-2.amazonaws.com", "us-east-2"),
        ("b-1.shop.abc123.c2.kafka.cn-north-1.amazonaws.com.cn", "cn-north-1"),
        ("kafka.example.com", None),
    ],
)
def test_the_region_comes_from_the_host_name(host, region):
    assert region_in(host) == region


def test_the_default_credentials_can_be_forbidden_if_others_are_named():
    module = 'software.amazon.msk.auth.iam.IAMLoginModule required awsAddDefaultProviders="false" {};'

    assert iam_identity({"sasl.jaas.config": module.format('awsProfileName="shop"')}).profile == "shop"
    with pytest.raises(ConfigError, match="leaves no credentials"):
        iam_identity({"sasl.jaas.config": module.format("")})
