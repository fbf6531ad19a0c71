"""Every option that names a file also takes a pipe, as in `--command-config <(fetch-the-secret)`."""

import json
import re
import shlex
import ssl
from pathlib import Path
from types import SimpleNamespace

import pytest

from odradek.io.base.http.exchange import send_request
from odradek.io.base.http.urls import basic_login
from odradek.io.client import Client
from odradek.io.main import COMMANDS
from odradek.io.testing import Broker, held_port
from tests.docs.reference.commands import _commands
from tests.io.web.console import console_scene
from tests.support.http_servers import Scripted
from tests.support.pipes import pipes
from tests.support.pki import Authority

LOGIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="x" user_a="x";'
AT = "--bootstrap-server {secured} --command-config <client>"
TLS_FILES = "-X ssl.truststore.location=<ca> -X ssl.keystore.location=<identity>"

ROWS = {
    # Each command line, with a part of its output. <NAME> is a pipe with the content that `contents` has for NAME.
    f"topic list {AT}": "",
    f"topic list -b {{mutual}} {TLS_FILES}": "",
    f"mirror verify --from {{mutual}} --from-config <mutual> {AT}": "no topic is a copy from this source",
    "produce t <lines> -v": "1",
    "apply <topics> --execute": "declared",
    "partition reassign --file <plan>": "t",
    "cluster rebalance --plan <plan>": "",
    "user create u --password-file <password>": "u",
    "schema register s <schema> --registry {registry} --registry-ca <ca>": "7",
    "schema check <schema> --against <schema>": "ompatible",
    "format --config <node>": "Formatting",
    "log dump <segment> --records": "stored",
    "restore --from-bucket file://{home}/bucket --store-config <store>": "remote.storage.request.timeout.ms",
    "run --init <topics> -- odradek topic list": "declared",
    f"kafka-topics --list {AT}": "t",
    f"kafka-metadata-quorum {AT} remove-controller -i 9 -d AAAAAAAAAAAAAAAAAAAABw --dry-run": "DRY RUN",
    f"kafka-configs {AT} --alter --topic t --add-config-file <settings>": "Completed",
    "kafka-console-producer -b {secured} --topic t --producer.config <client> --reader-config <empty>": "",
    f"kafka-console-consumer {AT} --topic t --from-beginning --max-messages 1 --formatter-config <format>": "Offset:0",
    f"kafka-console-share-consumer {AT} --topic t --timeout-ms 100": "",
    f"kafka-consumer-groups {AT} --reset-offsets --group g --from-file <offsets> --dry-run": "NEW-OFFSET",
    f"kafka-delete-records {AT} --offset-json-file <deletion>": "low_watermark: 0",
    f"kafka-reassign-partitions {AT} --verify --reassignment-json-file <plan>": "t-0",
    f"kafka-reassign-partitions {AT} --generate --broker-list 0 --topics-to-move-json-file <moved>": "Proposed",
    f"kafka-leader-election {AT} --election-type preferred --path-to-json-file <plan>": "t-0",
    "kafka-storage format -t AAAAAAAAAAAAAAAAAAAABw -c <node>": "Formatting",
    "kafka-storage @<arguments>": "metadata.version",
    "kafka-dump-log --files <segment> --print-data-log": "payload: stored",
}
FAILING = ("mirror", "restore")
"""These commands are refused for a reason that they reach only after using the pipe."""

SERVERS = {
    "serve --ephemeral --config <listener> --init <topics>": "ready",
    "registry --https-cert <identity> --users <users> --peer-ca <ca>": "/subjects",
    "console --https-cert <identity> --https-key <identity> --users <users> --connect {registry} --connect-ca <ca>": "",
}
READ_LIKE = {"--from-registry-ca": "--registry-ca"}


@pytest.fixture(scope="module")
def scene(tmp_path_factory):
    """A broker with a listener for logins and one for certificates, and a registry with TLS."""
    ca = Authority(tmp_path_factory.mktemp("pki"))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(ca.issue("registry"))
    with held_port() as first, held_port() as second, Scripted(tls=context) as registry:
        secured, mutual = (f"127.0.0.1:{held.getsockname()[1]}" for held in (first, second))
        registry.usual = (200, b'{"id": 7, "version": 1, "schema": "\\"int\\""}', {})
        config = ca.settings("node") | {
            "listeners": f"PLAINTEXT://127.0.0.1:0,SASL_SSL://{secured},SSL://{mutual}",
            "ssl.client.auth": "required",
            "sasl.enabled.mechanisms": "PLAIN",
            "sasl.jaas.config": LOGIN,
        }
        with Broker(config=config) as broker, Client(broker.bootstrap_servers) as client:
            console_scene.topic(client, "t", [console_scene.record(b"stored")])
            segment = next(
                data for file in Path(broker.home).rglob("*.log") if b"stored" in (data := file.read_bytes())
            )
            yield SimpleNamespace(
                ca=ca,
                broker=broker,
                secured=secured,
                mutual=mutual,
                registry=registry.url,
                segment=segment,
                script=registry.script,
            )


