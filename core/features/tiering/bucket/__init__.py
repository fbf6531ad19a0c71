"""The requests to the object store, and whether they fail."""
