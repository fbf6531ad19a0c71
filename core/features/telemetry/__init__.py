"""The metrics that clients push about themselves (KIP-714)."""
