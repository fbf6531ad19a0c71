"""The check that the schema ids of produced records are registered under their subjects."""
