"""What a node needs before it serves: its options, addresses and first users, and the report that it is ready."""
