"""Keeps the total of each customer in Redis. The bug: it adds in its memory, which a restart empties."""

from collections import Counter

import redis
from shop import BUG, poll, subscribed

consumer = subscribed()
pipeline = redis.Redis("cache").pipeline()
totals = Counter()
while True:
    if orders := poll(consumer):
        for order in orders:
            key = f"total:{order['customer']}"
            if BUG:
                totals[key] += order["amount"]
                pipeline.set(key, totals[key])
            else:
                pipeline.incrby(key, order["amount"])
        pipeline.execute()
        consumer.commit(asynchronous=False)
