"""This package injects the faults that a test requests into a running broker."""
