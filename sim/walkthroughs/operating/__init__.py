"""This package has the walkthroughs about settings, metrics and the life of a node."""
