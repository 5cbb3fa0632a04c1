"""Finds the lines that have changed since a commit."""

import re
from collections import defaultdict

from tests.mutants.targets import ROOT
from tests.tiers.stages import git

HEADER = re.compile(r"^\+\+\+ b/(?P<path>[^\t\n]+)|^@@ \S+ \+(?P<first>\d+)(?:,(?P<count>\d+))? @@", re.MULTILINE)


def find_changed_lines(commit, checkout=ROOT):
    """Their numbers by path, for the files that Git tracks. The line before a deletion counts; moving a file does not."""
    options = ("--unified=0", "--find-renames", "--diff-filter=d", "--no-color", "--no-ext-diff", "--dst-prefix=b/")
    lines, path = defaultdict(list), ""
    for header in HEADER.finditer(git("diff", *options, commit, "--", "picluster/*.py", checkout=checkout)):
        if header["path"]:
            path = header["path"]
        else:
            first = int(header["first"])
            lines[path] += range(first, first + max(1, int(header["count"] or 1)))
    return dict(lines)
