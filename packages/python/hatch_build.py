"""Puts the binary into the wheel, and tags the wheel with its platform.

For a release, packages/build names both in WHEEL_BINARY and WHEEL_PLATFORM. Otherwise the binary is compiled for this
machine, with the installed Go.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class BinaryHook(BuildHookInterface[Any]):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        build_data["pure_python"] = False
        if binary := os.environ.get("WHEEL_BINARY"):
            build_data["force_include"][binary] = f"moldau/bin/{Path(binary).name}"
            build_data["tag"] = f"py3-none-{os.environ['WHEEL_PLATFORM']}"
            return

        go = shutil.which("go")
        if not go:
            sys.exit("Go is missing. Moldau is compiled on this machine, so install Go from https://go.dev/dl first.")
        package = Path(self.root)
        folder = "src/moldau/bin"  # An editable installation finds the binary there, too.
        status = subprocess.call([go, "run", "./packages/compile", package / folder], cwd=package.parents[1])
        if status != 0:
            sys.exit(status)
        build_data["artifacts"].append(f"/{folder}/*")
        build_data["infer_tag"] = True
