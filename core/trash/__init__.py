"""The trash, in which a node keeps the records that it discards, within bounds of age and size."""
