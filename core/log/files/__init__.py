"""The names and formats of the small files of a data directory, and the listing of all its files."""
