"""Reads metadata as a node of the release that runs this: `python reader.py < records`, one in hexadecimal a line.

Prints a line for each record that would halt such a node: its number, and why.
"""

import sys

from odradek.core.config.values import parse_broker, topic_config, with_dynamic
from odradek.core.controller.state import records
from odradek.core.controller.state.image import BROKER_RESOURCE, TOPIC_RESOURCE, Image

NODE = "0"


def main() -> None:
    image, static = Image("a-cluster"), parse_broker({})
    for number, line in enumerate(sys.stdin):
        try:
            record = records.decode(bytes.fromhex(line))
            image.apply(record)
            if isinstance(record, records.ConfigRecord):
                cluster, own = (image.settings(BROKER_RESOURCE, name) for name in ("", NODE))
                config = with_dynamic(static, cluster, own)
                for topic in image.topics:
                    topic_config(image.settings(TOPIC_RESOURCE, topic), config)
        except Exception as error:
            print(number, type(error).__name__, error)


if __name__ == "__main__":
    main()
