"""Check every configuration of the liveness modules with TLC: `python -m tests.specs.liveness tla2tools.jar`."""

import argparse
import sys
from pathlib import Path

from odradek import specs
from odradek.specs.main import main as specs_main

CONFIGS = sorted(Path(specs.__path__[0]).glob("*Liveness*.cfg"))


def module_of(config: Path) -> Path:
    return config.with_name(f"{config.stem.partition('_')[0]}.tla")


def main() -> int:
    parser = argparse.ArgumentParser("python -m tests.specs.liveness", description=__doc__)
    parser.add_argument("jar", help="the file tla2tools.jar")
    jar = parser.parse_args().jar
    exit_codes = {
        config.stem: specs_main(["tlc", str(module_of(config)), "--config", str(config), "--jar", jar])
        for config in CONFIGS
    }
    for name, code in exit_codes.items():
        print(f"{name}: {'FAILED' if code else 'as expected'}")
    return max(exit_codes.values())


if __name__ == "__main__":
    sys.exit(main())
