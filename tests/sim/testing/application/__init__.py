"""A small application with globals, for the tests of lives. It knows nothing of the simulator."""
