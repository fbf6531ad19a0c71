"""This package holds the rules of streams groups (KIP-1071), whose tasks the broker assigns."""
