"""This package appends the records of a topic to an Apache Iceberg table, each record once."""
