"""The commit journal, which records what is durable: its format, its writer, and its replacement."""
