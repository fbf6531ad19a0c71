"""This package has the walkthroughs about share groups."""
