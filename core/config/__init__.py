"""The tables that define all settings, and the parsing of their values."""
