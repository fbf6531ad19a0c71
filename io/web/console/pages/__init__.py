"""This package has the pages and forms of the console."""
