"""`-o json` on every command, and listings of which a part cannot be read."""

import json
import re
from functools import partial

import pytest

from odradek.io.cli.commands import COMMANDS
from odradek.io.testing import Broker

WITHOUT_RESULT = {
    *("serve", "dev", "console", "registry", "lag", "format", "random-uuid", "compile", "shims", "version"),
    *("cluster dev", "cluster serve", "run", "harness", "mirror run", "completion", "manual"),
}
"""Servers, the commands that set up a machine, and the manual."""

SECURED = {
    "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.jaas.config": 'PlainLoginModule required user_admin="p" user_app="p";',
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin",
}


def test_every_command_with_a_result_takes_the_option(odradek):
    lacking = []
    for command in COMMANDS.keys() - WITHOUT_RESULT:
        text = odradek.ok(command, "--help").out
        verbs = re.findall(r"^  (\S+) ", text, re.MULTILINE) if " VERB " in text else [""]
        for words in {f"{command} {verb}".strip() for verb in verbs} - WITHOUT_RESULT:
            if not re.search(r"^  -o[ ,]", odradek.ok(*words.split(), "--help").out, re.MULTILINE):
                lacking.append(words)
    assert lacking == []


@pytest.mark.parametrize("spelling", ["-o json", "--json"])
def test_both_spellings_print_only_json(odradek, at_broker, name, tmp_path, spelling):
    for words in (
        f"topic create {name}",
        f"topic alter {name} -p 2 -c retention.ms=-1",
        f"topic describe {name}",
        f"partition list {name}",
        f"partition elect {name}",
        f"group reset-offsets {name} --topic {name} --to earliest --execute",
        f"group describe {name}",
        f"quota set --user {name} producer_byte_rate=1000000",
        f"quota remove --user {name}",
        f"backup {tmp_path}/saved --topic {name}",
        f"restore {tmp_path}/saved --prefix r",
        f"group delete {name}",
        f"topic delete {name}",
        "broker list",
        "broker connections",
        "cluster describe",
    ):
        assert odradek.ok(*words.split(), *spelling.split()).objects, words


def test_a_missing_right_costs_its_rows_or_columns_and_is_named(odradek, tmp_path):
    def run(user, words, **more):
        login = f"-Xsecurity.protocol=SASL_PLAINTEXT -Xsasl.mechanism=PLAIN -Xsasl.username={user} -Xsasl.password=p"
        return odradek(*f"{words} {login} -b {broker.bootstrap_servers}".split(), **more)

    with Broker(config=SECURED) as broker:
        admin, app = partial(run, "admin"), partial(run, "app")
        for name in ("mine", "theirs"):
            admin(f"produce {name}", stdin=b"x\n")
            admin(f"group reset-offsets {name} --topic mine --to earliest --execute")
        admin("acl add --allow-principal User:app --operation All --topic mine --group mine")
        admin("acl add --allow-principal User:app --operation Describe --topic theirs")

        for words, row in (
            ("partition list", "theirs"),
            ("broker list", "127"),
            ("cluster describe", "127"),
            ("topic describe", "theirs"),
        ):
            done = app(words)
            assert (done.code, row in done.out, "are not shown" in done.err) == (0, True, True), words
        done = app("group describe theirs mine -o json")
        assert (done.code, [listed_row["lag"] for listed_row in done.objects], "group theirs" in done.err) == (
            1,
            [1],
            True,
        )

        admin("acl add --allow-principal User:app --operation Describe --cluster")
        done = app("group list --status --watch 0.1 -o json")
        assert [(listed_row["group"], listed_row["lag"]) for listed_row in done.objects] == [
            ("mine", 1),
            ("theirs", None),
        ]
        assert (done.code, done.objects[1]["status"], "group theirs" in done.err) == (1, None, True)
        done = app(f"backup {tmp_path}/saved")
        assert (done.code, "topic theirs was not saved" in done.err, "group theirs was" in done.err) == (1, True, True)

    manifest = json.loads((tmp_path / "saved/manifest.json").read_text())
    assert (list(manifest["topics"]), list(manifest["groups"])) == (["mine"], ["mine"])
    verified = odradek("restore", tmp_path / "saved", "--verify")
    assert (verified.code, "not complete: topic theirs" in verified.err) == (1, True)
    odradek.ok("restore", tmp_path / "saved", "--verify", "--topic", "mine", "--no-groups")


def test_a_copy_into_a_new_topic_has_the_same_partitions(odradek, at_broker, name):
    odradek.ok("topic", "create", name, "-p", 5)
    odradek.ok("produce", name, "-K:", "-Z", "-H", "a:b", stdin=b"a:1\nb:\nc:\xff\nd:4\n")
    lines = odradek.ok("consume", name, "-e", "-o", "json").bytes

    odradek.ok("produce", f"{name}-copy", "--json", stdin=lines)
    odradek.ok("produce", f"{name}-far", "--json", stdin=lines.replace(name.encode(), b"of-another-cluster"))

    for copy in (f"{name}-copy", f"{name}-far"):
        assert odradek.ok("consume", copy, "-e", "-o", "json").bytes == lines.replace(name.encode(), copy.encode())
    assert len(odradek.ok("partition", "list", f"{name}-copy", "-o", "json").objects) == 5
    odradek.ok("topic", "create", f"{name}-narrow")
    assert "-p -1" in odradek("produce", f"{name}-narrow", "--json", stdin=lines).err
