"""Where a command connects, and as whom, for every mixture of options, files, variables and profiles."""

import json
from itertools import product

import pytest

from odradek.io.base.errors import Failed, Usage
from odradek.io.cli.shared import profile_files
from odradek.io.cli.shared.target import Choice, resolve
from odradek.io.client import Client
from odradek.io.client.errors import ClientError
from odradek.io.registry.service import SchemaRegistry
from odradek.io.shims import topics as kafka_topics
from odradek.io.testing import Broker
from odradek.io.web.registry.client import RegistryClient

CLUSTERS = {"a": "a1:9092,a2:9092", "b": "b1:9092,b2:9092", "ro": "ro1:9092,ro2:9092"}
"""Each has a profile and a client file. The profile `ro` is read-only."""
NO_CLUSTER = "login"
"""The client file that has only a login."""


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    for name in ("BROKERS", "PROFILE", "REGISTRY"):
        monkeypatch.delenv(f"ODRADEK_{name}", raising=False)


def properties(kind, cluster):
    """A profile or a file. Its login and its registry say where they come from."""
    login = {f"sasl.of.{kind}": cluster}
    if cluster == NO_CLUSTER:
        return login
    registry = {"schema.registry.url": f"http://{kind}-{cluster}", "basic.auth.user.info": f"{kind}-{cluster}:x"}
    read_only = {"read.only": "true"} if (kind, cluster) == ("profile", "ro") else {}
    return {"bootstrap.servers": CLUSTERS[cluster]} | login | registry | read_only


def mixtures():
    """Yield what each source names, or None for a source that is absent."""
    clusters = (None, *CLUSTERS)
    values = {
        "option": clusters,
        "named_profile": clusters,
        "file": (None, "a", "b", NO_CLUSTER),
        "is_file_in_variable": (False, True),
        "variable": clusters,
        "profile_variable": (None, "a", "ro"),
        "current": (None, "a", "ro"),
        "registry_option": (None, "http://option"),
        "registry_variable": (None, "http://variable"),
    }
    for chosen in product(*values.values()):
        yield dict(zip(values, chosen, strict=True))


def one_broker(cluster):
    return cluster and CLUSTERS[cluster].partition(",")[0]


def check_mixture(
    *,
    option,
    named_profile,
    file,
    is_file_in_variable,
    variable,
    profile_variable,
    current,
    registry_option,
    registry_variable,
):
    variables = {
        "ODRADEK_BROKERS": one_broker(variable),
        "ODRADEK_PROFILE": profile_variable,
        "ODRADEK_REGISTRY": registry_variable,
        "ODRADEK_COMMAND_CONFIG": file if is_file_in_variable else None,
    }
    environment = {name: value for name, value in variables.items() if value}
    choice = Choice(one_broker(option), named_profile, None if is_file_in_variable else file, registry=registry_option)
    of_file = file if file in CLUSTERS else None
    rival = named_profile or variable or profile_variable
    if not option and of_file and rival and rival != of_file:
        with pytest.raises(Usage, match="use only one of them"):
            resolve(choice, environment)
        return
    target = resolve(choice, environment)

    cluster = option or named_profile or of_file or variable or profile_variable or current
    assert set(target.brokers.split(",")) <= set(CLUSTERS.get(cluster, "localhost:9092").split(","))

    unnamed_profile = profile_variable or current
    profile = named_profile or (unnamed_profile if unnamed_profile == cluster else None)
    assert (target.security.get("sasl.of.profile"), target.security.get("sasl.of.file")) == (profile, file)
    assert bool(target.why_read_only) == bool(target.registry.why_read_only) == (profile == "ro")

    registry = target.registry
    own = [f"http://{kind}-{cluster}" for kind, of in (("file", of_file), ("profile", profile)) if of and of == cluster]
    own += [registry_variable] if registry_variable and variable and variable == cluster else []
    if registry_option:
        assert (registry.url, registry.inherited_from) == (registry_option, "")
    elif own:
        assert (registry.url in own, registry.inherited_from) == (True, "")
    else:
        assert registry.inherited_from or (cluster, registry.url) == (None, None), "a foreign registry is not checked"
    if login := registry.security.get("basic.auth.user.info"):
        assert registry.url == f"http://{login.partition(':')[0]}"


def test_the_precedence_holds_for_every_mixture(monkeypatch):
    monkeypatch.setattr(profile_files, "load", lambda name: properties("profile", name))
    monkeypatch.setattr("odradek.io.cli.shared.target.read_properties", lambda name: properties("file", name))
    monkeypatch.setattr(profile_files, "current", lambda: mixture["current"])

    for mixture in mixtures():
        try:
            check_mixture(**mixture)
        except AssertionError as error:
            error.add_note(str(mixture))
            raise


@pytest.mark.parametrize(
    ("brokers", "has_login", "is_read_only"),
    [("RO2", True, True), ("PLAINTEXT://ro2:9092,ro1", True, True), ("ro1,x", False, True), ("ro1:1", False, False)],
)
def test_the_current_login_goes_only_to_its_own_brokers(brokers, has_login, is_read_only):
    profile_files.save("ro", properties("profile", "ro"))

    target = resolve(Choice(brokers), {"ODRADEK_PROFILE": "ro"})

    assert (bool(target.security), bool(target.why_read_only)) == (has_login, is_read_only)


def test_a_read_only_profile_protects_its_registry_beside_other_brokers():
    profile_files.save("ro", properties("profile", "ro"))
    environment = {"ODRADEK_PROFILE": "ro", "ODRADEK_BROKERS": "a1"}

    assert resolve(Choice(registry="http://profile-ro/"), environment).registry.why_read_only
    assert not resolve(Choice(registry="http://other"), environment).registry.why_read_only


