"""This package holds the records of `__consumer_offsets`, and the groups and offsets that they describe."""
