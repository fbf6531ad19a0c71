"""Settings files, and what a node does when it is started with each. `operating/cases.py` has the tables' format.

The node `refuses` to start, `warns` about a setting, `ignores` one without a warning, or `accepts` all of them. The
words follow the text `NAME: REASON`, at whose end stands a `$`.
"""

from typing import Final

import pytest

from odradek.core.config.access import STANDARD_AUTHORIZER
from odradek.core.config.setting import ConfigError
from odradek.core.config.values import parse_broker
from odradek.sim.walkthroughs.operating.cases import cases_in

VALUES: Final = f"""
num.partitions=0 => refuses at least 1$
num.partitions=x & delete.topic.enable=yes => refuses delete.topic.enable, num.partitions: Invalid value yes
default.replication.factor=32767 => accepts
default.replication.factor=32768 => refuses no more than 32767
log.retention.hours=-7 & queued.max.request.bytes=-2 => accepts
num.partitions= => refuses num.partitions
sasl.server.max.receive.size= => accepts
broker.rack={"r" * 32767} => accepts
broker.rack={"r" * 32768} => refuses longer than
broker.id=3 & node.id=3 => accepts
broker.id=-1 & node.id=3 => accepts
broker.id=3 & controller.quorum.voters=3@a:1 => accepts
broker.id=3 & node.id=4 => refuses remove broker.id
log.dirs=/a => accepts
log.dirs=/a,/b => refuses exactly one
log.dir= => refuses exactly one
log.retention.ms=0 => refuses log.retention.ms: it erases the records of every topic
log.retention.minutes=+00 & log.retention.hours=1 => refuses log.retention.minutes: it erases
log.retention.hours=0 => refuses Use -1 for no limit
log.retention.hours=0 & log.retention.minutes=5 => accepts
broker.heartbeat.interval.ms=9001 => refuses more than broker.session
group.consumer.migration.policy=Upgrade => accepts
group.consumer.migration.policy=sideways => refuses one of
group.consumer.assignors=range => accepts
group.consumer.assignors=range,com.example.Own => warns groups get range$
group.consumer.assignors=com.example.Own => warns groups get uniform or range$
max.connections.per.ip=0 => refuses no client could connect
max.connections.per.ip=0 & max.connections.per.ip.overrides=localhost:1,[2001:db8::1]:2 => accepts
max.connections.per.ip.overrides=gateway:1 => refuses not an IP address
http.allowed.hosts=node-1,proxy.example => accepts
http.allowed.hosts=node-1:9404 => refuses http.allowed.hosts
http.listener=9404 => accepts
http.listener=[::1]:65535 => accepts
http.listener=65536 => refuses http.listener
http.listener=a:b:1 => refuses http.listener
topic.policy.name.pattern=( => refuses not a regular expression
topic.policy.name.pattern={"[a-z]{1,900}" * 2} => refuses instead of long repetitions
topic.policy.name.pattern=[{"a" * 7998}] => accepts
topic.policy.name.pattern=[{"a" * 7999}] => refuses more than 8000
super.users=admin => warns not a principal
super.users=User:a, User:b => warns with semicolons
allow.everyone.if.no.acl.found=false => refuses protects nothing
with authorizer.class.name={STANDARD_AUTHORIZER}
super.users=User:a; User:b; & allow.everyone.if.no.acl.found=false => accepts
super.users=admin => refuses not a principal
"""

