"""Show this version's manual.

    picluster docs              list the pages by purpose, with their titles
    picluster docs backup       show one page; its path in the repository works too
    picluster docs changelog    show what is new, and what to know before an upgrade

On a terminal, a page opens in your pager (PAGER).
"""

from __future__ import annotations

import sys
from pathlib import Path

from picluster.cli.verbs import format_sections
from picluster.core.console.command import Command
from picluster.core.console.options import Completion, Options, word
from picluster.core.portable.bundled import find_bundled_path
from picluster.errors import PiclusterError
from picluster.inventory.value_reader import suggest_option

SECTIONS = {
    "start": "Getting started",
    "guides": "Guides",
    "help": "When something is wrong",
    "concepts": "How it works",
    "reference": "Reference",
}
"""The folders of docs/ and their headings, in reading order."""
TOP_LEVEL_PAGES = {"start": "hardware.md", "reference": "CHANGELOG.md"}
"""The pages outside docs/, by the folder under whose heading they are listed."""
CONTRIBUTOR_PAGES = ("architecture", "benchmarks", "lab", "protocol", "releasing", "tested", "wire")
"""The pages in docs/project/. The manual links to them, but they are not installed."""


class DocsOptions(Options):
    page: str | None = word(
        "PAGE", completes=Completion.PAGES, default=None, help="the page to show, such as power (default: list all pages)"
    )


def run(options: DocsOptions) -> int:
    """Show the named page of the manual, or the table of contents if none is named.

    Raises PiclusterError if there is no such page, or if the manual is not installed, as on nodes.
    """
    page_paths = find_manual_pages()
    if not page_paths:
        raise PiclusterError("the manual is not installed on nodes; read it on the machine where you ran `picluster up`")
    if options.page is None:
        print(format_contents())
        return 0
    name = Path(options.page.partition("#")[0]).name.removesuffix(".md").lower()
    if name in CONTRIBUTOR_PAGES:
        print(f"This page is for contributors, and is not installed. Read docs/project/{name}.md in the repository.")
        return 0
    if name not in page_paths:
        raise PiclusterError(f"there is no page {options.page}. {suggest_option(name, list(page_paths))}")
    show(page_paths[name].read_text(encoding="utf-8"))
    return 0


def find_manual_pages() -> dict[str, Path]:
    """Return the path of each page of the manual, by the page's name."""
    return {path.stem.lower(): path for folder in SECTIONS for path in list_section_pages(folder)}


def list_section_pages(folder: str) -> list[Path]:
    """Return the paths of the pages in a folder of the manual, and of the top-level page that is listed with them."""
    paths = sorted((find_bundled_path("docs") / folder).glob("*.md"))
    return [*paths, find_bundled_path(TOP_LEVEL_PAGES[folder])] if paths and folder in TOP_LEVEL_PAGES else paths


def format_contents() -> str:
    """Return the table of contents: the name and title of every page, under the heading of its folder."""
    sections = {heading: list_section_pages(folder) for folder, heading in SECTIONS.items()}
    titles = {heading: {path.stem.lower(): read_title(path) for path in paths} for heading, paths in sections.items()}
    return "\n\n".join(format_sections(titles))


def read_title(path: Path) -> str:
    """Return the heading in the first line of a Markdown file."""
    with path.open(encoding="utf-8") as file:
        return file.readline().lstrip("# ").rstrip()


def show(text: str) -> None:
    """Show the text in the user's pager (PAGER) on a terminal, and otherwise print it."""
    if sys.stdout.isatty():
        from pydoc import pager  # noqa: PLC0415  slow to import, and only a terminal needs it

        pager(text)
    else:
        print(text, end="")


COMMAND = Command(DocsOptions, run)
