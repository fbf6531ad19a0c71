"""The options and the output code that several commands share. Nothing here is a command."""
