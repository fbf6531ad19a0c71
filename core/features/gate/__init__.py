"""The evidence from other brokers without which a node removes no committed record."""
