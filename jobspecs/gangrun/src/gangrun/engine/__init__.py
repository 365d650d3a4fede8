"""Serves an inference engine with an HTTP API as a gangd runner. The command is `gangrun-engine`; see docs/guides/engines.md."""
