"""The adapter's failures, by what they mean for the gang and the engine."""


class ConfigError(Exception):
    """The configuration or the template is invalid, so a retry would fail too."""


class Refused(Exception):
    """The request cannot be served. The engine is idle, and stays warm."""


class EngineFailed(Exception):
    """The engine's state is unknown. It is killed, and the gang is retried."""


class JobFailed(EngineFailed):
    """The engine reports that the job has ended with an error, which may be a crash of its workers."""


class MemberLost(EngineFailed):
    """The failure began on another member of the gang."""


class UsageError(EngineFailed):
    """The engine has exited with code 2, as argparse and click do for an invalid command line."""
