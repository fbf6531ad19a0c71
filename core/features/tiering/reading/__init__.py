"""Fetches, searches by time and producer state for the records that only the bucket has."""
