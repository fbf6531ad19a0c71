"""This package has a node's TLS handshakes and encrypted connections."""
