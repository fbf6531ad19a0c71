"""The scripts that release 0.10 has written run this module, and an upgrade of the package does not rewrite them."""

import runpy

if __name__ == "__main__":
    runpy.run_module("odradek.io.shims.tools", run_name="__main__", alter_sys=True)
