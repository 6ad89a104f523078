"""The build backend of the repository's root: Hatchling, which works on the package in this folder."""

import os

from hatchling.build import *  # The hooks that it offers depend on the installer.

os.chdir(os.path.dirname(__file__))
