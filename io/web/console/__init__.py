"""This package is the web console."""
