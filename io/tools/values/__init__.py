"""The model of keys and values that `consume`, `produce`, SQL, the export and the console share. See README.md."""
