"""The sections that are no longer in the manual, although the pages of a release have printed links to them.

`odradek manual` prints the whole page for such an address, as a browser shows the page if it lacks the anchor.
"""

REMOVED_SECTIONS: dict[str, tuple[str, ...]] = {
    "docs/reference/benchmarks.md": (
        "a-forked-broker",
        "a-fresh-broker-for-each-test",
        "commands-from-far-away",
    ),
    "docs/reference/simulation.md": (
        "details",
        "excused-inputs",
        "roles",
    ),
    "docs/using/clients.md": (
        "assignors-several-libraries-in-one-group",
        "automatic-and-manual-commits",
        "check-whether-a-client-is-connected-or-the-broker-is-down",
        "clientid-may-several-clients-have-the-same-one",
        "clients-that-are-too-old-failedtosendmessageexception",
        "confluent-kafka-go-for-go",
        "consume-in-batches-and-pause",
        "create-and-change-topics-from-code",
        "disconnections-every-ten-minutes-idle-connections",
        "fork-multiprocessing-gunicorn-and-celery",
        "heartbeats-and-slow-processing",
        "logs-and-metrics-of-a-client",
        "offsets-of-another-group-and-end-offsets",
        "seek-and-read-one-partition-without-a-group",
        "several-clusters-proxies-and-ssh-tunnels",
        "the-producers-buffer-and-what-happens-when-it-is-full",
        "tls-files-and-sasl",
        "too-many-open-files-sockets-or-threads-in-a-client",
        "transactions-with-offsets",
        "unsupportedversionexception-versions-of-clients-and-brokers",
        "when-the-addresses-of-brokers-change",
    ),
    "docs/using/consumer-groups.md": (
        "partitions-are-assigned-unevenly",
        "the-same-group-id-with-different-topics",
    ),
    "docs/using/consumers.md": (
        "consume-faster-in-batches-or-in-several-threads",
        "filter-messages-by-header-key-or-value",
        "get-the-assigned-partitions-or-the-lag-in-code",
        "high-end-to-end-latency",
        "limit-the-memory-of-a-consumer-out-of-memory",
        "pause-and-resume-a-consumer-or-limit-its-rate",
        "read-the-last-message-or-stop-at-the-end-of-a-topic",
        "shut-down-a-consumer-gracefully",
        "subscribe-to-topics-by-a-pattern-regex-or-wildcard",
    ),
    "docs/using/design-patterns.md": (
        "event-sourcing-and-a-topic-as-a-database",
        "fan-out-broadcast-to-every-service-or-instance",
        "find-out-whether-a-message-was-consumed-acknowledgement",
        "get-a-message-by-its-key-or-the-latest-value",
        "one-topic-or-many-event-types-customers-and-tenants",
        "priority-between-topics-or-messages",
        "request-and-reply-requestresponse-rpc",
        "what-kafka-cannot-do-and-what-to-do-instead",
    ),
    "docs/using/ecosystem.md": ("kafka-streams",),
    "docs/using/producers.md": (
        "all-messages-go-to-one-partition",
        "headers-null-values-and-empty-keys",
        "local-queue-full-buffererror-or-bufferexhaustedexception",
        "one-producer-for-all-topics-and-threads",
        "send-flush-or-close-hangs",
        "spread-messages-evenly-over-partitions-and-brokers",
        "the-producer-is-slow-or-one-message-takes-a-second",
    ),
    "docs/using/schemas.md": (
        "choose-the-version-of-a-schema-that-a-producer-uses",
        "several-schemas-or-event-types-in-one-topic",
    ),
    "docs/using/secure-clients.md": ("a-jks-keystore-or-truststore-in-python-go-net-or-nodejs",),
    "docs/using/topics.md": (
        "check-whether-a-topic-exists",
        "producers-or-consumers-do-not-use-the-new-partitions",
    ),
    "docs/using/troubleshooting.md": (
        "further-messages-of-java-and-spring",
        "further-messages-of-kafka-python-kafkajs-and-sarama",
        "further-messages-of-librdkafka-and-confluent-kafka",
    ),
}
"""The anchors, by the present path of their page."""
