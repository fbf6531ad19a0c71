# Three nodes, a schema registry and the console: docker compose -f io/deploy/compose.yaml up --build
# Clients on this machine use localhost:19092,localhost:29092,localhost:39092; other containers use kafka-1:9092.
name: odradek

x-image: &image
  build:
    context: ../..
    dockerfile: io/deploy/Dockerfile
  restart: unless-stopped

x-node: &node
  <<: *image
  stop_grace_period: 60s
  ulimits:
    nofile: 100000
  healthcheck:
    test: ["CMD", "kafka-cluster.sh", "cluster-id", "--bootstrap-server", "localhost:9092"]
    interval: 5s
    timeout: 10s
    start_period: 5m

x-settings: &settings
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093,HOST://:9094
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,HOST:PLAINTEXT
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
  # A node formats its empty volume by itself, so two empty ones must not outvote the node that has the data.
  KAFKA_CONTROLLER_QUORUM_FOUNDING_REQUIRES_ALL_VOTERS: "true"
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2

x-client: &client
  <<: *image
  environment:
    ODRADEK_BROKERS: kafka-1:9092,kafka-2:9092,kafka-3:9092
  depends_on:
    kafka-1: {condition: service_healthy}
    kafka-2: {condition: service_healthy}
    kafka-3: {condition: service_healthy}

services:
  kafka-1:
    <<: *node
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-1:9092,HOST://localhost:19092
    ports: ["127.0.0.1:19092:9094"]
    volumes: ["kafka-1:/var/lib/kafka/data"]

  kafka-2:
    <<: *node
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-2:9092,HOST://localhost:29092
    ports: ["127.0.0.1:29092:9094"]
    volumes: ["kafka-2:/var/lib/kafka/data"]

  kafka-3:
    <<: *node
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-3:9092,HOST://localhost:39092
    ports: ["127.0.0.1:39092:9094"]
    volumes: ["kafka-3:/var/lib/kafka/data"]

  registry:
    <<: *client
    command: odradek registry --listen :8081 --allow-host registry
    ports: ["127.0.0.1:8081:8081"]

  console:
    <<: *client
    command: odradek console --listen :8080 --allow-host console --writable --registry http://registry:8081
    ports: ["127.0.0.1:8080:8080"]

volumes:
  kafka-1:
  kafka-2:
  kafka-3:
