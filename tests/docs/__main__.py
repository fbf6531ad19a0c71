"""`python -m tests.docs` writes the references, and fills each paragraph of Markdown that has a long line.

With `--output`, it runs the examples of pages instead, and writes what they print into them.
"""

import argparse
import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from tests.docs import output, reference, workloads
from tests.docs.markdown import ROOT, all_pages, wrapped

WITH_SEEDS = (
    "README.md",
    "docs/using/failing-seed.md",
    "docs/using/simulation.md",
    "docs/using/simulation-scenarios.md",
)
"""The pages that show the output of the simulator, which changes with its code and with that of the broker."""


def main() -> None:
    parser = argparse.ArgumentParser("python -m tests.docs", description=__doc__)
    parser.add_argument("--wrap", metavar="FILE", nargs="+", type=Path, help="only fill the paragraphs of these files")
    help_text = f"renew the output that these pages show (without PAGE: {', '.join(WITH_SEEDS)})"
    parser.add_argument("--output", metavar="PAGE", nargs="*", help=help_text)
    options = parser.parse_args()
    if options.output is not None:
        sys.exit(renew_output(options.output or WITH_SEEDS))
    chosen = options.wrap
    if not chosen:
        for name in reference.PAGES:
            write(reference.FOLDER / f"{name}.md", reference.page(name))
        write(workloads.README, workloads.with_table(workloads.README.read_text("utf-8")))
    for path in chosen or all_pages():
        write(path.resolve(), wrapped(path.read_text("utf-8")))


def renew_output(pages: Sequence[str]) -> int:
    """Run the tests of these pages, which then write the output into them. Returns the exit code of pytest."""
    tests = [f"tests/docs/test_examples.py::test_the_examples_of_a_page_work[{page}]" for page in pages]
    command = [sys.executable, "-m", "pytest", "-n", "0", "-p", "no:cacheprovider", "-ra", *tests]
    return subprocess.run(command, cwd=ROOT, env=os.environ | {output.RENEWING: "1"}, check=False).returncode


def write(path: Path, text: str) -> None:
    if not path.exists() or path.read_text("utf-8") != text:
        path.write_text(text, "utf-8")
        print(f"wrote {path.relative_to(ROOT)}")


if __name__ == "__main__":
    main()
