"""Turns the pages in docs, which are written to be read on GitHub, into the input of Zensical.

The site has the pages that the tables of docs/README.md list. With --watch, the copy follows each change.
"""

import json
import os
import re
import sys
import time
import tomllib
from pathlib import Path

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parents[1]
DOCS = REPOSITORY / "docs"
BIN = REPOSITORY / "bin"
SETTINGS = (HERE / "zensical.toml").read_text(encoding="utf-8")
PROJECT = tomllib.loads(SETTINGS)["project"]
OUTPUT = BIN / PROJECT["docs_dir"]

# The pages in these folders are for contributors. They stay in the repository, unless docs/README.md lists them.
OPTIONAL = (DOCS / "evidence", DOCS / "internals")
MERMAID = DOCS / "assets/mermaid.min.js"
ASSETS = {MERMAID: BIN / "tools/site/mermaid.min.js", DOCS / "assets/site.css": HERE / "site.css"}
IMAGES = (".png", ".svg")

# Matches a relative link. It also matches code, so that a link inside code is left alone.
CODE_OR_LINK = re.compile(r"(?s)(`+).*?\1|\]\((?P<path>[^)#:\s]+)(?P<anchor>#[^)]*)?\)")
# Matches a table row that begins with a link to a page.
PAGE_ROW = re.compile(r"(?m)^\| \[(.+?)\]\(([^)#]+\.md)\)")


def read_sections():
    """Returns the titles and paths of the pages in each section of docs/README.md."""
    sections = (DOCS / "README.md").read_text(encoding="utf-8").split("\n## ")[1:]
    return {text.partition("\n")[0]: rows for text in sections if (rows := PAGE_ROW.findall(text))}


def format_navigation(sections):
    """Returns the navigation as TOML, whose strings are those of JSON."""
    lines = ['Overview = "README.md"']
    for heading, rows in sections.items():
        entries = ", ".join(f"{{ {json.dumps(title)} = {json.dumps(path)} }}" for title, path in rows)
        lines.append(f"{json.dumps(heading)} = [{entries}]")
    return "".join(f"\n[[project.nav]]\n{line}\n" for line in lines)


def convert(page, pages, images, problems):
    """Returns the text of a page for the site, and adds its images to images.

    A link whose target is not on the site points to the repository. Zensical checks the anchors of the other links.
    """

    def rewrite(match):
        if not match["path"]:
            return match[0]
        target = (page.parent / match["path"]).resolve()
        if not (target.exists() and target.is_relative_to(REPOSITORY)):
            problems.append(f"{page.relative_to(REPOSITORY)} links to {match['path']}, which does not exist")
            return match[0]
        if target.suffix in IMAGES and target.is_relative_to(DOCS):
            images.add(target)
        if target in pages or target in images:
            return match[0]
        kind = "tree" if target.is_dir() else "blob"
        return f"]({PROJECT['repo_url']}/{kind}/main/{target.relative_to(REPOSITORY).as_posix()}{match['anchor'] or ''})"

    text = CODE_OR_LINK.sub(rewrite, page.read_text(encoding="utf-8"))
    if "```mermaid" in text:  # Without this, the theme would fetch Mermaid from another site.
        text += f'\n<script src="{os.path.relpath(MERMAID, page.parent)}"></script>\n'
    return text


def write_changed(path, content):
    """Leaves an unchanged file alone, because Zensical's server builds again after each write."""
    if not path.exists() or path.read_bytes() != content:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)


def copy_pages():
    """Brings the input of Zensical up to date, and returns the problems of the pages."""
    sections = read_sections()
    found = set(DOCS.rglob("*.md"))
    pages = found & {DOCS / "README.md", *(DOCS / path for rows in sections.values() for _, path in rows)}
    problems = [
        f"docs/README.md does not list {page.relative_to(DOCS)}"
        for page in sorted(found - pages)
        if not any(page.is_relative_to(folder) for folder in OPTIONAL)
    ]
    images = set()
    files = {page: convert(page, pages, images, problems).encode() for page in sorted(pages)}
    files |= {image: image.read_bytes() for image in images}
    files |= {name: source.read_bytes() for name, source in ASSETS.items()}

    for name, content in files.items():
        write_changed(OUTPUT / name.relative_to(DOCS), content)
    for copy in list(OUTPUT.rglob("*")):
        if copy.is_file() and DOCS / copy.relative_to(OUTPUT) not in files:
            copy.unlink()
    write_changed(BIN / "zensical.toml", (SETTINGS + format_navigation(sections)).encode())
    return problems


def watch():
    reported = []
    while True:
        try:
            problems = copy_pages()
        except FileNotFoundError:  # An editor is replacing a page.
            problems = reported
        for problem in problems:
            if problem not in reported:
                print(problem, file=sys.stderr)
        reported = problems
        time.sleep(1)


if __name__ == "__main__":
    if sys.argv[1:] == ["--watch"]:
        watch()
    sys.exit("\n".join(copy_pages()) or 0)
