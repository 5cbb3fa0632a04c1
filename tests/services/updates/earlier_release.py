"""The units and stamps that the planner of release 0.3.0 (f1050b3e) wrote for `COPIED` of `test_changes.py`."""

import json
from pathlib import Path

INSTALLED_BY_0_3 = json.loads(Path(__file__).with_name("installed-0.3.0.json").read_text(encoding="utf-8"))
