"""This package is the group coordinator: the members of all types of group, and their committed offsets."""
