"""This package has the simulated Kafka clients."""
