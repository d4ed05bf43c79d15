import sys
from pathlib import Path

from support.browser import browser  # noqa: F401

sys.path.insert(0, str(Path(__file__).parents[1] / "Interop"))
