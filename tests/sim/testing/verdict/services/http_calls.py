"""Charges each order exactly once. The bug: each attempt has a new idempotency key."""

import uuid
from urllib.request import Request, urlopen

from kafka import KafkaConsumer
from shop import BUG

consumer = KafkaConsumer("orders", group_id="shop")
for record in consumer:
    key = str(uuid.uuid4()) if BUG else f"{record.partition}-{record.offset}"
    urlopen(Request("http://payments/charges", record.value, {"Idempotency-Key": key})).close()