TOPOLOGY: Final = """
process.roles= => refuses broker, controller, or both
listeners=a:1 => refuses not NAME://host:port
listeners=://a:1 => refuses not NAME://host:port
listeners=PLAINTEXT://a => refuses not NAME://host:port
listeners=PLAINTEXT://a:1,plaintext://a:2 => refuses its own name
listeners=A://a:1 => refuses or add it to controller.listener.names
listeners=SSL://a:1,C://a:2 & controller.listener.names=C => refuses SASL_SSL)$
listener.security.protocol.map=:SSL => refuses not NAME:PROTOCOL
listener.security.protocol.map=PLAINTEXT:TLS => refuses not NAME:PROTOCOL
listeners=PLAINTEXT://a:1,SSL://b:1 => refuses has TLS or SASL, and needs its own port
listeners=PLAINTEXT://a:0,SSL://a:0 => accepts
advertised.listeners=PLAINTEXT://:1 => accepts
advertised.listeners=PLAINTEXT://[::]:1 => refuses can connect to
advertised.listeners=PLAINTEXT://0.0.0.0:1 => refuses can connect to
advertised.listeners=OTHER://a:1 => refuses not one of the listeners
controller.listener.names=C => refuses C is not one of the listeners
controller.listener.names=PLAINTEXT => refuses no listener for clients
controller.quorum.voters=0 => refuses is not id@host:port$
controller.quorum.voters=x@a:1 => refuses is not id@host:port$
controller.quorum.voters=٠@a:1 => refuses is not id@host:port$
controller.quorum.voters=2147483648@a:1 => refuses is not id@host:port$
controller.quorum.voters=2147483647@:1 & node.id=2147483647 => accepts
controller.quorum.voters=0@a => refuses can be connected to
controller.quorum.voters=0@a:0 => refuses can be connected to
controller.quorum.voters=0@0.0.0.0:1 => refuses can be connected to
controller.quorum.voters=0@a:1,0@b:1 => refuses listed twice
controller.quorum.voters=1@a:1 => refuses not among the voters
controller.quorum.voters=0@a:1,1@b:1 => refuses needs a listener for the others
security.inter.broker.protocol=SSL => refuses no listener has the protocol
security.inter.broker.protocol=plaintext => accepts
inter.broker.listener.name=OTHER => refuses not one of the listeners for clients

with process.roles=broker
=> refuses must know the quorum
controller.quorum.voters=0@a:1 => refuses cannot vote
controller.quorum.voters=1@a:1 => refuses name the listener of the controllers
with controller.listener.names=C & controller.quorum.bootstrap.servers=C://a:1
advertised.listeners=PLAINTEXT://a:2,C://a:1 => accepts
listeners=PLAINTEXT://a:2,C://a:1 => refuses only a broker
with process.roles=controller
listeners=PLAINTEXT://a:2,C://a:1 => refuses only a controller
listeners=C://a:1 & advertised.listeners=PLAINTEXT://a:2,C://a:1 => accepts
listeners=C://a:1 & advertised.listeners=C://0.0.0.0:1 => refuses can connect to

with listener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT,C:PLAINTEXT,PLAINTEXT:PLAINTEXT,S:SSL,SSL:SSL
listeners=A://a:1,B://a:1 => refuses each listener needs its own port
listeners=A://a:1,B://b:1 & advertised.listeners=A://c:1,B://c:1 => accepts
with listeners=A://a:1,B://a:2,C://:3 & controller.listener.names=C
controller.quorum.bootstrap.servers=localhost:3 => accepts
controller.quorum.bootstrap.servers=:3 & listeners=A://a:1,B://a:2,C://127.0.0.1:3 => accepts
controller.quorum.bootstrap.servers=own:3 & advertised.listeners=C://own:3 => accepts
with controller.quorum.bootstrap.servers=other:3
=> refuses choose the listener
inter.broker.listener.name=b => accepts
listeners=A://a:1,C://:3 => accepts
listeners=A://a:1,C://:3 & single.broker=true => refuses names other nodes
listeners=A://a:1,PLAINTEXT://a:2,C://:3 => accepts
with security.inter.broker.protocol=SSL
listeners=A://a:1,S://a:2,C://:3 => accepts
listeners=SSL://a:1,S://a:2,C://:3 => accepts
listeners=A://a:1,S://a:2,C://:3 & inter.broker.listener.name=A => refuses not one of the listeners for clients
"""

