"""This module lists the broker settings of Apache Kafka 4.4 that this broker does not implement.

It is imported only when such a setting occurs.  `config.foreign` decides which of them may be ignored.

Invariant: every line agrees with Kafka's `ConfigDef`; a test compares them.  A setting in `BROKER` replaces its line
here.
"""

from typing import Final

from odradek.core.config.broker import BROKER
from odradek.core.config.setting import ConfigType, Setting

_TABLE: Final = """\
add.partitions.to.txn.retry.backoff.max.ms INT 0.. =100
add.partitions.to.txn.retry.backoff.ms INT 1.. =20
alter.config.policy.class.name CLASS
alter.log.dirs.replication.quota.window.num INT 1.. =11
alter.log.dirs.replication.quota.window.size.seconds INT 1.. =1
background.threads INT 1.. dynamic =10
client.quota.callback.class CLASS
config.providers LIST dynamic =
controller.performance.always.log.threshold.ms LONG 0.. unlisted =2000
controller.performance.sample.period.ms LONG 100.. unlisted =60000
controller.quorum.append.linger.ms INT 0.. =25
controller.quorum.fetch.max.bytes INT 1.. =1048576
controller.quorum.fetch.snapshot.max.bytes INT 1.. =1048576
controller.socket.timeout.ms INT =30000
cordoned.log.dirs LIST per-broker =
create.topic.policy.class.name CLASS
delegation.token.expiry.check.interval.ms LONG 1.. =3600000
delete.records.purgatory.purge.interval.requests INT =1
early.start.listeners LIST
errors.deadletterqueue.auto.create.topics.enable BOOLEAN dynamic =false
errors.deadletterqueue.topic.name.prefix STRING dynamic =dlq.
fetch.purgatory.purge.interval.requests INT =1000
follower.fetch.last.tiered.offset.enable BOOLEAN dynamic =false
group.consumer.assignor.offload.enable BOOLEAN dynamic unlisted =true
group.consumer.regex.refresh.interval.ms INT 10000.. unlisted =600000
group.coordinator.append.linger.ms INT -1.. =-1
group.coordinator.background.threads INT 1.. =2
group.coordinator.cached.buffer.max.bytes INT 524288.. dynamic =1048588
group.coordinator.threads INT 1.. =4
group.share.assignment.interval.ms INT 0.. dynamic =1000
group.share.assignor.offload.enable BOOLEAN dynamic unlisted =true
group.share.assignors LIST =simple
group.share.delivery.count.limit INT 2..10 =5
group.share.dlq.manager.class.name STRING unlisted =org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager
group.share.heartbeat.interval.ms INT 1.. =5000
group.share.initialize.retry.interval.ms INT 1.. unlisted =30000
group.share.max.assignment.interval.ms INT 0.. =15000
group.share.max.delivery.count.limit INT 5..25 =10
group.share.max.heartbeat.interval.ms INT 1.. =15000
group.share.max.partition.max.record.locks INT 2000..10000 =4000
group.share.max.record.lock.duration.ms INT 30000..3600000 =60000
group.share.max.session.timeout.ms INT 1.. =60000
group.share.max.share.sessions INT 1.. =2000
group.share.max.size INT 1..1000 =200
group.share.min.assignment.interval.ms INT 0.. =0
group.share.min.delivery.count.limit INT 2..5 =2
group.share.min.heartbeat.interval.ms INT 1.. =5000
group.share.min.partition.max.record.locks INT 100..2000 =100
group.share.min.record.lock.duration.ms INT 1000..30000 =15000
group.share.min.session.timeout.ms INT 1.. =45000
group.share.partition.max.record.locks INT 100..10000 =2000
group.share.persister.class.name STRING unlisted =org.apache.kafka.server.share.persister.DefaultStatePersister
group.share.record.lock.duration.ms INT 1000..3600000 =30000
group.share.session.timeout.ms INT 1.. =45000
group.streams.acceptable.recovery.lag LONG 0.. unlisted =10000
group.streams.assignor.offload.enable BOOLEAN dynamic unlisted =true
group.streams.assignors LIST =sticky
group.streams.max.warmup.replicas INT 0.. unlisted =20
group.streams.num.warmup.replicas INT 0.. unlisted =2
group.streams.rack.aware.assignment.tags LIST =
group.streams.topology.description.plugin.class CLASS
initial.broker.registration.timeout.ms INT =60000
internal.metadata.delete.delay.millis LONG unlisted =60000
internal.metadata.log.segment.bytes INT unlisted
internal.metadata.max.batch.size.in.bytes INT unlisted =8388608
kafka.metrics.polling.interval.secs INT 1.. =10
kafka.metrics.reporters LIST =
log.cleaner.threads INT 0.. dynamic =1
log.dir.failure.timeout.ms LONG 1.. =30000
log.flush.offset.checkpoint.interval.ms INT 0.. =60000
log.flush.start.offset.checkpoint.interval.ms INT 0.. =60000
log.initial.task.delay.ms LONG 0.. unlisted =30000
metadata.log.dir STRING
metadata.log.max.record.bytes.between.snapshots LONG 1.. =20971520
metadata.log.max.snapshot.interval.ms LONG 0.. =3600000
metadata.log.segment.bytes INT 8388608.. =1073741824
metadata.log.segment.ms LONG =604800000
metadata.max.idle.interval.ms INT 0.. =500
metadata.max.retention.bytes LONG =104857600
metadata.max.retention.ms LONG =604800000
metric.reporters LIST dynamic =org.apache.kafka.common.metrics.JmxReporter
metrics.num.samples INT 1.. =2
metrics.recording.level STRING =INFO
metrics.sample.window.ms LONG 1.. =30000
num.io.threads INT 1.. dynamic =8
num.network.threads INT 1.. dynamic =3
num.recovery.threads.per.data.dir INT 1.. dynamic =2
num.replica.alter.log.dirs.threads INT
num.replica.fetchers INT 1.. dynamic =1
offsets.load.buffer.size INT 1.. =5242880
offsets.topic.compression.codec INT =0
principal.builder.class CLASS per-broker =org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder
producer.purgatory.purge.interval.requests INT =1000
queued.max.requests INT 1.. =500
remote.fetch.max.wait.ms INT 1.. dynamic =500
remote.log.index.file.cache.ttl.ms LONG -1.. unlisted =900000
remote.log.manager.copier.thread.pool.size INT 1.. dynamic =10
remote.log.manager.copy.quota.window.num INT 1.. =11
remote.log.manager.copy.quota.window.size.seconds INT 1.. =1
remote.log.manager.expiration.thread.pool.size INT 1.. dynamic =10
remote.log.manager.fetch.quota.window.num INT 1.. =11
remote.log.manager.fetch.quota.window.size.seconds INT 1.. =1
remote.log.manager.follower.thread.pool.size INT 1.. dynamic =2
remote.log.manager.task.retry.backoff.max.ms LONG 1.. unlisted =30000
remote.log.manager.task.retry.backoff.ms LONG 1.. unlisted =500
remote.log.manager.task.retry.jitter DOUBLE unlisted =0.2
remote.log.manager.thread.pool.size INT 1.. =2
remote.log.metadata.custom.metadata.max.bytes INT 0.. =128
remote.log.metadata.manager.class.name STRING \
=org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager
remote.log.metadata.manager.class.path STRING
remote.log.metadata.manager.impl.prefix STRING =rlmm.config.
remote.log.metadata.manager.listener.name STRING
remote.log.reader.max.pending.tasks INT 1.. =100
remote.log.reader.threads INT 1.. dynamic =10
remote.log.storage.manager.class.name STRING
remote.log.storage.manager.class.path STRING
remote.log.storage.manager.impl.prefix STRING =rsm.config.
remote.log.storage.system.enable BOOLEAN =false
replica.alter.log.dirs.io.max.bytes.per.second LONG 0.. dynamic unlisted =9223372036854775807
replica.high.watermark.checkpoint.interval.ms LONG =5000
replica.socket.receive.buffer.bytes INT =65536
replication.quota.window.num INT 1.. =11
replication.quota.window.size.seconds INT 1.. =1
request.timeout.ms INT =30000
sasl.client.callback.handler.class CLASS
sasl.kerberos.kinit.cmd STRING per-broker =/usr/bin/kinit
sasl.kerberos.min.time.before.relogin LONG per-broker =60000
sasl.kerberos.principal.to.local.rules LIST per-broker =DEFAULT
sasl.kerberos.service.name STRING per-broker
sasl.kerberos.ticket.renew.jitter DOUBLE per-broker =0.05
sasl.kerberos.ticket.renew.window.factor DOUBLE per-broker =0.8
sasl.login.class CLASS
sasl.login.connect.timeout.ms INT
sasl.login.read.timeout.ms INT
sasl.login.refresh.buffer.seconds SHORT per-broker =300
sasl.login.refresh.min.period.seconds SHORT per-broker =60
sasl.login.refresh.window.factor DOUBLE per-broker =0.8
sasl.login.refresh.window.jitter DOUBLE per-broker =0.05
sasl.login.retry.backoff.max.ms LONG =10000
sasl.login.retry.backoff.ms LONG =100
sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms LONG =10000
sasl.oauthbearer.jwks.endpoint.retry.backoff.ms LONG =100
sasl.oauthbearer.scope.claim.name STRING =scope
security.providers STRING
server.max.startup.time.ms LONG 0.. unlisted =9223372036854775807
share.coordinator.append.linger.ms INT -1.. =-1
share.coordinator.cached.buffer.max.bytes INT 524288.. dynamic =1048588
share.coordinator.cold.partition.snapshot.interval.ms INT 1.. unlisted =300000
share.coordinator.load.buffer.size INT 1.. =5242880
share.coordinator.snapshot.update.records.per.snapshot INT 0..500 =500
share.coordinator.state.topic.compression.codec INT =0
share.coordinator.state.topic.min.isr SHORT 1.. =2
share.coordinator.state.topic.num.partitions INT 1.. =50
share.coordinator.state.topic.prune.interval.ms INT 1.. unlisted =300000
share.coordinator.state.topic.replication.factor SHORT 1.. =3
share.coordinator.state.topic.segment.bytes INT 1.. =104857600
share.coordinator.threads INT 1.. =1
share.coordinator.write.timeout.ms INT 1.. =5000
share.fetch.purgatory.purge.interval.requests INT =1000
socket.connection.setup.timeout.max.ms LONG =30000
socket.connection.setup.timeout.ms LONG =10000
socket.listen.backlog.size INT 1.. =50
socket.receive.buffer.bytes INT =102400
socket.send.buffer.bytes INT =102400
ssl.engine.factory.class CLASS per-broker
ssl.keymanager.algorithm STRING per-broker =SunX509
ssl.keystore.type STRING per-broker =JKS
ssl.protocol STRING per-broker =TLSv1.3
ssl.provider STRING per-broker
ssl.secure.random.implementation STRING per-broker
ssl.trustmanager.algorithm STRING per-broker =PKIX
ssl.truststore.type STRING per-broker =JKS
transaction.abort.timed.out.transaction.cleanup.interval.ms INT 1.. =10000
transaction.partition.verification.enable BOOLEAN dynamic =true
transaction.remove.expired.transaction.cleanup.interval.ms INT 1.. =3600000
transaction.state.log.load.buffer.size INT 1.. =5242880
transaction.two.phase.commit.enable BOOLEAN =false
unclean.leader.election.interval.ms LONG 1.. unlisted =300000
unstable.api.versions.enable BOOLEAN unlisted =false
unstable.feature.versions.enable BOOLEAN unlisted =false
"""
"""Kafka's definitions, one on each line: NAME TYPE [MINIMUM..[MAXIMUM]] [dynamic|per-broker] [unlisted] [=DEFAULT]"""

