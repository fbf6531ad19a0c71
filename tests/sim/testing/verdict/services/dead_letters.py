"""Stores each order, or else makes it a dead letter. The bug: it only logs the errors of the connection."""

import logging

import psycopg
from confluent_kafka import Producer
from shop import BUG, DATABASE, KAFKA, poll, send_all, subscribed

consumer = subscribed()
producer = Producer(KAFKA)
database = psycopg.connect(DATABASE, autocommit=True)
while True:
    if orders := poll(consumer):
        failed = []
        for order in orders:
            try:
                if database.closed:
                    database = psycopg.connect(DATABASE, autocommit=True)
                database.execute("insert into payments values (%(id)s, %(amount)s) on conflict do nothing", order)
            except psycopg.Error as error:
                logging.error("cannot store %s: %s", order["id"], error)
                if not (BUG and isinstance(error, psycopg.OperationalError)):
                    failed.append(("dead-letters", {"order": order, "error": str(error)}))
        send_all(producer, failed)
        consumer.commit(asynchronous=False)
