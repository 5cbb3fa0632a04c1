"""docs/reference/commands.md is generated from the help texts. After changing one: pytest tests/cli --rewrite-verbs"""

import importlib
import inspect
import re
from pathlib import Path

from picluster.cli.verbs import GROUPS, VERBS, module_of

ROOT = Path(__file__).parents[2]
PAGE = ROOT / "docs/reference/commands.md"
TITLE = """# Commands

`picluster VERB --help` has every option; `picluster docs PAGE` shows a page of this manual.
"""


def described(verb: str) -> str:
    """What a verb's module says of it, and the pages that this names."""
    told = inspect.getdoc(importlib.import_module(module_of(verb))) or ""
    pages = dict.fromkeys(re.findall(r"(?:docs/)?((?:[a-z]+/)?[a-z-]+\.md)", told))
    links = ", ".join(f"[{Path(page).stem}]({'../../' if page == 'hardware.md' else '../'}{page})" for page in pages)
    more = f"\nMore: {links}\n" if pages else ""
    return f"\n### {verb}\n\n```text\n{told}\n```\n{more}"


def page() -> str:
    groups: dict[str, list[str]] = {}
    for verb in VERBS:
        groups.setdefault(GROUPS.get(verb, "") or list(groups)[-1], []).append(verb)
    parts = [TITLE]
    for heading, verbs in groups.items():
        rows = [f"| [{verb}](#{verb}) | {VERBS[verb]} |\n" for verb in verbs]
        parts += [f"\n## {heading}\n\n| | |\n|---|---|\n", *rows, *map(described, verbs)]
    return "".join(parts)


def test_the_page_of_verbs_is_the_programs_own_help(request):
    if request.config.getoption("--rewrite-verbs", default=False):
        PAGE.write_text(page(), encoding="utf-8")
    assert PAGE.read_text(encoding="utf-8") == page()
