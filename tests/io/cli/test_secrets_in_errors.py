"""No error repeats what may be a password or a key, and an error still repeats what is plainly none."""

import shlex
import subprocess
import sys

import pytest

from tests.support.waiting import BOUND_S

SECRET = "MadeUp42x"
LOGIN = f"alice:{SECRET}@127.0.0.1:1"
KEY = f"-----BEGIN PRIVATE KEY-----\n{SECRET * 7}\n{SECRET}==\n-----END PRIVATE KEY-----"
SERVE = "serve --ephemeral --port 0"

pytestmark = pytest.mark.usefixtures("at_broker")


def error_of(module, line):
    command = [sys.executable, "-P", "-m", module, *shlex.split(line)]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=BOUND_S, check=False)
    assert done.returncode in (1, 2)
    assert b"Traceback" not in done.stderr
    return (done.stdout + done.stderr).decode()


@pytest.mark.parametrize(
    "line",
    [
        f"topic list -b {LOGIN}",
        f"topic list -b SASL_SSL://alice:{SECRET * 9},{SECRET}@127.0.0.1:1",
        f"topic list --brokres={LOGIN}",
        f"topic list -u alice -p {SECRET}",
        f"topic list -X sasl.password=two {SECRET}",
        f"topic list --command-config sasl.password={SECRET}",
        f"topic list '{KEY}'",
        f"user create alice {SECRET}",
        f"user alter alice -p{SECRET}",
        f"broker alter 1 -c ssl.key.password:{SECRET}",
        f"restore s3://{LOGIN}/backup",
        f"registry --listen {LOGIN}",
    ],
)
def test_an_error_of_a_command_hides_a_secret(odradek, line):
    outcome = odradek(*shlex.split(line))

    assert outcome.code != 0
    assert outcome.err
    assert SECRET not in outcome.out + outcome.err


@pytest.mark.parametrize(
    "options",
    [
        f"--advertise {LOGIN}",
        f"--http {LOGIN}",
        f"--override advertised.listeners=PLAINTEXT://{LOGIN}",
        f"--override controller.quorum.voters=1@{LOGIN}",
        f"--override ssl.key.password= {SECRET}",
        f"--config ssl.key.password:{SECRET}",
        f"--add-scram alice {SECRET}",
    ],
)
def test_an_error_of_a_node_hides_a_secret(options):
    assert SECRET not in error_of("odradek.io.main", f"{SERVE} {options}")


@pytest.mark.parametrize(
    "line",
    [
        f"kafka-topics --list --bootstrap-server {LOGIN}",
        f"kafka-console-producer --topic t --producer-property sasl.password:{SECRET}",
        f"kafka-storage format -c a -t b --add-scram SCRAM-SHA-256=[name=a, password={SECRET}]",
    ],
)
def test_an_error_of_a_shim_hides_a_secret(line):
    error = error_of("odradek.io.shims.tools", line)

    assert "name one of" not in error
    assert SECRET not in error


@pytest.mark.parametrize("field", [f"password:{SECRET}", f"password: a,{SECRET}", f"password: *{SECRET}"])
def test_an_error_about_a_file_of_declarations_hides_a_secret(odradek, field):
    outcome = odradek("apply", "-", stdin=f"users:\n  - {{name: alice, {field}}}\n".encode())

    assert "line 2" in outcome.err
    assert SECRET not in outcome.err


@pytest.mark.parametrize(
    ("line", "repeated"),
    [
        ("topic list --internall orders", "--internall"),
        ("cluster describe orders", "unrecognized arguments: orders"),
        ("topic list -b localhost:port", "'localhost:port'"),
        ("broker alter 1 -c log.retention.ms:5", "'log.retention.ms:5'"),
        ("user create alice --mechanisms x", "--mechanisms"),
        ("user create alice --password-file /no/such/file", "/no/such/file"),
    ],
)
def test_an_error_repeats_what_is_no_secret(odradek, line, repeated):
    assert repeated in odradek(*line.split()).err
