"""Sinks as public programs write them. SINK names one of the functions below, and BUG plants its bug."""

import asyncio
import json
import os
import signal
import sqlite3
import time
from urllib.request import urlopen

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.errors import KafkaError

BUG = "BUG" in os.environ


async def collected(consumer, seconds):
    """Return the next record, and all that arrive within some seconds after it."""
    records = [await consumer.getone()]
    await asyncio.sleep(seconds)
    return records + [record for some in (await consumer.getmany()).values() for record in some]


async def invoice_of(record):
    """The bug: while the price list is down, the price is 0."""
    order = json.loads(record.value)
    while True:
        try:
            price = json.load(urlopen("http://prices/tea", timeout=30))["cents"]
        except OSError:
            price = 0 if BUG else await asyncio.sleep(20)
        if price is not None:
            return {"id": order["id"], "cents": order["quantity"] * price}


async def posts_arrays(consumer, _):
    while True:
        invoices = [await invoice_of(record) for record in await collected(consumer, 1)]
        urlopen("http://ledger/invoices", json.dumps(invoices).encode(), timeout=30).read()
        await consumer.commit()


async def posts_lines(consumer, _):
    """It repeats a call that fails. The bug: it drops the first line then."""
    while True:
        lines = [record.value + b"\n" for record in await collected(consumer, 2)]
        while lines:
            try:
                urlopen("http://ledger/invoices", b"".join(lines), timeout=30).read()
                lines = []
            except OSError:
                lines = lines[BUG:]
                await asyncio.sleep(20)
        await consumer.commit()


async def retries_a_generator(consumer, _):
    """It repeats a call until it succeeds. The bug: the first attempt has exhausted its rows."""
    while True:
        rows = (json.loads(record.value) for record in await collected(consumer, 1))
        rows = rows if BUG else list(rows)
        while True:
            try:
                urlopen("http://ledger/invoices", json.dumps(list(rows)).encode(), timeout=30).read()
                break
            except OSError:
                await asyncio.sleep(20)
        await consumer.commit()


async def counts(consumer, _):
    """It adds each order to the total of its item. The bug: it adds an order again that is delivered again."""
    database = sqlite3.connect(os.environ["DATABASE"])
    database.execute("create table if not exists orders (id text primary key)")
    database.execute("create table if not exists totals (item text primary key, total int)")
    add = "insert into totals values ('tea', :quantity) on conflict do update set total = total + :quantity"
    async for record in consumer:
        order = json.loads(record.value)
        with database:
            if database.execute("insert or ignore into orders values (:id)", order).rowcount or BUG:
                database.execute(add, order)
        await asyncio.sleep(0.05)  # A kill can strike between the two commits.
        await consumer.commit()


async def nests_its_amount(consumer, producer):
    async for record in consumer:
        invoice = await invoice_of(record)
        payment = {"id": invoice["id"], "payment_attempt": {"cents": invoice["cents"]}}
        await producer.send_and_wait("invoices", json.dumps(payment).encode())
        await consumer.commit()


async def waits_for_fifty(consumer, producer):
    """The bug: it commits before it writes."""
    while True:
        records = [await consumer.getone() for _ in range(50)]
        if BUG:
            await consumer.commit()
        for record in records:
            await producer.send_and_wait("invoices", record.value)
        await consumer.commit()


async def buffers(consumer, producer):
    """It writes every ten seconds. The bug: it commits a record that it cannot parse at once, and so its buffer too."""
    while True:
        buffer = []
        records = [await consumer.getone()]
        due = time.monotonic() + 10
        while records:
            try:
                buffer.append(json.loads(records[0].value))
            except ValueError:
                if BUG:
                    await consumer.commit()
            fetched = await consumer.getmany(timeout_ms=max(0, int(1000 * (due - time.monotonic()))), max_records=1)
            records = [record for some in fetched.values() for record in some]
        for order in buffer:
            await producer.send_and_wait("invoices", json.dumps(order).encode())
        await consumer.commit()


async def copies(consumer, producer):
    """Its bug is in `main`: it stays alive if it cannot connect at its start."""
    async for record in consumer:
        await producer.send_and_wait("invoices", record.value)
        try:
            await consumer.commit()
        except KafkaError as error:  # The next commit covers this record.
            print("cannot commit:", error, flush=True)


async def wakes_itself(consumer, producer):
    """The bug: it has no handler for the signal."""
    if not BUG:
        signal.signal(signal.SIGTTOU, lambda *_: None)
    os.kill(os.getpid(), signal.SIGTTOU)
    await copies(consumer, producer)


async def appends(consumer, producer):
    """It appends each record to the FILE, or with ONLY_IDS a line about it. With ALSO_SENDS it has a topic too."""
    async for record in consumer:
        with open(os.environ["FILE"], "a") as file:
            print(f"handled {json.loads(record.value)['id']}" if "ONLY_IDS" in os.environ else record.value, file=file)
        if "ALSO_SENDS" in os.environ:
            await producer.send_and_wait("invoices", record.value)
        await consumer.commit()


async def main():
    consumer = AIOKafkaConsumer("orders", group_id="shop", enable_auto_commit=False, fetch_max_wait_ms=10_000)
    producer = AIOKafkaProducer(acks="all")
    try:
        await consumer.start()
        await producer.start()
    except KafkaError:
        if not BUG:
            raise
        await asyncio.Event().wait()
    await globals()[os.environ["SINK"]](consumer, producer)


asyncio.run(main())
