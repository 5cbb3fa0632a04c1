"""docs/help/doctor.md has every check, under its group, and no other."""

from __future__ import annotations

import re
from pathlib import Path

from picluster.monitoring.doctor.checks import all_checks

PAGE = Path(__file__).parents[3] / "docs/help/doctor.md"


def test_the_page_has_every_check_in_its_order() -> None:
    group, listed = "", []
    for line in PAGE.read_text(encoding="utf-8").splitlines():
        if heading := re.fullmatch(r"### (.+)", line):
            group = heading[1].lower()
        elif row := re.match(r"\| \*\*(.+?)\*\* \|", line):
            listed.append((group, row[1]))
    assert listed == [(check.group, check.name) for check in all_checks()]
