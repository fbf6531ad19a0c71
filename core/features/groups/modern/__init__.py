"""This package holds the rules of the groups whose members have epochs: consumer, share and streams groups."""
