"""This script prepares a checkout for a release: it makes the links of the package's page work outside the repository.

The README becomes that page, so its relative links get the address of the released commit, and pyproject.toml gets the
project's URLs. The address comes from the variables of GitHub's runner.
"""

import os
import re
from pathlib import Path

CODE_OR_LINK = re.compile(r"(?s)```.*?```|`[^`]*`|(?P<text>!?\[[^\]]*\])\((?!\w+:)(?P<target>[^)\s]+)\)")


def with_absolute_links(markdown: str, repository: str, commit: str) -> str:
    def absolute(match: re.Match[str]) -> str:
        if not match["target"]:
            return match[0]
        view = "raw" if match["text"].startswith("!") else "blob"
        page = "README.md" if match["target"].startswith("#") else ""
        return f"{match['text']}({repository}/{view}/{commit}/{page}{match['target']})"

    return CODE_OR_LINK.sub(absolute, markdown)


def main() -> None:
    repository = f"{os.environ['GITHUB_SERVER_URL']}/{os.environ['GITHUB_REPOSITORY']}"
    commit = os.environ["GITHUB_SHA"]
    readme = Path("README.md")
    readme.write_text(with_absolute_links(readme.read_text("utf-8"), repository, commit), "utf-8")
    urls = {
        "Source": repository,
        "Documentation": f"{repository}/blob/{commit}/docs/README.md",
        "Changelog": f"{repository}/blob/{commit}/CHANGELOG.md",
        "Issues": f"{repository}/issues",
    }
    with open("pyproject.toml", "a", encoding="utf-8") as project:
        project.write("\n[project.urls]\n" + "".join(f'{name} = "{url}"\n' for name, url in urls.items()))


if __name__ == "__main__":
    main()
