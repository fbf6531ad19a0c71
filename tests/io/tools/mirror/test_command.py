"""The command between two real brokers with TLS, SASL and ACLs, with the rights that the manual names."""

import re
from contextlib import ExitStack
from functools import partial
from types import SimpleNamespace

import pytest

from odradek.io.client import Client
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import Broker
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.source import Source
from odradek.io.web.site import Site, bound
from tests.io.web.console.console_scene import ask
from tests.support.mirroring import MirrorProcess
from tests.support.pki import Authority
from tests.support.waiting import wait_until

RIGHTS = {
    "old": ("Read DescribeConfigs", "Describe"),
    "new": ("Create Alter Write Read DescribeConfigs AlterConfigs", "Read"),
}


@pytest.fixture(scope="module")
def sides(tmp_path_factory):
    """Each side has passwords of its own.  The source's file has a byte-order mark and CRLF."""
    home = tmp_path_factory.mktemp("mirror")
    ca, found = Authority(home), {}
    with ExitStack() as stack:
        for side, encoding in (("old", "utf-8-sig"), ("new", "utf-8")):
            config = {
                "listeners": "SASL_SSL://127.0.0.1:0",
                "sasl.enabled.mechanisms": "PLAIN",
                "sasl.jaas.config": f'PlainLoginModule required user_admin="{side}-pw" user_mirror="{side}-pw";',
                "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                "super.users": "User:admin",
                "offsets.topic.num.partitions": "1",
            }
            address = stack.enter_context(Broker(config=config | ca.settings("node"))).bootstrap_servers
            login = {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN", "sasl.password": f"{side}-pw"}
            login |= {"ssl.truststore.location": str(ca.file), "bootstrap.servers": address}
            for user in ("admin", "mirror"):
                lines = [f"{name}={value}\r\n" for name, value in (login | {"sasl.username": user}).items()]
                (home / f"{side}-{user}").write_bytes("".join(lines).encode(encoding))
            connect = partial(Client, address, security=login | {"sasl.username": "admin"})
            admin = ("-b", address, "--command-config", home / f"{side}-admin")
            found[side] = SimpleNamespace(address=address, connect=connect, admin=admin)

        def both(user):
            return "--from-config", home / f"old-{user}", "-b", address, "--command-config", home / f"new-{user}"

        yield SimpleNamespace(**found, both=both)


def test_a_move_with_the_least_rights(sides, odradek, tmp_path):
    for side, rights in RIGHTS.items():
        for resource, operations in zip(("--topic=orders", "--group=billing"), rights, strict=True):
            granted = (f"--operation={operation}" for operation in operations.split())
            odradek.ok("acl", "add", "--allow-principal=User:mirror", resource, *granted, *getattr(sides, side).admin)
    old, new, both = sides.old.admin, sides.new.admin, (*sides.both("mirror"), "--topic=orders")
    odradek.ok("produce", "orders", *old, stdin=b"a\nb\nc\n")
    odradek.ok("consume", "orders", "-g", "billing", "-o", "start", "-n", "2", *old)

    with MirrorProcess(tmp_path, *both, "--listen", "127.0.0.1:0", "--interval", "0.2") as mirror:
        (row,) = odradek.ok("mirror", "status", "--wait", "100", "--by-topic", "--json", *new).objects
        url = re.search(r"http://\S+", mirror.log())[0]
        wait_until(lambda: b"odradek_mirror_run_copied_offsets_total 3\n" in ask(url).body, "metrics")
        with console(sides.new.connect, Site(bound("127.0.0.1:0")), Options()) as server:
            wait_until(lambda: b"caught up" in ask(f"{server.url}/mirrors?mirrored=orders").body, "the console")
        assert odradek.ok("mirror", "verify", *both).out == "Compared 3 records in 1 partition: no difference.\n"
        assert "POLICY_VIOLATION" in odradek("produce", "orders", *new, stdin=b"early\n").err
        odradek.ok("mirror", "promote", "--quiet", "0.1", *both)
        assert mirror.process.wait(100) == 0

    assert (row["topic"], row["state"], row["lag"]) == ("orders", "caught up", 0)
    assert "-pw" not in mirror.log()
    assert odradek.ok("consume", "orders", "-g", "billing", "-e", *new).out == "c\n"
    odradek.ok("produce", "orders", *old, stdin=b"late\n")
    assert "the promoted copy lacks the offsets from 3 on" in odradek("mirror", "verify", *both).err
    odradek.ok("produce", "orders", *new, stdin=b"own\n")
    assert "the record at offset 3 differs in its value" in odradek("mirror", "verify", *both).err


def test_acls_quotas_and_schemas_follow_and_passwords_are_named(sides, odradek, tmp_path):
    old, new = sides.old.admin, sides.new.admin
    writer = ("--allow-principal=User:shop", "--operation=Write", "--topic=stock")
    odradek.ok("topic", "create", "stock", *old)
    odradek.ok("acl", "add", *writer, *old)
    with sides.old.connect() as client:
        client.alter_quotas((("user", "shop"),), {"producer_byte_rate": 1000.0})
        client.set_password("shop", "secret")

    with SchemaRegistry(sides.old.connect) as there, SchemaRegistry(sides.new.connect) as here:
        source, target = RegistryClient(there.url), RegistryClient(here.url)
        ids = [source.register(name, Source("AVRO", f'"{name}"')) for name in ("int", "long")]
        source.delete("int")
        extras = ("--acls", "--quotas", "--from-registry", there.url, "--registry", here.url, "--topic=stock")
        with MirrorProcess(tmp_path, *sides.both("admin"), *extras, "--interval", "0.2") as mirror:
            wait_until(lambda: "create shop with odradek user create" in mirror.log(), "the first round")
            wait_until(lambda: "User:shop" in odradek.ok("acl", "list", *new).out, "the ACL")
            wait_until(lambda: "1000" in odradek.ok("quota", "list", *new).out, "the quota")
            wait_until(lambda: target.subjects() == ["long"], "the schemas")
            assert target.source(ids[0]).text == '"int"'
            odradek.ok("acl", "remove", *writer, *old)
            wait_until(lambda: "User:shop" not in odradek.ok("acl", "list", *new).out, "the removal of the ACL")
            odradek.ok("mirror", "status", "--topic=stock", "--wait=100", *new)
        last = source.register("last", Source("AVRO", '"string"'))
        refused = odradek("mirror", "promote", *sides.both("admin"), *extras)
        assert (refused.code, "create shop with" in refused.err, "nothing was promoted" in refused.err) == (
            1,
            True,
            True,
        )
        with sides.new.connect() as client:
            client.set_password("shop", "secret")
        verified = odradek.ok("mirror", "verify", *sides.both("admin"), *extras[2:])
        assert f"version 1 of subject last has the id {last} at the source, and is missing" in verified.err

        odradek.ok("mirror", "promote", "--quiet", "0.1", *sides.both("admin"), *extras)

        assert target.version("last").id == last
        assert target.register("own", Source("AVRO", '"bytes"')) == last + 1


def test_status_names_a_topic_that_the_target_refuses_to_create(sides, odradek, tmp_path):
    odradek.ok("topic", "create", "wide", *sides.old.admin)
    status = partial(odradek, "mirror", "status", "--topic=wide", *sides.new.admin)

    with MirrorProcess(tmp_path, *sides.both("admin"), "--topic=wide", "-r", "3"):
        wait_until(lambda: "stopped" in status().out, "the refusal")
        assert status().code == 1
        assert re.search(r"wide .* stopped .*INVALID_REPLICATION_FACTOR", status().out)
        assert "could not create wide" in status("--by-topic", "--wait=0.1").err


@pytest.mark.parametrize(
    ("words", "code", "complaint"),
    [
        ("run", 2, "name the source with --from"),
        ("run --from-config MISSING", 1, "MISSING"),
        ("run --from NEW --from-config NEW_FILE", 1, "name the same cluster"),
        ("run --from OLD --from-config NEW_FILE", 1, "the source: cannot log in"),
        ("run --from-config OLD_FILE --from-registry OLD_URL", 2, "use --registry URL"),
        ("run --from-config OLD_FILE --from-registry OLD_URL --registry OLD_URL", 2, "name the same registry"),
        ("promote", 2, "if it is gone, use --force"),
        ("promote --force --from OLD", 2, "--force asks no source"),
        ("promote --force --topic none", 1, "nothing was promoted"),
    ],
)
def test_a_mistake_is_named(sides, odradek, words, code, complaint):
    values = {"OLD": sides.old.address, "NEW": sides.new.address, "NEW_FILE": sides.new.admin[-1]}
    values |= {"OLD_FILE": sides.old.admin[-1], "OLD_URL": f"http://{sides.old.address}"}

    found = odradek("mirror", *(values.get(word, word) for word in words.split()), *sides.new.admin)

    assert (found.code, complaint in found.err) == (code, True), found.err
