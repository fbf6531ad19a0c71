"""The messages of Kafka's protocol and of Odradek's own APIs, and their encoding."""
