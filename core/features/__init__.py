"""The features: parts of the broker that a node may never use, and that the kernel does not know by name."""
