"""This program writes numbered records with acks=all until its standard input ends, and prints the outcome as JSON.

python writer.py SETTINGS_AS_JSON TOPIC PREFIX_OF_VALUES
"""

import json
import select
import sys

from confluent_kafka import Producer

RECORDS_MAX = 50_000
INTERVAL_S = 0.05

if __name__ == "__main__":
    settings, topic, prefix = sys.argv[1:]
    outcome = {"acknowledged": [], "failed": [], "slowest_s": 0}

    def on_delivery(error, message):
        if error:
            outcome["failed"].append(str(error))
        else:
            outcome["acknowledged"].append(message.value().decode())
            outcome["slowest_s"] = max(outcome["slowest_s"], message.latency())

    # The log on standard error names the errors that the producer retries.
    producer = Producer(json.loads(settings) | {"acks": "all", "enable.idempotence": True, "debug": "msg"})
    for number in range(RECORDS_MAX):
        producer.produce(topic, f"{prefix}{number}", str(number), on_delivery=on_delivery)
        producer.poll(0)
        if select.select([sys.stdin], [], [], INTERVAL_S)[0]:
            break
    outcome["unsent"] = producer.flush(180)
    print(json.dumps(outcome))
