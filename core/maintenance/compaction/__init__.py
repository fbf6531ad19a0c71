"""The log cleaner, which compacts logs: the choice of a pass, and the pass itself."""
