"""Writes an invoice and two parcels for each order. The bug: it commits before the second parcel."""

import time
import uuid

from confluent_kafka import Producer
from shop import BUG, KAFKA, poll, send_all, subscribed


def parcels(orders):
    return [("parcels", {"parcel": str(uuid.uuid4()), "order": order["id"]}) for order in orders]


consumer = subscribed()
producer = Producer(KAFKA)
while True:
    if orders := poll(consumer):
        invoices = [("invoices", {"id": order["id"].replace("order", "inv"), "at": time.time()}) for order in orders]
        send_all(producer, invoices + parcels(orders))
        if BUG:
            consumer.commit(asynchronous=False)
        send_all(producer, parcels(orders))
        if not BUG:
            consumer.commit(asynchronous=False)
