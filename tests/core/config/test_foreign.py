"""Settings that Kafka has and this broker does not: accepted where that misleads no user."""

import pytest

from odradek.core.config import foreign
from odradek.core.config.setting import ConfigError
from odradek.core.configs import BROKER, parse_broker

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
        assert foreign.why_refused(name) is None
    assert not (foreign.WITHOUT_EFFECT | set(foreign.CHANGEABLE)) & set(foreign.REFUSED)


def test_a_value_that_may_stand_in_a_file_belongs_to_a_setting_that_is_refused() -> None:
    for name in (*foreign.HARMLESS_VALUES, *foreign.HARMLESS_AS):
        assert foreign.why_refused(name), name


def test_all_that_kafka_knows_is_accepted_at_its_defaults() -> None:
    written = dict(line.split("=", 1) for line in DEFAULTS.split())
    ignored = parse_broker({**written, "log.dirs": "/data"}).without_effect
    assert set(ignored) - BROKER.keys() == written.keys() - BROKER.keys()


def test_a_setting_of_a_users_own_is_accepted_from_a_file() -> None:
    assert parse_broker({"com.example.rack-label": "a b"}).without_effect == ("com.example.rack-label",)
    for name in ("", "a b", "a\nb", "ü", "x" * 256):
        with pytest.raises(ConfigError, match="Unknown configuration"):
            parse_broker({name: "1"})
