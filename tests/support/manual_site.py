"""Hooks for MkDocs, which build the site from the pages as they are written for the repository.

MkDocs knows only what is in docs/. Each file outside that a page links to is added below `OUTSIDE`, so the site needs no
address of the repository.
"""

import logging
import posixpath
import re
from collections import Counter
from pathlib import Path

from markdown_it import MarkdownIt
from mkdocs.structure.files import File

ROOT = Path(__file__).parents[2]
OUTSIDE = "repository"
LINK = re.compile(r"(?<=\]\()(?![a-z]+:)[^)#\s]+")
COMMONMARK = MarkdownIt().enable("table")
BLOCK = re.compile(r"<(ol|ul|li|pre|table|tr)[ >]")
SECTIONS = {"start": "Get started", "guides": "Guides", "help": "Help", "concepts": "Concepts", "reference": "Reference"}


def find_site_path(path):
    """From a path in the repository. Source files get an ending by which a browser shows them."""
    if path.startswith("docs/"):
        return path.removeprefix("docs/")
    return f"{OUTSIDE}/{path}" + ("" if path.endswith(".md") else ".txt")


def resolve(page, link):
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), link))


def list_targets(page):
    return [resolve(page, link) for link in LINK.findall((ROOT / page).read_text(encoding="utf-8"))]


def on_config(config):
    """Each section has its pages in the order of the manual's table of contents."""
    listed = list(dict.fromkeys(map(find_site_path, list_targets("docs/README.md"))))

    def select(*folders):
        return [path for path in listed if path.partition("/")[0] in folders]

    sections = [{title: select(folder)} for folder, title in SECTIONS.items()]
    config.nav = [{"Contents": "README.md"}, *sections, {"The project": select("project", OUTSIDE)}]
    config.mdx_configs.setdefault("toc", {})["slugify"] = make_anchor


def make_anchor(heading, _separator):
    """As forges do, for which the links are written."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")


def on_files(files, config):
    pages = [f"docs/{file.src_uri}" for file in files.documentation_pages()]
    while pages:
        for path in list_targets(pages.pop()):
            is_outside = not path.startswith(("docs/", "../")) and (ROOT / path).is_file()
            if is_outside and files.get_file_from_path(find_site_path(path)) is None:
                files.append(File.generated(config, find_site_path(path), abs_src_path=str(ROOT / path)))
                pages += [path] if path.endswith(".md") else []


def indent_lists(markdown):
    """MkDocs does not read CommonMark: it wants the blocks in a list item indented by four, and no fences there."""
    lines = markdown.splitlines()
    for token in COMMONMARK.parse(markdown):
        if token.level == 2 and token.map and token.type in ("paragraph_open", "code_block", "fence", "table_open"):
            first, end = token.map
            if token.type in ("code_block", "fence"):
                code = [" " * 8 + line for line in token.content.splitlines()]
                lines[first:end] = code if token.type == "code_block" else ["", *code, ""]
            elif lines[first].startswith(" "):
                lines[first:end] = [" " * 4 + line.lstrip() for line in lines[first:end]]
    return "\n".join(lines)


def on_page_content(html, page, **_):
    """Warns of a page whose lists, tables or code blocks would differ from those that a forge shows."""
    shown, meant = (Counter(BLOCK.findall(text)) for text in (html, COMMONMARK.render(page.file.content_string)))
    if shown != meant:
        advice = "Put an empty line before and after each list, table and code block"
        logging.getLogger("mkdocs.hooks").warning(f"{page.file.src_uri} has {dict(shown)}, not {dict(meant)}. {advice}")


def on_page_markdown(markdown, page, **_):
    markdown = indent_lists(markdown)
    own = page.file.src_uri
    source = own.removeprefix(f"{OUTSIDE}/") if own.startswith(f"{OUTSIDE}/") else f"docs/{own}"
    folder = posixpath.dirname(f"/{own}")
    return LINK.sub(lambda link: posixpath.relpath(f"/{find_site_path(resolve(source, link[0]))}", folder), markdown)
