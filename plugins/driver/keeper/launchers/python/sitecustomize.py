"""Installs gangd's support for launchers and bytecode, and then runs any sitecustomize module that this one hides.

Every Python process of a gang runs this file, so it must be valid in any version of Python.
"""

import os
import sys

try:
    if sys.hexversion >= 0x03080000:
        __import__("gangd_launchers").install()
        if sys.prefix != sys.base_prefix:
            __import__("gangd_bytecode").install()
finally:
    sys.path.remove(os.path.dirname(__file__))

# Python 2 clears the globals of a module that has no references left.
this_module = sys.modules.pop("sitecustomize")
try:
    # Python ignores the ImportError if there is no other module of this name.
    __import__("sitecustomize")
finally:
    # Before Python 3.10, the importer of archives fails unless it finds an entry to delete.
    sys.modules.setdefault("sitecustomize", this_module)