FOREIGN: Final = """
num.io.threads=3 => ignores num.io.threads
num.io.threads=0 => warns at least 1
listener.name.a.num.network.threads=0 => warns configuration listener.name.a.num.network.threads
metric.reporters=com.example.Reporter => warns no reporter
metric.reporters=org.apache.kafka.common.metrics.JmxReporter => ignores metric.reporters
transaction.two.phase.commit.enable=FALSE => ignores two.phase
transaction.partition.verification.enable=false => warns always verified
create.topic.policy.class.name= => ignores create.topic
create.topic.policy.class.name=true & remote.storage.url=file:///b => refuses topic.policy.*
security.providers=a & principal.builder.class=b => refuses class, security.providers are not supported
security.providers=a & zookeeper.connect=z => refuses loads none; Configuration zookeeper.connect
remote.log.storage.system.enable=true => refuses name the bucket
remote.log.storage.system.enable=yes & remote.storage.url=file:///b => refuses name the bucket
remote.log.storage.system.enable=true & remote.storage.url=file:///b => ignores system.enable
remote.log.storage.manager.class.name=a => ignores class.name
zookeeper.connect=z & process.roles=broker,controller => refuses no ZooKeeper
zookeeper.connect=z => refuses KAFKA_SINGLE_BROKER=true
zookeeper.connect=z & single.broker=false => refuses the same controller.quorum.voters
zookeeper.connect=z & single.broker=true => ignores zookeeper.connect
zookeeper.connect=z & node.id=1 & controller.quorum.voters=1@a:3,2@b:3 => refuses needs a listener for the others
authorizer.class.name=kafka.security.authorizer.AclAuthorizer => accepts
listeners=SASL_SSL://a:1 & listener.name.sasl.ssl.sasl.enabled.mechanisms=PLAIN => refuses NAME_SASL__SSL_SASL_ENABLED
port=9092 => warns use listeners
advertised.host.name=h => warns use advertised.listeners
a b=1 & confluent.reporter.class=x => warns neither Kafka nor
cfg.default.replication.factor=1 => warns Bitnami
min.insync.replicas=2 & cfg.min.insync.replicas=2 => warns Bitnami
cfg.default.replication.factor=3 => refuses Bitnami
authoriser.class.name=x => refuses did you mean authorizer.class.name?
config.providers=env => warns not resolved
config.providers=env & broker.rack=${env:RACK} => refuses not resolved
metadata.log.dir=/m => ignores metadata.log.dir
metadata.log.dir=/m,/n => refuses exactly one
metadata.log.dir=/m & log.dirs=/data => warns beside the topics
listener.name.a.max.connections=3 => accepts
listener.name.a.max.connections=0 => refuses at least 1
listener.name.a.num.partitions=3 => warns cannot be set for a single listener
listener.name.a.max.connection.creation.rate=3 => accepts
own.setting=1 & own.auth=1 => warns knows it$
num.partition=3 => warns knows it; did you mean num.partitions?
num.partition=SSL://a:1 => warns did you mean
min.insync.replica=2 => refuses did you mean min.insync.replicas?
min.insync.replica=1 => warns did you mean
min.insync.replica=2 & min.insync.replicas=2 => warns did you mean
cfg.log.dirs=/data => refuses Bitnami
cfg.listeners=PLAINTEXT://a:1 => warns Bitnami
cfg.listeners=SASL_PLAINTEXT://a:1 => refuses Bitnami
cfg.listeners=A://a:1 & cfg.listener.security.protocol.map=A:SSL => refuses Bitnami
ssl.crl.location=/c & ssl.client.aut=required => warns neither Kafka
ssl.engine.factory.class=a => warns a class to load
ssl.client.auth=required => ignores ssl.client.auth
ssl.endpoint.identification.algorithm= => ignores ssl.endpoint
with listeners=SSL://a:1
ssl.crl.location=/c => refuses cannot be ignored
ssl.client.aut=required => refuses did you mean
ssl.engine.factory.class=a => refuses a class to load
listener.name.ssl.ssl.clientauth=required => refuses not supported
ssl.enabled.mechanisms=PLAIN,SSL => warns did you mean sasl.enabled.mechanisms?
sasl.login.class=x => warns loads none
ssl.colour=red => warns knows it$
ssl.keystore.type=PEM => ignores ssl.keystore.type
sasl.username=a => ignores sasl.username
listener.name.other.ssl.client.auth=required => ignores listener.name.other
listener.name.ssl.ssl.client.auth=required & ssl.client.auth=none => accepts

with process.roles=controller & listeners=C://a:1 & controller.listener.names=C & controller.quorum.voters=0@a:1
metadata.log.dir=/m & log.dirs=/a,/b => ignores metadata.log.dir
"""

