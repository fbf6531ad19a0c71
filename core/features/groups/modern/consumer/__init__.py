"""This package holds the rules of consumer groups (KIP-848), whose partitions the broker assigns."""
