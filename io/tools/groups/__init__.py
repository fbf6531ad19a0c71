"""The tools for consumer groups: resetting their offsets, and explaining their rebalances."""
