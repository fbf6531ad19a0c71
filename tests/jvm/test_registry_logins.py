"""The users and ACLs of Apache Kafka govern a registry, also for topics that do not exist and for invalid names."""

from types import SimpleNamespace

from odradek.io.testing import held_port
from tests.io.web.registry.schema_kit import numbered
from tests.io.web.registry.team_kit import ACLS, JAAS, Teams, as_user, status_of
from tests.support.apache_kafka import SHARED, ApacheKafka
from tests.support.waiting import wait_until


def test_teams_are_separated_on_apache_kafka():
    kafka = ApacheKafka(SHARED | {"allow.everyone.if.no.acl.found": "false"})
    with held_port() as held:
        address = f"127.0.0.1:{held.getsockname()[1]}"
        kafka.config["listeners"] += f",SASL_PLAINTEXT://{address}"
        kafka.config |= {
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": "PLAIN",
            "listener.name.sasl_plaintext.plain.sasl.jaas.config": JAAS,
            "super.users": "User:admin;User:ANONYMOUS",
        }
        teams = Teams(SimpleNamespace(bootstrap_servers=address), "PLAIN")
        with kafka, teams.client() as admin:
            admin.create_acls(ACLS)
            wait_until(lambda: len(admin.list_acls()) == len(ACLS), "the ACLs")
            with teams.registry() as registry:
                shop, pay = as_user(registry.url, "shop"), as_user(registry.url, "pay")

                for number, subject in enumerate(("shop.orders-value", "common/money.proto"), 1):
                    assert shop.register(subject, numbered(number)) == number
                    assert status_of(pay.register, subject, numbered(9)) == 403
                assert (pay.subjects(), status_of(pay.source, 1)) == (["common/money.proto"], 403)
                levels = [status_of(as_user(registry.url, user).set_level, None, "FULL") for user in ("shop", "admin")]
                assert levels == [403, 200]
                assert status_of(as_user(registry.url, "shop", "guess").subjects) == 401
                assert "shop.orders" not in admin.metadata().topics
