"""The shipped program has the functions of an ordinary call side by side. The linker ignores names that no longer exist."""

import subprocess
from pathlib import Path

import harness
from support import ROOT


def test_the_list_of_functions_is_current_and_used():
    listed = (ROOT / "container/function-order.txt").read_text().splitlines()[1:]
    table = subprocess.check_output(["nm", "--defined-only", Path(harness.OURS).with_name("etcd.symbols")], text=True)
    addresses = {line.split()[-1]: int(line.split()[0], 16) for line in table.splitlines()}
    found = sorted(addresses[name] for name in listed if name in addresses)
    assert len(found) > 0.8 * len(listed), "run `make function-order`"
    assert found[len(found) * 9 // 10] - found[0] < 4 << 20
