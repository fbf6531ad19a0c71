"""Options and variables that the users of Kafka's scripts expect to have an effect."""

import argparse

import pytest

from odradek.io.broker import serve
from odradek.io.broker.startup.environment import ignored_variables
from odradek.io.broker.startup.first_users import first_users
from odradek.io.shims.options import _target

PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
SERVER, CLIENT = f'{PLAIN} user_shop="two";', f'{PLAIN} username="shop" password="two";'


def test_every_add_scram_counts_and_replaces_the_variable(monkeypatch):
    monkeypatch.setenv("ODRADEK_ADD_SCRAM", "SCRAM-SHA-512=[name=carol,password=p]")

    chosen = serve.options([f"--add-scram=SCRAM-SHA-512=[name={name},password=p]" for name in ("alice", "bob")])

    assert [user.name for user in first_users([chosen.add_scram])] == ["alice", "bob"]


def test_an_option_with_two_values_gets_a_warning(capsys):
    chosen = serve.options(["--port=1", "--port=2", "--config=c", "--config=c", "--init=a", "--init=b"])

    assert (chosen.port, chosen.init) == (2, ["a", "b"])
    assert capsys.readouterr().err == "odradek: warning: --port is given more than once: only its last value is used\n"


def test_the_shims_read_the_jaas_file_of_kafka_opts(monkeypatch, tmp_path):
    (tmp_path / "jaas").write_text(f"KafkaServer {{ {SERVER} }};\nKafkaClient {{ {CLIENT} }};\n")
    monkeypatch.setenv("KAFKA_OPTS", f"-Xmx1g -Djava.security.auth.login.config={tmp_path}/jaas")
    tool = argparse.Namespace(
        brokers=None, command_config=None, client_properties=[("security.protocol", "SASL_PLAINTEXT")]
    )

    node = serve.properties_of(serve.options(["--kafka-lines", "--override=listeners=SASL_PLAINTEXT://127.0.0.1:0"]))

    assert node["listener.name.sasl_plaintext.plain.sasl.jaas.config"] == SERVER
    assert _target(tool).security["sasl.jaas.config"] == CLIENT


def test_a_missing_jaas_file_matters_only_to_a_listener_without_logins(monkeypatch, tmp_path):
    monkeypatch.setenv("KAFKA_OPTS", f"-Djava.security.auth.login.config={tmp_path}/missing")
    options = ["--kafka-lines", "--override=listeners=SASL_PLAINTEXT://127.0.0.1:0"]
    logins = "listener.name.sasl_plaintext.plain.sasl.jaas.config"

    assert serve.properties_of(serve.options([*options, f"--override={logins}={SERVER}"]))[logins] == SERVER
    with pytest.raises(serve.CannotStart, match="cannot read"):
        serve.properties_of(serve.options(options))


def test_variables_for_monitoring_java_are_named_as_ignored():
    environment = {"KAFKA_OPTS": "-javaagent:exporter.jar", "JMX_PORT": "9999", "KAFKA_HEAP_OPTS": "-Xmx1g"}

    assert [name for name, _ in ignored_variables(environment)] == ["KAFKA_OPTS", "JMX_PORT"]
