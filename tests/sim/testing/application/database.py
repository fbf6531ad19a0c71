"""A stand-in for a database. Importing it a second time would empty its table."""

TABLES = {}
TABLES["orders"] = []


def rows():
    return TABLES["orders"]
