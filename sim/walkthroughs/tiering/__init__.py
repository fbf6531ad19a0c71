"""This package has the walkthroughs about tiered storage."""