_OAUTH: Final = "org.apache.kafka.common.security.oauthbearer"
_NO_EFFECT: Final = "A setting of Apache Kafka that this broker does not implement."


def _parse_definition(line: str) -> Setting:
    words, equals, default = line.partition("=")
    name, kind, *more = words.split()
    least, _, most = next((word for word in more if ".." in word), "").partition("..")
    return Setting(
        name,
        ConfigType[kind],
        default if equals else None,
        _NO_EFFECT,
        int(least) if least else None,
        int(most) if most else None,
        dynamic="dynamic" in more or "per-broker" in more,
        sensitive=kind == "PASSWORD",
        per_broker="per-broker" in more,
        listed="unlisted" not in more,
    )


UNIMPLEMENTED: Final = {row.name: row for row in map(_parse_definition, _TABLE.splitlines()) if row.name not in BROKER}

DESCRIBED_AS: Final = {
    "controller.quorum.bootstrap.servers": (ConfigType.LIST, ""),
    "controller.quorum.voters": (ConfigType.LIST, ""),
    "listener.security.protocol.map": (
        ConfigType.STRING,
        "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
    ),
    "log.dir": (ConfigType.LIST, BROKER["log.dir"].default),
    "offsets.topic.replication.factor": (ConfigType.SHORT, "3"),
    "replica.selector.class": (ConfigType.STRING, None),
    "sasl.login.callback.handler.class": (ConfigType.CLASS, None),
    "sasl.oauthbearer.expected.audience": (ConfigType.LIST, ""),
    "sasl.oauthbearer.jwt.retriever.class": (ConfigType.CLASS, f"{_OAUTH}.DefaultJwtRetriever"),
    "sasl.oauthbearer.jwt.validator.class": (ConfigType.CLASS, f"{_OAUTH}.DefaultJwtValidator"),
    "sasl.server.callback.handler.class": (ConfigType.CLASS, None),
    "security.inter.broker.protocol": (ConfigType.STRING, "PLAINTEXT"),
    "ssl.cipher.suites": (ConfigType.LIST, ""),
    "share.coordinator.state.topic.min.isr": (ConfigType.SHORT, "2"),
    "share.coordinator.state.topic.replication.factor": (ConfigType.SHORT, None),
    "transaction.state.log.replication.factor": (ConfigType.SHORT, None),
}
"""Kafka's (type, default) for the implemented settings that this broker defines with another type or default of the
same meaning. DescribeConfigs shows Kafka's form."""
