"""These tests run AWS's SDK against mocks.  `test_hosted_logins.py` starts them in a network namespace of their own."""

import fcntl
import os
import socket
import struct
import subprocess
import sys
from datetime import timedelta

import pytest

from odradek.io.client import Client
from odradek.io.testing import Broker
from tests.support.mock_msk import SECRETS, hosted_broker, signed_by, token_service
from tests.support.waiting import wait_until

SIOCSIFFLAGS = 0x8914
IFF_UP = 1
AWS = "software.amazon.msk.auth.iam"
ROLE = "arn:aws:iam::000000000000:role"
SHORTEST = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "AWS_MSK_IAM"}
AS_AWS_MSK_IAM = SHORTEST | {
    "sasl.jaas.config": f"{AWS}.IAMLoginModule required;",
    "sasl.client.callback.handler.class": f"{AWS}.IAMClientCallbackHandler",
}
AS_OAUTHBEARER = SHORTEST | {
    "sasl.mechanism": "OAUTHBEARER",
    "sasl.jaas.config": "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
    "sasl.login.callback.handler.class": f"{AWS}.IAMOAuthBearerLoginCallbackHandler",
    "sasl.client.callback.handler.class": f"{AWS}.IAMOAuthBearerLoginCallbackHandler",
}


@pytest.fixture(scope="module")
def msk():
    assert os.readlink("/proc/self/ns/net") != os.environ["OUTER_NETWORK"]
    with socket.socket() as control:
        fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))
    with hosted_broker(signed_by) as broker:
        yield broker


@pytest.fixture(autouse=True)
def sts(msk, monkeypatch, tmp_path):
    """Give the SDK made-up credentials and a mock of STS, and no other source of credentials."""
    msk.logins.clear()
    profiles = tmp_path / "credentials"
    profiles.write_text(f"[ops]\naws_access_key_id=PROFILEKEY\naws_secret_access_key={SECRETS['PROFILEKEY']}\n")
    with token_service() as service:
        variables = {
            "HOME": str(tmp_path),
            "BOTO_CONFIG": str(tmp_path / "none"),
            "AWS_SHARED_CREDENTIALS_FILE": str(profiles),
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_ENDPOINT_URL": f"http://{service.address}",
            "AWS_ACCESS_KEY_ID": "DEFAULTKEY",
            "AWS_SECRET_ACCESS_KEY": SECRETS["DEFAULTKEY"],
            "AWS_REGION": "eu-west-1",
        }
        for name, value in variables.items():
            monkeypatch.setenv(name, value)
        yield service


def with_options(options):
    return SHORTEST | {"sasl.jaas.config": f"{AWS}.IAMLoginModule required {options};"}


def flags(msk, properties):
    return ["-b", msk.address, *(f"-X{name}={value}" for name, value in properties.items())]


def identities(msk):
    return {identity for identity, _ in msk.logins}


@pytest.mark.parametrize("properties", [SHORTEST, AS_AWS_MSK_IAM, AS_OAUTHBEARER])
def test_commands_log_in_with_the_properties_that_aws_documents(odradek, msk, name, properties):
    odradek.ok("produce", name, *flags(msk, properties), stdin=b"one\n")

    assert odradek.ok("consume", name, "-e", *flags(msk, properties)).lines == ["one"]
    assert identities(msk) == {("DEFAULTKEY", "eu-west-1")}


def test_a_named_profile_wins_over_the_variables(odradek, msk):
    odradek.ok("topic", "list", *flags(msk, with_options('awsProfileName="ops"')))

    assert identities(msk) == {("PROFILEKEY", "eu-west-1")}


@pytest.mark.parametrize(("minutes", "calls"), [(60, 1), (5, 3)])
def test_a_role_is_assumed_again_only_when_its_credentials_are_about_to_expire(msk, sts, minutes, calls):
    sts.lifetime = timedelta(minutes=minutes)
    options = f'awsProfileName=ops awsRoleArn="{ROLE}/reader" awsRoleExternalId=shop awsStsRegion="us-west-2"'
    client = Client(msk.address, security=with_options(options))
    for _ in range(3):
        with client:
            client.nodes()

    assert identities(msk) == {("ROLEKEY", "eu-west-1")}
    assert [(call["RoleSessionName"], call["ExternalId"]) for call in sts.calls] == [("odradek", "shop")] * calls
    assert "PROFILEKEY/" in sts.calls[0]["Authorization"]
    assert "/us-west-2/" in sts.calls[0]["Authorization"]


def test_an_unavailable_token_service_is_retried_and_valid_keys_stay_in_use(msk, sts):
    sts.lifetime = timedelta(minutes=5)
    client = Client(msk.address, security=with_options(f'awsRoleArn="{ROLE}/reader"'))
    for sts.failures in (2, 1000):
        with client:
            assert client.nodes()

    assert sts.failures < 1000


@pytest.mark.parametrize(
    ("variables", "options", "message"),
    [
        ({"AWS_SECRET_ACCESS_KEY": "wrong-secret"}, "", "cannot log in"),
        ({"AWS_ACCESS_KEY_ID": ""}, "", "no AWS credentials were found"),
        ({"AWS_REGION": ""}, "", "set AWS_REGION"),
        ({}, "awsProfileName=missing", "(missing) could not be found"),
        ({}, f'awsRoleArn="{ROLE}/denied"', "AccessDenied"),
    ],
)
def test_a_failed_login_is_one_line_without_a_secret(odradek, msk, monkeypatch, variables, options, message):
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    failed = odradek("topic", "list", *flags(msk, with_options(options)))

    assert (failed.code, failed.err.count("\n")) == (1, 1)
    assert message in failed.err
    assert "-secret" not in failed.err


def test_the_mirror_copies_from_a_source_with_the_iam_login(odradek, msk, name, tmp_path):
    odradek.ok("produce", name, *flags(msk, SHORTEST), stdin=b"one\n")
    file = tmp_path / "msk.properties"
    file.write_text("".join(f"{setting} = {value}\n" for setting, value in AS_AWS_MSK_IAM.items()))
    source = ["--from", msk.address, "--from-config", file, "--topic", name]
    with Broker() as target:
        at_target = ["-b", target.bootstrap_servers]
        with subprocess.Popen(
            [sys.executable, "-Pm", "odradek.io.main", "mirror", "run", *source, *at_target]
        ) as mirror:
            try:
                wait_until(lambda: "one" in odradek("consume", name, "-e", *at_target).lines, "the copy")
            finally:
                mirror.kill()
