"""The command `sim service`: it turns options or a file into runs, and their results into a verdict."""
