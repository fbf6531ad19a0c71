apiVersion: v2
name: odradek
description: A Kafka-wire-compatible broker, as one node or three, without an operator
type: application
version: 0.12.0-dev0
appVersion: 0.12.0.dev0
keywords: [kafka]