def test_a_broken_current_profile_stops_only_the_commands_that_need_it():
    profile_files.choose("gone")

    assert resolve(Choice("a1"), {}).brokers == "a1"
    with pytest.raises(Failed, match="no profile gone"):
        resolve(Choice(), {})


def test_a_later_login_replaces_an_earlier_one_in_another_form():
    saved = {"sasl.username": "admin", "sasl.password": "x", "ssl.truststore.certificates": "PEM"}
    profile_files.save("a", {"bootstrap.servers": "a1"} | saved)
    file = {"sasl.jaas.config": "of the team", "ssl.ca.location": "ca.pem"}

    assert resolve(Choice(profile="a", file_content=file), {}).security == file


@pytest.mark.parametrize("name", ["bootstrap.servers", "metadata.broker.list", "bootstrap.controllers"])
def test_config_providers_are_obeyed_or_named(name, tmp_path):
    (tmp_path / "secrets").write_text("brokers=a1\npassword=s3cret\n")
    file = {name: "${f:secrets:brokers}", "sasl.password": "${f:secrets:password}", "acks": "${f:secrets:unused}"}
    providers = {"config.providers": "f"}
    providers["config.providers.f.class"] = "org.apache.kafka.common.config.provider.FileConfigProvider"

    target = resolve(Choice(file_content=file | providers), {})

    assert (target.brokers, target.security) == ("a1", {"sasl.password": "s3cret"})
    assert resolve(Choice(file_content=file), {}).security == {"sasl.password": file["sasl.password"]}
    with pytest.raises(Failed, match="provider's class"):
        resolve(Choice(file_content=file | {"config.providers": "f"}), {})


@pytest.fixture(scope="module")
def registry(cli_broker):
    with SchemaRegistry(lambda: Client(cli_broker.bootstrap_servers), topic="_target", group="target") as running:
        yield running.url


@pytest.fixture(scope="module")
def other_brokers():
    with Broker() as broker:
        yield broker.bootstrap_servers


@pytest.fixture
def subject(odradek, cli_broker, registry, name):
    """The subject of the topic `name`, which has one record."""
    odradek.ok("schema", "register", f"{name}-value", "-", "--registry", registry, stdin=b'"long"')
    odradek.ok("produce", name, "-b", cli_broker.bootstrap_servers, "--registry", registry, stdin=b"7\n")
    return f"{name}-value"


def test_an_inherited_registry_serves_only_its_own_cluster(
    odradek, cli_broker, other_brokers, registry, subject, name, monkeypatch
):
    monkeypatch.setenv("ODRADEK_REGISTRY", registry)
    odradek.ok("profile", "create", "other", "-b", other_brokers)
    odradek.ok("profile", "create", "sharing", "-b", other_brokers, "--registry", registry)
    odradek.ok("produce", name, "--encode", "--profile=sharing", stdin=b"8\n")

    for line in (
        f"produce {name} --encode",
        f"consume {name} -e --decode",
        f"schema delete {subject}",
        "apply --export",
        "console --listen=127.0.0.1:0",
    ):
        refused = odradek(*line.split(), "--profile=other", stdin=b"9\n")
        assert (refused.code, "belongs to another cluster" in refused.err) == (1, True), line

    assert odradek.ok("consume", name, "-e", "--profile=other", "--registry", registry).lines == ["8"]
    assert odradek.ok("consume", name, "-e", "--decode", "-b", cli_broker.bootstrap_servers).lines == ["7"]
    assert subject in odradek.ok("schema", "list").out


def test_a_read_only_profile_reads_and_changes_nothing(odradek, cli_broker, registry, subject, name, tmp_path):
    (tmp_path / "file").write_text(f"bootstrap.servers={cli_broker.bootstrap_servers}\nschema.registry.url={registry}")
    odradek.ok("profile", "create", "ro", "--command-config", "file", "--read-only")
    odradek.ok("profile", "use", "ro")
    (tmp_path / "new.json").write_text(json.dumps({"topics": [{"name": f"{name}-new"}]}))
    odradek.ok("backup", "saved", "--topic", name)

    for line in (
        "restore saved --prefix copy-",
        f"produce {name}",
        f"produce {name}-new",
        f"consume {name} -g {name} -e",
        f"consume {name} --share {name} -n 1",
        f"group reset-offsets {name} --topic {name} --to-earliest --execute",
        f"topic alter {name} -c retention.ms=9d",
        f"topic delete {name} -b {cli_broker.bootstrap_servers}",
        f"topic delete {name} --command-config file",
        "apply new.json --execute",
        f"schema register {name}-key -",
        f"schema config {subject} --level NONE",
        f"schema delete {subject} --registry {registry}",
        "registry --listen=127.0.0.1:0",
        "console --listen=127.0.0.1:0 --writable",
    ):
        refused = odradek(*line.split(), stdin=b'"int"\n')
        assert (refused.code != 0, "the profile ro is read-only" in refused.err) == (True, True), (line, refused.err)
        assert "--resume" not in refused.err
    with pytest.raises(ClientError, match="read-only"):
        kafka_topics.main(["--bootstrap-server", cli_broker.bootstrap_servers, "--delete", "--topic", name])

    assert odradek.ok("consume", name, "-e", "--decode").lines == ["7"]
    odradek.ok("schema", "check", subject, "-", stdin=b'"long"')
    assert name not in odradek.ok("group", "list").out
    assert RegistryClient(registry).versions(subject) == [1]
