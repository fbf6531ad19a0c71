"""The files that `odradek cluster init` writes. The scenario of the page `secure-cluster.md` starts them."""

import errno
import json
import shutil
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.x509.verification import PolicyBuilder, Store, VerificationError

from odradek.core.config.values import parse_broker
from odradek.io.base.properties import read_properties
from odradek.io.broker.storage.datadir import read_identity
from odradek.io.cli.shared import profile_files
from odradek.io.cli.shared.target import Choice, resolve
from odradek.io.tools.new_cluster import templates

HOSTS = ("kafka1.example", "Kafka2.example:19092", "[2001:db8::3]", "192.0.2.4")


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    (tmp_path / "home").mkdir()
    monkeypatch.chdir(tmp_path / "home")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "home/config"))


def contents(folder="."):
    return {str(path): path.read_bytes() for path in Path(folder).rglob("*") if path.is_file()}


def certificate(path):
    return x509.load_pem_x509_certificate(Path(path).read_bytes())


def policy():
    return PolicyBuilder().store(Store([certificate("cluster/ca.pem")]))


def test_the_first_three_nodes_are_controllers_and_each_advertises_its_host(odradek):
    result = json.loads(odradek.ok("cluster", "init", *HOSTS, "--racks", "a,b,c,zone d", "--json").out)

    files = [read_properties(f"cluster/node-{node}/server.properties") for node in (1, 2, 3, 4)]
    configs = [parse_broker(file) for file in files]
    assert [config.broker_rack for config in configs] == ["a", "b", "c", "zone d"]
    assert ["controller" in config.process_roles for config in configs] == [True, True, True, False]
    assert files[3]["listeners"] == "CLIENTS://:9092,BROKERS://:9094"
    assert files[3]["advertised.listeners"] == "CLIENTS://192.0.2.4:9092,BROKERS://192.0.2.4:9094"
    assert {file["controller.quorum.bootstrap.servers"] for file in files} == {
        "kafka1.example:9093,kafka2.example:19093,[2001:db8::3]:9093"
    }
    identities = [read_identity(f"cluster/node-{node}/data", node) for node in (1, 2, 3, 4)]
    assert {identity.cluster_id for identity in identities} == {result["cluster_id"]}
    assert len({identity.directory_id for identity in identities}) == len(HOSTS)


def test_a_server_with_an_ipv6_address_listens_for_ipv6(odradek):
    odradek.ok("cluster", "init", "[2001:db8::1]", "[2001:db8::2]", "[2001:db8::3]")

    assert read_properties("cluster/node-1/server.properties")["listeners"].startswith("CLIENTS://[::]:9092,")
    assert "--listen '[::]:8081'" in Path("cluster/registry/start.sh").read_text()


def test_each_secret_is_only_where_it_is_needed(odradek):
    result = odradek.ok("cluster", "init", *HOSTS)

    def holders(secret):
        assert secret not in result.out + result.err
        return {path for path, content in contents().items() if secret.encode() in content}

    admin = profile_files.load("cluster")["sasl.password"]
    assert holders(admin) == {"cluster/admin.password", "config/odradek/profiles/cluster.properties"}
    for path in ("cluster/registry/client.properties", "cluster/console/client.properties"):
        assert holders(read_properties(path)["sasl.password"]) == {path}
    for path in (Path("cluster/ca.key"), *Path("cluster").glob("*/tls.pem")):
        assert holders(path.read_text().splitlines()[2]) == {str(path)}
    private = [Path("cluster"), *Path("cluster").glob("*"), *Path("cluster").glob("*/*.*")]
    assert [path for path in private if path.stat().st_mode & 0o077] == []
    assert profile_files.current() is None


def test_a_certificate_is_valid_only_for_its_host_and_only_that_of_a_node_can_log_in(odradek):
    odradek.ok("cluster", "init", *HOSTS, "--console-host", "console.example")
    node, console = certificate("cluster/node-1/tls.pem"), certificate("cluster/console/tls.pem")

    policy().build_server_verifier(x509.DNSName("kafka1.example")).verify(node, [])
    policy().build_server_verifier(x509.DNSName("console.example")).verify(console, [])
    policy().build_client_verifier().verify(node, [])
    with pytest.raises(VerificationError):
        policy().build_server_verifier(x509.DNSName("kafka2.example")).verify(node, [])
    with pytest.raises(VerificationError):
        policy().build_client_verifier().verify(console, [])


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("", "at least 3 hosts"),
        ("a b", "at least 3 hosts"),
        ("a b a", "node 1 and node 3 would both listen on a:9092"),
        ("a:9092 a:9093 b", "would both listen on a:9093"),
        ("a:8080 b c", "node 1 and the registry"),
        ("a b c:65534", "highest port"),
        ("a b localhost", "loopback"),
        ("a b 0.0.0.0", "is not HOST"),
        ("a b 10.0.0.256", "is not HOST"),
        ("a b c:0", "is not HOST"),
        ("a b c;d", "is not HOST"),
        ("a b *.c", "is not HOST"),
        ("a kafka_2 c", "refuse TLS connections to kafka_2"),
        ("a b c-.example", "Java"),
        ("a b c --console-host web.-x", "Java"),
        ("a b c --racks x,y", "one name for each"),
        ("a b c --racks x,,z", "all nodes have a rack"),
        ("a b c --profile ../x", "not the name of a profile"),
        ("a b c --dir missing/prod", "does not exist"),
        ("--renew", "has no cluster.json"),
    ],
)
def test_bad_input_writes_nothing(odradek, words, message):
    result = odradek("cluster", "init", *words.split())

    assert result.code != 0
    assert message in result.err
    assert contents() == {}


