"""Every link between the pages of the manual leads somewhere, and so does every message that names a heading."""

import re
from pathlib import Path

import pytest

from picluster import __version__
from picluster.cli.docs import find_manual_pages

ROOT = Path(__file__).parents[1]
PAGES = sorted((*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md")))
CONTRIBUTOR_PAGES = set((ROOT / "docs/project").glob("*.md"))
OWNER_PAGES = set((ROOT / "docs").glob("*/*.md")) - CONTRIBUTOR_PAGES


def headings(page):
    """As links name them: in small letters, without punctuation, hyphens for blanks."""
    found = re.findall(r"^#+ (.+)$", page.read_text(encoding="utf-8"), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in found}


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_links_lead_somewhere(page):
    for link in re.findall(r"\]\(([^)\s]+)\)", page.read_text(encoding="utf-8")):
        if link.startswith(("http://", "https://")):
            continue
        path, _, heading = link.partition("#")
        target = (page.parent / path).resolve() if path else page
        assert target.exists(), f"{page.name} links to {link}"
        assert not heading or heading in headings(target), f"{page.name}: {target.name} has no heading #{heading}"


def test_every_page_has_a_name_of_its_own():
    assert sorted(find_manual_pages()) == sorted(["hardware", "changelog", *(page.stem for page in OWNER_PAGES)])


def test_the_table_of_contents_lists_every_page():
    listed = re.findall(r"\]\(([a-z]+/[a-z-]+\.md)\)", (ROOT / "docs/README.md").read_text(encoding="utf-8"))
    assert {ROOT / "docs" / name for name in listed} - CONTRIBUTOR_PAGES == OWNER_PAGES


def test_the_guide_for_contributors_lists_their_pages():
    listed = re.findall(r"\]\((docs/project/[a-z-]+\.md)\)", (ROOT / "CONTRIBUTING.md").read_text(encoding="utf-8"))
    assert {ROOT / name for name in listed} == CONTRIBUTOR_PAGES


def test_only_the_changelog_and_the_upgrade_guide_name_old_releases():
    """Two pages for maintainers are exempt, since they describe the code and the checks for those releases."""
    releases = re.findall(r"(?m)^## (\d+\.\d+\.\d+)", (ROOT / "CHANGELOG.md").read_text(encoding="utf-8"))
    old = "|".join(re.escape(release) for release in releases if release != __version__)
    naming = {page for page in PAGES if re.search(rf"(?<![\d.])({old})(?!\.?\d)", page.read_text(encoding="utf-8"))}
    exempt = {ROOT / "docs/project/architecture.md", ROOT / "docs/project/releasing.md"}
    assert naming - exempt == {ROOT / "CHANGELOG.md", ROOT / "docs/guides/upgrade.md"}


def test_messages_name_headings_that_are_there():
    """As in "`picluster docs provisioning`, Process priority"."""
    source = "\n".join(path.read_text(encoding="utf-8") for path in (ROOT / "picluster").rglob("*.py"))
    named = re.findall(r"`picluster docs ([a-z-]+)`, ([A-Z][\w ]*\w)", source)
    assert named
    for name, heading in named:
        assert heading.lower().replace(" ", "-") in headings(find_manual_pages()[name]), f"{name}.md has no {heading}"


def test_the_source_names_pages_that_are_there():
    files = [file for pattern in ("*.py", "*.service") for file in (ROOT / "picluster").rglob(pattern)]
    source = "\n".join(file.read_text(encoding="utf-8") for file in files)
    named = set(re.findall(r"(?<!/)docs/[a-z]+/[a-z-]+\.md", source))
    assert named
    assert [name for name in named if not (ROOT / name).exists()] == []
