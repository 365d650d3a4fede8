"""The package's version, which ends with a digest of its code.

pip skips a wheel or a git URL whose version is already installed, so two builds with different code must differ in version.
"""

import hashlib
from pathlib import Path

RELEASE = "1.4.0"


def compute_version() -> str:
    package = Path(__file__).parent
    is_bundle = package.is_file()  # gangrun.py, which holds all modules
    files = [package] if is_bundle else sorted(package.rglob("*.py"))
    digest = hashlib.sha256()
    for file in files:
        digest.update(file.relative_to(package).as_posix().encode())
        digest.update(hashlib.sha256(file.read_bytes()).digest())
    # Without the letter, pip would normalize a digest that has only digits.
    return f"{RELEASE}+h{digest.hexdigest()[:12]}"
