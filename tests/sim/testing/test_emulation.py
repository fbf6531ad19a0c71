"""Simulations emulate Kafka by default, show its hazards, and repeat a run whatever the default is later."""

import pytest

from odradek.sim.main import BAD_COMMAND, main
from odradek.sim.testing.scenarios.runs import Run, Setup

SERVICE = """
import asyncio
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.admin import AIOKafkaAdminClient, NewPartitions, NewTopic

async def read_events(producer):
    async with AIOKafkaConsumer("events", group_id="audit") as consumer:
        await asyncio.sleep(1)
        await producer.send_and_wait("events", b"read", partition=0)
        await consumer.getone()

async def main():
    admin = AIOKafkaAdminClient()
    await admin.start()
    await admin.create_topics([NewTopic("events", 1, 1)])
    async with AIOKafkaProducer() as producer:
        await read_events(producer)
    await admin.create_partitions({"events": NewPartitions(2)})
    async with AIOKafkaProducer() as producer:
        await producer.send_and_wait("events", b"skipped", partition=1)
        await read_events(producer)
    async with AIOKafkaConsumer("orders", group_id="billing") as consumer:
        async for record in consumer:
            pass

asyncio.run(main())
"""
OPTIONS = """service audit.py --topic orders --records orders.jsonl --count 4 --partitions 1 --quiet-seconds 3
--untraced --faults kill"""


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.delenv("ODRADEK_EMULATE_KAFKA")
    monkeypatch.chdir(tmp_path)
    (tmp_path / "audit.py").write_text(SERVICE)
    (tmp_path / "orders.jsonl").write_text('{"id": "order-{n}"}\n')


@pytest.mark.usefixtures("project")
def test_the_verdict_names_a_group_that_has_skipped_a_record_and_a_setting_that_is_ignored(capsys):
    main([*OPTIONS.split(), "--override", "log.retention.hour=3", "--seed", "1000000"])

    verdict, progress = capsys.readouterr()
    assert verdict.count("As on Kafka, the group 'audit' skipped offset 0 of events-1") == 1, verdict + progress
    assert progress.count("--override: log.retention.hour: ") == 1


@pytest.mark.usefixtures("project")
@pytest.mark.parametrize("setting", ["emulate.kafka=maybe", "emulate.kafka", "num.partitions=2"])
def test_an_override_that_cannot_work_is_refused(setting, capsys):
    with pytest.raises(SystemExit, match=str(BAD_COMMAND)):
        main([*OPTIONS.split(), "--override", setting])

    assert setting.partition("=")[0] in capsys.readouterr().err


def test_a_setting_wins_over_a_kept_run_and_that_over_the_default():
    setup = Setup((), 1, 1, {}, emulates_kafka=True)
    kept = Run(0, (), emulates_kafka=False)

    assert setup.emulates(Run(0, ()))
    assert not setup.emulates(kept.planned())
    assert setup._replace(config={"emulate.kafka": "true"}).emulates(kept)
