"""Settings that Kafka has and this broker does not: accepted where that misleads no user."""

import pytest

from odradek.core.config import foreign
from odradek.core.config.broker import BROKER
from odradek.core.config.kafka import UNIMPLEMENTED
from odradek.core.config.setting import ConfigError
from odradek.core.config.values import check_broker_settings, parse_broker

DEFAULTS = """
background.threads=10
config.providers=
connections.max.reauth.ms=0
delegation.token.expiry.time.ms=86400000
delegation.token.secret.key=
errors.deadletterqueue.topic.name.prefix=dlq.
group.consumer.assignors=uniform,range
group.share.assignment.interval.ms=1000
internal.metadata.delete.delay.millis=60000
log.cleaner.threads=1
log.local.retention.ms=-2
max.connection.creation.rate=2147483647
max.connections.per.ip.overrides=
message.max.array.length=10000
metadata.log.dir=/data
metadata.log.segment.bytes=1073741824
metric.reporters=org.apache.kafka.common.metrics.JmxReporter
num.replica.fetchers=1
principal.builder.class=org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder
remote.log.manager.thread.pool.size=2
remote.log.storage.system.enable=false
sasl.enabled.mechanisms=GSSAPI
sasl.jaas.config=
sasl.kerberos.kinit.cmd=/usr/bin/kinit
sasl.login.refresh.window.factor=0.8
sasl.mechanism.inter.broker.protocol=GSSAPI
sasl.oauthbearer.clock.skew.seconds=30
security.inter.broker.protocol=PLAINTEXT
share.coordinator.threads=1
ssl.client.auth=none
ssl.enabled.protocols=TLSv1.2,TLSv1.3
ssl.endpoint.identification.algorithm=https
ssl.keystore.location=
ssl.keystore.type=JKS
ssl.principal.mapping.rules=DEFAULT
transaction.two.phase.commit.enable=false
zookeeper.connection.timeout.ms=18000
"""
"""Settings that are not implemented, as a tool writes them that knows all of Kafka's settings: none asks for
anything."""


def test_no_name_is_both_implemented_and_foreign() -> None:
    for name in BROKER:
        assert not foreign.has_no_effect(name)
    assert (foreign.REFUSED | foreign.WITH_WARNING).keys() <= UNIMPLEMENTED.keys()
    assert not foreign.REMOVED.keys() & (UNIMPLEMENTED | BROKER).keys()


def test_all_that_kafka_knows_is_accepted_at_its_defaults() -> None:
    written = dict(line.split("=", 1) for line in DEFAULTS.split())
    ignored = parse_broker({**written, "log.dirs": "/data"}).without_effect
    assert set(ignored) - BROKER.keys() == written.keys() - BROKER.keys()


SASL = {"listeners": "A://:1", "listener.security.protocol.map": "A: SASL_SSL,"}


def test_tuning_and_kafkas_defaults_are_ignored_without_a_warning() -> None:
    given = {name: row.default for name, row in UNIMPLEMENTED.items() if row.default is not None}
    assert parse_broker(SASL | given | {"num.io.threads": "2"}).warnings == ()


def test_the_directory_for_metadata_is_the_data_directory_unless_a_broker_names_another() -> None:
    controller = {
        "process.roles": "controller",
        "listeners": "C://:1",
        "controller.listener.names": "C",
        "controller.quorum.voters": "0@h:1",
    }
    for beside in ({}, controller | {"log.dirs": "/a"}):
        config = parse_broker(beside | {"metadata.log.dir": "/b"})
        assert (config.log_dirs, config.warnings) == (("/b",), ())


@pytest.mark.parametrize("name", ["metric.reporters", "cordoned.log.dirs", "log.retention.msec", "port", "a.class"])
def test_a_client_gets_an_error_where_a_file_gets_a_warning(name: str) -> None:
    with pytest.raises(ConfigError, match=name):
        check_broker_settings({name: "x"})
