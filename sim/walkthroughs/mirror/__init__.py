"""This package has the walkthroughs about the mirror."""
