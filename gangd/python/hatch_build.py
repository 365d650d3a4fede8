"""Compiles the gangd command into the wheel. The root pyproject.toml refers to this file.

GOOS and GOARCH select the platform, and GANGD_BUILD_VERSION replaces the version that .tools/version prints.
"""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

ROOT = Path(__file__).resolve().parents[2]

# A binary without cgo needs no C library on Linux. Go 1.26 supports macOS 12 and newer.
PLATFORM_TAGS = {
    "linux/amd64": "manylinux_2_17_x86_64.musllinux_1_1_x86_64",
    "linux/arm64": "manylinux_2_17_aarch64.musllinux_1_1_aarch64",
    "darwin/amd64": "macosx_12_0_x86_64",
    "darwin/arm64": "macosx_12_0_arm64",
}


def output_of(*command: str) -> str:
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def binary_version() -> str:
    """Return the version of the binary. hatchling normalizes it for the wheel: 0.6.0-dev becomes 0.6.0.dev0."""
    return os.environ.get("GANGD_BUILD_VERSION") or output_of("sh", ".tools/version")


class BinaryHook(BuildHookInterface):
    """Adds the binary to the wheel's scripts, which installers put on PATH."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if not shutil.which("go"):
            raise SystemExit("Building gangd from source needs Go 1.26 or newer on PATH. Install Go, or a wheel from make dist.")
        platform = "/".join(output_of("go", "env", "GOOS", "GOARCH").split())
        if platform not in PLATFORM_TAGS:
            raise SystemExit(f"gangd has no wheel for {platform}, only for {', '.join(PLATFORM_TAGS)}.")
        self.directory_of_binary = tempfile.TemporaryDirectory()
        binary = os.path.join(self.directory_of_binary.name, "gangd")
        # With -trimpath, a build in another directory, such as pip's clone, reuses Go's build cache.
        linker_flags = f"-s -w -X main.version={binary_version()}"
        build = ["go", "build", "-buildvcs=false", "-trimpath", "-ldflags", linker_flags, "-o", binary, "./gangd"]
        subprocess.run(build, cwd=ROOT, env={**os.environ, "CGO_ENABLED": "0", "GOWORK": "off"}, check=True)
        build_data["shared_scripts"] = {binary: "gangd"}
        build_data["tag"] = "py3-none-" + PLATFORM_TAGS[platform]
        build_data["pure_python"] = False

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self.directory_of_binary.cleanup()
