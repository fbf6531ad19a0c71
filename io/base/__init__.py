"""This package wraps the operating system, files, TLS and HTTP for `io`, and knows nothing of Kafka's protocol."""
