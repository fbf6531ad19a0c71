"""The fixture that copies the sources for a build."""

from tests.shipping.conftest import source

__all__ = ["source"]