def contents(scene, home):
    trust = f"ssl.truststore.location={scene.ca.file}\n"
    partition = {"topic": "t", "partition": 0}
    return {
        "client": f"security.protocol=SASL_SSL\nsasl.jaas.config={LOGIN}\n{trust}default.api.timeout.ms=20000",
        "mutual": f"{trust}ssl.keystore.location={scene.ca.issue('shop')}",
        "ca": Path(scene.ca.file).read_text(),
        "identity": Path(scene.ca.issue("shop")).read_text(),
        "lines": "a\n",
        "topics": "topics:\n  - name: declared\n",
        "plan": json.dumps({"version": 1, "partitions": [partition | {"replicas": [0]}]}),
        "deletion": json.dumps({"version": 1, "partitions": [partition | {"offset": 0}]}),
        "moved": json.dumps({"version": 1, "topics": [{"topic": "t"}]}),
        "password": "change-me\n",
        "users": "shop:change-me\n",
        "schema": '"int"',
        "node": f"log.dirs={home}/data",
        "listener": "listeners=PLAINTEXT://127.0.0.1:0",
        "store": "remote.storage.request.timeout.ms=soon",
        "settings": "retention.ms=9000000000000",
        "format": "print.offset=true",
        "offsets": "t,0,0\n",
        "arguments": "version-mapping\n",
        "segment": scene.segment,
        "empty": "",
    }


@pytest.fixture
def words_of(scene, tmp_path, monkeypatch):
    """Returns the words of a command line, with a new pipe for each <NAME>."""
    monkeypatch.setitem(COMMANDS, "tool", ("odradek.io.shims.tools", ""))
    monkeypatch.setenv("ODRADEK_BROKERS", scene.broker.bootstrap_servers)
    known = contents(scene, tmp_path)
    with pipes() as pipe:

        def words(line):
            line = re.sub(r"<(\w+)>", lambda name: pipe(known[name[1]]), line.format(home=tmp_path, **vars(scene)))
            return ["tool"] * line.startswith("kafka-") + shlex.split(line)

        yield words


@pytest.mark.parametrize("line", ROWS)
def test_a_command_reads_its_files_from_pipes(odradek, scene, words_of, line):
    if line.startswith("schema register"):
        scene.script.append((404, b'{"error_code": 40401, "message": "Subject not found."}', {}))
    done = odradek(*words_of(line))

    assert done.code == line.startswith(FAILING), done.err
    assert ROWS[line] in done.out + done.err


@pytest.mark.parametrize("line", SERVERS)
def test_a_server_reads_its_files_from_pipes(spawned, words_of, scene, line):
    listen = [] if line.startswith("serve") else ["--listen=127.0.0.1:0", *words_of(AT)]
    process = spawned(*words_of(line), *listen, close_fds=False)

    ready = process.stdout.readline().decode()

    assert " ready on " in ready, process.stderr.read()
    if listen:
        url = re.search(r"https://[0-9.:]+", ready)[0] + SERVERS[line]
        trust = ssl.create_default_context(cafile=scene.ca.file)
        assert send_request("GET", url, b"", {"Authorization": basic_login("shop:change-me")}, trust, 60).status == 200


def test_every_option_that_names_a_file_has_a_row():
    options = [option for name in COMMANDS for command in _commands((name,)) for option in command.options]
    names = {READ_LIKE.get(option.name, option.name) for option in options if re.match(r"`-.* FILE`", option.usage)}

    assert names - set(" ".join((*ROWS, *SERVERS)).split()) == set()


def test_a_profile_warns_that_it_cannot_keep_a_pipe(odradek, words_of, monkeypatch, tmp_path):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))

    done = odradek.ok(*words_of("profile create p -b {mutual} -X ssl.truststore.location=<ca>"))

    assert "ssl.truststore.location names a pipe" in done.err
