"""This package has the walkthroughs about consumer groups, streams groups and committed offsets."""
