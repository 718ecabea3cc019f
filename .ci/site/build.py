"""Builds the manual's site into .tools/docs/site. Run it with make docs.

The site has the repository's layout and every file that a page links to, so the same links work in both.
"""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
INDEX = ROOT / "docs/README.md"
WORK = ROOT / ".tools/docs"

RELATIVE_LINK = re.compile(r"\]\(([^)#:]+)(?:#[^)]*)?\)")
INDEX_ENTRY = re.compile(r"^- \[([^]]+)\]\(([^)#]+)\)", re.MULTILINE)


def linked_files() -> set[Path]:
    """Returns the files that links reach from the README and from llms.txt."""
    pending = [ROOT / "README.md", ROOT / "llms.txt"]
    found = set(pending)
    while pending:
        page = pending.pop()
        for link in RELATIVE_LINK.findall(page.read_text(encoding="utf-8")):
            target = (page.parent / link).resolve()
            if not target.is_file():
                sys.exit(f"{page.relative_to(ROOT)}: the link {link} names no file")
            if target not in found and target.suffix == ".md":
                pending.append(target)
            found.add(target)
    return found


def navigation() -> str:
    """Returns the index's sections as a TOML array. It exits if the index omits a page."""
    unlisted = set(INDEX.parent.rglob("*.md")) - {INDEX}
    sections = [entry("Overview", ROOT / "README.md"), entry("Manual", INDEX)]
    for section in INDEX.read_text(encoding="utf-8").split("\n## ")[1:]:
        heading, _, body = section.partition("\n")
        pages = {(INDEX.parent / link).resolve(): title for title, link in INDEX_ENTRY.findall(body)}
        unlisted -= pages.keys()
        entries = ", ".join(entry(title, page) for page, title in pages.items())
        sections.append(f"{{{json.dumps(heading)} = [{entries}]}}")
    if unlisted:
        names = sorted(str(page.relative_to(ROOT)) for page in unlisted)
        sys.exit(f"docs/README.md must list every page, and lacks {', '.join(names)}")
    return f"[{', '.join(sections)}]"


def entry(title: str, page: Path) -> str:
    return f"{{{json.dumps(title)} = {json.dumps(page.relative_to(ROOT).as_posix())}}}"


def copy(files: set[Path], directory: Path) -> None:
    for file in files:
        destination = directory / file.relative_to(ROOT)
        destination.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, destination)


def main() -> None:
    files = linked_files()
    settings = (HERE / "zensical.toml").read_text(encoding="utf-8")
    shutil.rmtree(WORK, ignore_errors=True)
    copy(files, WORK / "pages")
    shutil.copy(HERE / "site.css", WORK / "pages")
    (WORK / "zensical.toml").write_text(f"[project]\nnav = {navigation()}\n{settings}", encoding="utf-8")

    build = subprocess.run([sys.executable, "-m", "zensical", "build", "--strict"], cwd=WORK, check=False)
    if build.returncode != 0:
        sys.exit(build.returncode)
    copy(files, WORK / "site")  # llms.txt links to the Markdown


if __name__ == "__main__":
    main()
