"""This package reads key stores and certificates, and makes TLS contexts from them."""
