"""Puts the binary WHEEL_BINARY into the wheel, and tags the wheel with the platform WHEEL_PLATFORM.

packages/build sets both variables. Without them, the wheel has no binary and needs MOLDAU_BINARY.
"""

import os
from pathlib import Path

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class BinaryHook(BuildHookInterface):
    def initialize(self, version, build_data):
        if binary := os.environ.get("WHEEL_BINARY"):
            build_data["force_include"][binary] = f"moldau/bin/{Path(binary).name}"
            build_data["tag"] = f"py3-none-{os.environ['WHEEL_PLATFORM']}"
            build_data["pure_python"] = False
