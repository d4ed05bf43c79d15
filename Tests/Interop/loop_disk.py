"""File systems on loop devices, for tests that fill them or cut their power."""

import ctypes
import fcntl
import os
import subprocess

import pytest

import harness

EXT4_IOC_SHUTDOWN = 0x8004587D
NO_LOG_FLUSH = 2


class LoopDisk:
    """A file system in a file."""

    def __init__(self, folder, megabytes, kind="ext4", options=()):
        self.options = ",".join(["loop", *options])
        self.image, self.mount = folder / "disk.img", folder / "mnt"
        self.mount.mkdir()
        with open(self.image, "wb") as file:
            file.truncate(megabytes << 20)
        subprocess.run([f"mkfs.{kind}", "-q", str(self.image)], check=True, stdout=subprocess.DEVNULL)
        self.attach()

    def attach(self):
        done = subprocess.run(["mount", "-o", self.options, str(self.image), str(self.mount)], capture_output=True, text=True)
        if done.returncode != 0:
            pytest.skip(f"no loop devices here: {done.stderr.strip()}")

    def cut_power(self):
        """Ends the file system as a power failure does: data that was not synced is lost."""
        handle = os.open(self.mount, os.O_RDONLY)
        try:
            fcntl.ioctl(handle, EXT4_IOC_SHUTDOWN, ctypes.c_uint32(NO_LOG_FLUSH))
        finally:
            os.close(handle)

    def detach(self):
        # On a busy machine, the system may still be closing the files of a killed member.
        harness.wait_for(lambda: not self.mount.is_mount() or subprocess.run(["umount", str(self.mount)]).returncode == 0)
        # A mount namespace that another test has made meanwhile has a copy of the mount, so the next mount would get the dead file
        # system again. Removing the mount point ends all copies.
        self.mount.rmdir()
        self.mount.mkdir()
