"""The text formats that tools read and write: JSON, CSV, positions in a log, and metrics."""