SECURITY: Final = """
with listeners=SSL://a:1
ssl.principal.mapping.rules=RULE:a/b => refuses is not DEFAULT or RULE
ssl.principal.mapping.rules=RULE:(/b/ => refuses is invalid
ssl.principal.mapping.rules=RULE:(a)/$2/ => refuses no group 2
listener.name.ssl.ssl.principal.mapping.rules=RULE:(a)/${b}/ => refuses listener.name.ssl.ssl.principal

with listeners=SASL_SSL://a:1
sasl.enabled.mechanisms=gssapi => refuses Kerberos
sasl.enabled.mechanisms=PLAIN,GSSAPI => refuses use SCRAM-SHA-512
sasl.mechanism=PLAIN => warns neither Kafka nor
share.isolation.level=read_uncommitted => warns it is a setting of one group
listener.name.sasl_ssl.plain.sasl.login.class=x => refuses not supported
listener.name.sasl_ssl.ssl.client.auth=yes => refuses must be one of
sasl.server.callback.handler.class=my.Handler => refuses must be one of
sasl.enabled.mechanisms=MD5 => refuses not a mechanism
sasl.enabled.mechanisms=PLAIN => refuses has no users
sasl.jaas.config=ScramLoginModule; => refuses write it as
sasl.jaas.config=com.example.Own required; => refuses use one of
sasl.jaas.config=Krb5LoginModule required; => refuses Kerberos
sasl.jaas.config=ScramLoginModule required a="b" => refuses the final ;
with sasl.enabled.mechanisms=OAUTHBEARER
=> refuses sasl.oauthbearer.jwks.endpoint.url:
sasl.oauthbearer.unsigned.tokens.for.tests=true & sasl.oauthbearer.allow.unverified.issuer=false => accepts
with sasl.oauthbearer.jwks.endpoint.url=file:///keys
sasl.oauthbearer.unsigned.tokens.for.tests=true => refuses either
=> refuses expected.issuer:
sasl.oauthbearer.allow.unverified.issuer=true => refuses expected.audience:
sasl.oauthbearer.allow.unverified.issuer=true & sasl.oauthbearer.allow.unverified.audience=true => accepts
sasl.oauthbearer.expected.audience=a & sasl.oauthbearer.expected.issuer=i => accepts

with listeners=A://a:1,C://a:2 & controller.listener.names=C & listener.security.protocol.map=A:SASL_SSL,C:SASL_SSL
=> accepts
with controller.quorum.voters=0@a:2,1@b:2
=> refuses needs sasl.username and sasl.password
sasl.username=u => refuses inter.broker.protocol: this node logs in to listener A
sasl.password=p => refuses SCRAM-SHA-512 needs sasl.username
with listener.name.a.scram-sha-512.sasl.jaas.config=ScramLoginModule required username=u;
sasl.password=p => refuses controller.protocol: this node logs in to listener C
with sasl.username=u & sasl.password=p
=> accepts
with sasl.mechanism.controller.protocol=OAUTHBEARER
=> refuses not in sasl.enabled.mechanisms of listener C
with process.roles=broker & listeners=A://a:1 & node.id=2
=> refuses needs sasl.oauthbearer.token.endpoint.url
sasl.oauthbearer.token.endpoint.url=file:///token => accepts
listener.name.c.sasl.jaas.config=OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=u; => accepts
"""

BUCKET: Final = """
url=file:///b/ => accepts
url=file:///a\tb => refuses must be s3://
url=s3:///b => refuses must be s3://
url=file:///b & class=COLD => refuses remove it$
url=gs://b & encryption=AES256 => refuses in the store itself
url=gs://b & key.secret=s & class=ARCHIVE => accepts
url=az://b & credentials=instance & key.id=a => accepts
with url=s3://b/prefix
key.id=a => refuses needs remote.storage.key.secret, or
key.secret=s => refuses needs remote.storage.key.id$
credentials=instance => accepts
credentials=instance & session.token=t => refuses uses no keys
with key.id=a & key.secret=s
endpoint=https://store.invalid & ca.file=/ca & addressing.style=virtual => accepts
endpoint=http://192.0.2.1:9000 => accepts
encryption=AES256 => accepts
kms.key.id=k => accepts
class=glacier => refuses instant access
"""
"""The names in this table lack the prefix `remote.storage.`."""

CASES: Final = [case for table in (VALUES, TOPOLOGY, FOREIGN, SECURITY) for case in cases_in(table)] + [
    case._replace(settings={f"remote.storage.{name}": value for name, value in case.settings.items()})
    for case in cases_in(BUCKET)
]


def outcome_of_start(settings):
    try:
        config = parse_broker(settings)
    except ConfigError as error:
        return "refuses", f"{error.name}: {error.message}"
    if config.warnings:
        return "warns", "; ".join(f"{name}: {reason}" for name, reason in config.warnings)
    return ("ignores", ", ".join(config.without_effect)) if config.without_effect else ("accepts", "")


@pytest.mark.parametrize("case", CASES, ids=lambda case: f"{case.outcome}-{list(case.settings)[-1]}")
def test_a_node_accepts_ignores_warns_or_refuses_with_the_reason(case):
    outcome, message = outcome_of_start(case.settings)

    assert outcome == case.outcome, message
    assert case.words in f"{message}$"
