"""This package has the web server, and the console and the schema registry that it serves."""