@pytest.mark.parametrize("options", [(), ("--profile", "other"), ("--dir", "other", "--profile", "cluster")])
def test_neither_a_directory_nor_a_profile_is_overwritten(odradek, options):
    odradek.ok("cluster", "init", *HOSTS)
    before = contents()

    assert "exists already" in odradek("cluster", "init", *HOSTS, *options).err
    assert contents() == before


def test_a_failure_near_the_end_leaves_nothing(odradek, monkeypatch):
    def fail(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(templates, "web_server_script", fail)

    assert odradek("cluster", "init", *HOSTS).code == 1
    assert contents() == {}
    assert [path.name for path in Path().iterdir()] == ["config"]


def test_an_added_broker_gets_the_next_id_and_is_renewed_with_the_others(odradek):
    odradek.ok("cluster", "init", *HOSTS)
    assert "would both listen" in odradek("cluster", "init", "--add", HOSTS[0]).err
    odradek.ok("cluster", "init", "--add", "kafka5.example")
    before = contents()

    odradek.ok("cluster", "init", "--renew")

    assert contents().items() > before.items()
    assert read_identity("cluster/node-5/data", 5).cluster_id == read_identity("cluster/node-1/data", 1).cluster_id
    (renewed,) = Path("cluster").glob("renewed-*/node-5/tls.pem")
    policy().build_server_verifier(x509.DNSName("kafka5.example")).verify(certificate(renewed), [])
    assert certificate(renewed).public_key() != certificate("cluster/node-5/tls.pem").public_key()


def test_an_added_voter_is_a_controller_for_the_folders_that_are_written_later(odradek):
    assert "only for --add" in odradek("cluster", "init", "--voter", *HOSTS).err
    odradek.ok("cluster", "init", *HOSTS)
    assert "add-controller" in odradek.ok("cluster", "init", "--add", "kafka5.example", "--voter").out
    shutil.rmtree("cluster/node-5")

    odradek.ok("cluster", "init", "--replace", 5)
    odradek.ok("cluster", "init", "--add", "kafka6.example")

    voter, broker = (read_properties(f"cluster/node-{node}/server.properties") for node in (5, 6))
    assert (voter["process.roles"], broker["process.roles"]) == ("broker,controller", "broker")
    assert broker["controller.quorum.bootstrap.servers"].endswith(",kafka5.example:9093")


def test_a_cluster_that_has_names_which_java_rejects_can_still_grow_and_be_renewed(odradek):
    odradek.ok("cluster", "init", "kafka-1", "kafka-2", "kafka-3")
    assert "Java" in odradek("cluster", "init", "--add", "kafka_4").err
    layout = Path("cluster/cluster.json")
    layout.write_text(layout.read_text().replace("kafka-", "kafka_"))

    odradek.ok("cluster", "init", "--add", "kafka_4")
    odradek.ok("cluster", "init", "--renew")


def test_a_replaced_node_has_a_new_directory_that_founds_no_quorum(odradek):
    odradek.ok("cluster", "init", *HOSTS)
    old = read_identity("cluster/node-3/data", 3)
    assert "nothing is overwritten" in odradek("cluster", "init", "--replace", 3).err
    assert "no node 9" in odradek("cluster", "init", "--replace", 9).err
    shutil.rmtree("cluster/node-3")

    odradek.ok("cluster", "init", "--replace", 3)

    new = read_identity("cluster/node-3/data", 3)
    assert (new.cluster_id, new.may_found_quorum) == (old.cluster_id, False)
    assert new.directory_id != old.directory_id


def test_format_finds_the_data_directory_of_a_node_from_anywhere_or_refuses(odradek):
    odradek.ok("cluster", "init", *HOSTS)
    shutil.rmtree("cluster/node-3/data")
    Path("etc").mkdir()
    shutil.copy("cluster/node-3/server.properties", "etc")

    assert "working directory" in odradek("format", "-N", "--config", "etc/server.properties").err
    odradek.ok("format", "-N", "--config", "cluster/node-3/server.properties")

    assert (read_identity("cluster/node-3/data", 3) is not None, Path("data").exists()) == (True, False)


@pytest.mark.parametrize("choice", [Choice(profile="cluster"), Choice(file="cluster/client.properties")])
def test_the_profile_and_the_client_file_name_the_brokers_and_the_registry(odradek, choice):
    odradek.ok("cluster", "init", *HOSTS)

    target = resolve(choice, {"ODRADEK_REGISTRY": "http://127.0.0.1:1"})

    assert target.brokers.startswith("kafka1.example:9092,")
    assert (target.registry.url, target.registry.inherited_from) == ("https://kafka1.example:8081", "")
    for properties in (target.security, target.registry.security):
        assert properties["ssl.truststore.certificates"] == Path("cluster/ca.pem").read_text()


@pytest.mark.parametrize("name", ["cluster.json", "ca.key", "ca.pem"])
def test_a_damaged_file_is_named(odradek, name):
    odradek.ok("cluster", "init", *HOSTS)
    Path("cluster", name).write_text("{}")

    result = odradek("cluster", "init", "--renew")

    assert (result.code, name in result.err) == (1, True)
