"""Relays an outbox, and has no other input. It deletes the rows that it has sent, or with MARKS marks them.

BUG is `finishes-first` or `idles`.
"""

import os
import time

from kafka import KafkaProducer

BUG = os.environ.get("BUG")
FINISH = "update outbox set sent = true where id = %s" if "MARKS" in os.environ else "delete from outbox where id = %s"

if "MARIADB" in os.environ:
    import pymysql

    database = pymysql.connect(host="db", user="shop", database="shop", autocommit=True)
else:
    import psycopg

    database = psycopg.connect("postgresql://shop@db/shop", autocommit=True)
cursor = database.cursor()
producer = KafkaProducer(acks="all")
while True:
    cursor.execute("select id, payload from outbox where not sent order by id")
    for event_id, payload in cursor.fetchall() if BUG != "idles" else ():
        if BUG == "finishes-first":
            cursor.execute(FINISH, [event_id])
        producer.send("events", payload.encode(), event_id.encode()).get()
        if BUG != "finishes-first":
            cursor.execute(FINISH, [event_id])
    time.sleep(1)
