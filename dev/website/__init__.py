"""Builds the manual's website from the repository's Markdown files, with Zensical. `make docs` runs it."""

import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


class SiteError(Exception):
    """A mistake in the pages or in the settings. Its text is for the author."""


def run(failure: str, command: list[str], folder: Path) -> None:
    """Shows the output only if the command fails."""
    try:
        subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=True)
    except OSError as error:
        raise SiteError(f"{failure}: {error}") from error
    except subprocess.CalledProcessError as error:
        raise SiteError(f"{failure}:\n{error.stdout}") from error
