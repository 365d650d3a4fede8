"""Lets an adapter change a launcher's options after the launcher has parsed them."""

from __future__ import annotations

import argparse
import importlib
import os
from collections.abc import Callable
from typing import Any

from .gang import OUTER_LAUNCHER


class Options:
    """A launcher's parsed command line. Adapters assign to the attributes of `values`."""

    def __init__(self, values: argparse.Namespace, parse_again: Callable[[argparse.Namespace], argparse.Namespace]) -> None:
        self.values = values
        self._parse_again = parse_again

    def given(self, *names: str) -> set[str]:
        """Returns the options among names that are on the command line. It does not work for a subcommand's options."""
        absent = object()
        # argparse applies no default to an attribute that already exists.
        parsed = self._parse_again(argparse.Namespace(**dict.fromkeys(names, absent)))
        return {name for name in names if getattr(parsed, name) is not absent}


def intercept(adapter_name: str) -> None:
    """Calls an adapter's `adapt` once, for the first parser that has the adapter's `MARKER` among its options."""
    adapter = importlib.import_module("." + adapter_name, __package__)
    parser_class: Any = argparse.ArgumentParser
    original = parser_class.parse_args

    def parse_args(parser: argparse.ArgumentParser, args: Any = None, namespace: Any = None) -> argparse.Namespace:
        values = original(parser, args, namespace)
        if hasattr(values, adapter.MARKER):
            parser_class.parse_args = original
            adapter.adapt(Options(values, lambda into: original(parser, args, into)))
            os.environ[OUTER_LAUNCHER] = "1"
        return values

    parser_class.parse_args = parse_args
