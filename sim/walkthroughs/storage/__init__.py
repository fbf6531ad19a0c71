"""This package has the walkthroughs about logs on disk."""
