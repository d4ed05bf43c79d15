"""Lets these tests use the helpers of Tests/Interop."""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "Interop"))
sys.dont_write_bytecode = True
