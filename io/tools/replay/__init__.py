"""The replay of dead letters, for `odradek topic replay` and the console. It begins in `dead_letters.py`."""
