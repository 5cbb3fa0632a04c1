"""docs/reference/checks.md has every check, under its group, and no other."""

from __future__ import annotations

import re
from pathlib import Path

from picluster.monitoring.doctor.checks import all_checks

PAGE = Path(__file__).parents[3] / "docs/reference/checks.md"


def test_the_page_has_every_check_in_its_order() -> None:
    rows = re.findall(r"(?m)^\| \*\*(.+?)\*\* \| (.+) \|$", PAGE.read_text(encoding="utf-8"))
    listed = [(group, name) for group, names in rows for name in names.split(", ")]
    assert listed == [(check.group, check.name) for check in all_checks()]
