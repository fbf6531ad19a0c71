"""The Python clients and kcat as workers that log in: each command makes a client, uses it once, and closes it.

`login` has `servers`, `ca`, and either `certificate` or `mechanism` with `user` and `password` (the token, for
OAUTHBEARER); `wrong` if it will be refused, so that the client need not retry.
`write` is idempotent, and waits `pause_s` between its values; `read` is in a group, and commits.
"""

import asyncio
import io
import logging
import ssl
import subprocess
import time

import aiokafka
import confluent_kafka
import kafka
from aiokafka.abc import AbstractTokenProvider
from kafka.net.sasl import oauth
from worker import serve

TIMEOUT_S = 45


def of_librdkafka(login):
    settings = {"bootstrap.servers": login["servers"], "ssl.ca.location": login["ca"]}
    if "certificate" in login:
        own = dict.fromkeys(("ssl.key.location", "ssl.certificate.location"), login["certificate"])
        return settings | own | {"security.protocol": "SSL"}
    user = {"sasl.username": login["user"], "sasl.password": login["password"]}
    return settings | user | {"security.protocol": "SASL_SSL", "sasl.mechanism": login["mechanism"]}


def of_python(login, provider):
    context = ssl.create_default_context(cafile=login["ca"])
    settings = {"bootstrap_servers": login["servers"], "ssl_context": context, "security_protocol": "SSL"}
    if "certificate" in login:
        context.load_cert_chain(login["certificate"])
        return settings
    return settings | {
        "security_protocol": "SASL_SSL",
        "sasl_mechanism": login["mechanism"],
        "sasl_plain_username": login["user"],
        "sasl_plain_password": login["password"],
        "sasl_oauth_token_provider": provider,
    }


def fail(error, message=None):
    if error is not None:
        raise confluent_kafka.KafkaException(error)


class Librdkafka:
    def __init__(self, login):
        self.settings = of_librdkafka(login) | ({"error_cb": fail} if login.get("wrong") else {})
        if login.get("mechanism") == "OAUTHBEARER":
            self.settings["oauth_cb"] = lambda config: (login["password"], time.time() + 600)

    def write(self, topic, values, pause_s):
        producer = confluent_kafka.Producer(
            self.settings
            | {
                "enable.idempotence": True,
                "topic.metadata.propagation.max.ms": 0,
                "message.timeout.ms": 1000 * TIMEOUT_S,
            }
        )
        for value in values:
            producer.produce(topic, value.encode(), on_delivery=fail)
            while len(producer):
                producer.poll(0.05)
            time.sleep(pause_s)

    def read(self, topic, group):
        more = {"group.id": group, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 50}
        consumer = confluent_kafka.Consumer(self.settings | more)
        try:
            consumer.subscribe([topic])
            message = consumer.poll(TIMEOUT_S)
            fail(message.error())
            consumer.commit(message, asynchronous=False)
            return message.value().decode()
        finally:
            consumer.close()


class KafkaPython(oauth.AbstractTokenProvider):
    def __init__(self, login):
        self.login = login

    def token(self):
        return self.login["password"]

    def write(self, topic, values, pause_s):
        patience = {"bootstrap_timeout_ms": 2000} if self.login.get("wrong") else {}  # It tries again until then.
        producer = kafka.KafkaProducer(**of_python(self.login, self), enable_idempotence=True, **patience)
        try:
            for value in values:
                producer.send(topic, value.encode()).get(TIMEOUT_S)
                time.sleep(pause_s)
        finally:
            producer.close(1)

    def read(self, topic, group):
        more = {"group_id": group, "auto_offset_reset": "earliest", "fetch_max_wait_ms": 50}
        consumer = kafka.KafkaConsumer(topic, **of_python(self.login, self), **more)
        try:
            message = next(consumer)
            consumer.commit()
            return message.value.decode()
        finally:
            consumer.close(autocommit=False)


class Aiokafka(AbstractTokenProvider):
    def __init__(self, login):
        self.login = login

    async def token(self):
        return self.login["password"]

    def write(self, topic, values, pause_s):
        async def go():
            async with aiokafka.AIOKafkaProducer(**of_python(self.login, self), enable_idempotence=True) as producer:
                for value in values:
                    await producer.send_and_wait(topic, value.encode())
                    await asyncio.sleep(pause_s)

        asyncio.run(go())

    def read(self, topic, group):
        async def go():
            more = {"group_id": group, "auto_offset_reset": "earliest", "fetch_max_wait_ms": 50}
            async with aiokafka.AIOKafkaConsumer(topic, **of_python(self.login, self), **more) as consumer:
                message = await consumer.getone()
                await consumer.commit()
                return message.value.decode()

        return asyncio.run(go())


class Kcat:
    """For OAUTHBEARER it can only make unsigned tokens."""

    def __init__(self, login):
        self.settings = of_librdkafka(login) | {"enable.sasl.oauthbearer.unsecure.jwt": "true"}
        self.settings["sasl.oauthbearer.config"] = f"principal={login.get('user')}"

    def run(self, *words, given=""):
        options = [f"-X{name}={value}" for name, value in self.settings.items()]
        command = ["kcat", *options, *words]
        done = subprocess.run(command, input=given, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
        if done.returncode:
            raise RuntimeError(done.stderr)
        return done.stdout.strip()

    def write(self, topic, values, pause_s):
        self.run("-P", "-t", topic, given="\n".join(values) + "\n")

    def read(self, topic, group):
        return self.run("-Xauto.offset.reset=earliest", "-Xfetch.wait.max.ms=50", "-c1", "-G", group, topic)


KINDS = {"librdkafka": Librdkafka, "kafka-python": KafkaPython, "aiokafka": Aiokafka, "kcat": Kcat}


class Commands:
    def __init__(self, name):
        self.kind = KINDS[name]
        self.log = io.StringIO()
        logging.basicConfig(stream=self.log)

    def write(self, login, topic, values, pause_s=0):
        """kafka-python and aiokafka have the reason of a failed first connection only in their logs."""
        before = self.log.tell()
        try:
            self.kind(login).write(topic, values, pause_s)
        except Exception as error:
            raise RuntimeError(f"{error!r}; logged: {self.log.getvalue()[before:]}") from error

    def read(self, login, topic, group):
        return self.kind(login).read(topic, group)


if __name__ == "__main__":
    serve(Commands)
