"""The faults of a run, and the check that the service recovers from them."""
