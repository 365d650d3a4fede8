"""The package gangrun in one file, to be copied beside a script. It is generated from jobspecs/gangrun."""

from __future__ import annotations

import importlib.abc
import importlib.machinery
import importlib.util
import sys

_SOURCES: dict[str, str] = {}  # by path within the package


class _Importer(importlib.abc.SourceLoader):
    """Imports from _SOURCES as if this file were the package's directory."""

    def find_spec(self, name: str, path: object, target: object = None) -> importlib.machinery.ModuleSpec | None:
        return importlib.util.spec_from_loader(name, self) if name.startswith(f"{__name__}.") else None

    def get_filename(self, name: str) -> str:
        stem = name[len(__name__):].replace(".", "/")
        for path in (f"{stem}.py", f"{stem}/__init__.py"):
            if path[1:] in _SOURCES:
                return __file__ + path
        raise ModuleNotFoundError(f"{__file__} has no module {name}: delete that copy, and install gangrun with pip", name=name)

    def get_data(self, path: str) -> bytes:
        return _SOURCES[path[len(__file__) + 1:]].encode()


__package__ = __name__
__path__ = __spec__.submodule_search_locations = []
sys.meta_path.insert(0, _Importer())
