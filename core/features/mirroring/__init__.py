"""Mirrored topics, which are copies of another cluster's topics with the same offsets."""
