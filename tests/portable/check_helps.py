"""On a real macOS or Windows, checks that every command loads: python -m tests.portable.check_helps"""

import os
import sys
from pathlib import Path

from tests.portable.checks import System, check_helps

if __name__ == "__main__":
    check_helps(System({"darwin": "macOS", "win32": "Windows"}[sys.platform], [sys.executable], dict(os.environ), Path()))
    print("every command shows its help")
