"""Tiered storage, which keeps the old records of a topic in an object store (KIP-405)."""
