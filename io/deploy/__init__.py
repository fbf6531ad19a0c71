"""This package builds and starts the container image, and holds the files for deploying Odradek.

This module has the image's paths, each relative to its root, and the defaults that it shares with `apache/kafka`.
"""

DATA = "var/lib/kafka/data"
KAFKAS_DATA = ("tmp/kraft-combined-logs", "tmp/kafka-logs")
"""The directories in which Kafka's image keeps its data if `log.dirs` is not set. In this image they exist only if a
volume is mounted there."""

MOUNTED = "mnt/shared/config/server.properties"
BUILT_IN = "opt/kafka/config/server.properties"
APACHES_DEFAULT = "etc/kafka/docker/server.properties"
"""The file with which Kafka's image runs if it has neither variables nor a mounted file."""
SINGLE_NODE = """\
node.id=1
process.roles=broker,controller
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
advertised.listeners=PLAINTEXT://localhost:9092
controller.listener.names=CONTROLLER
controller.quorum.voters=1@localhost:9093
"""
"""The content of `BUILT_IN`. The image's other settings files add `log.dirs` to it."""
COMMAND = "etc/kafka/docker/run"
TOOLS = "opt/kafka/bin"
CONFLUENT = "etc/confluent/docker"

CLUSTER_ID = "5L6g3nShT-eMCtK--X86sw"
"""The default cluster id of Kafka's image. Nodes without the variable CLUSTER_ID therefore form one cluster."""
