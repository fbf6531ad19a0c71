"""This package has the walkthroughs about transactions and idempotent producers."""
