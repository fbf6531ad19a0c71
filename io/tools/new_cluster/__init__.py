"""This package writes the files of a secured cluster, for `odradek cluster init`. It contacts no cluster.

`layout.py` says which server runs where, `authority.py` issues the certificates, `templates.py` has the text of the
settings, and `directory.py` writes it all to the disk.
"""
