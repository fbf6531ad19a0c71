"""The listeners and connections of a node, and the bytes that pass through them."""
