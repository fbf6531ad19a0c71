"""The metrics that belong to no feature: their names, their meaning, and where each is read."""
