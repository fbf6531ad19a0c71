"""Keeps the total of each customer in Redis. The bug: it adds in its memory, which a restart empties."""

from collections import Counter

import redis
from shop import BUG, poll, subscribed

ADD_ONCE = "if redis.call('setnx', KEYS[1], 1) == 1 then redis.call('incrby', KEYS[2], ARGV[1]) end"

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
                pipeline.eval(ADD_ONCE, 2, f"dedup:{order['id']}", key, order["amount"])
        pipeline.execute()
        consumer.commit(asynchronous=False)
