"""Check every configuration of the liveness modules with TLC: `python -m tests.specs.liveness tla2tools.jar`."""

import argparse
import sys

from odradek.specs.main import main as specs_main
from tests.specs.searches import HOME, configs_of, module_of

CONFIGS = configs_of("ElectionLiveness", "TransactionLiveness")


def main() -> int:
    parser = argparse.ArgumentParser("python -m tests.specs.liveness", description=__doc__)
    parser.add_argument("jar", help="the file tla2tools.jar")
    jar = parser.parse_args().jar
    exit_codes = {
        config: specs_main(["tlc", str(module_of(config)), "--config", str(HOME / f"{config}.cfg"), "--jar", jar])
        for config in CONFIGS
    }
    for name, code in exit_codes.items():
        print(f"{name}: {'FAILED' if code else 'as expected'}")
    return max(exit_codes.values())


if __name__ == "__main__":
    sys.exit(main())
