"""This package parses and compares schemas in Avro, JSON Schema and Protobuf, and converts their values."""
