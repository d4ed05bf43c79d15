"""Where the chart is, and the programs that dev/install-chart-tools.sh has installed."""

from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "container/helm"
# The chart of each release, from `helm package`.
RELEASED_CHARTS = sorted(ROOT.glob("Tests/Chart/released/*.tgz"))
each_released_chart = pytest.mark.parametrize("released", RELEASED_CHARTS, ids=lambda path: path.stem)


def tool(package, name):
    path = ROOT / ".build-image/chart" / package / "bin" / name
    if not path.exists():
        pytest.skip(f"no {name}: run dev/install-chart-tools.sh {package}")
    return path
