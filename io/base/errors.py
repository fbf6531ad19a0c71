"""The two errors that end a command with one line of text, and the error of a file that another program holds."""


class Usage(Exception):
    """The command line is invalid; the text says why."""


class Failed(Exception):
    """The command failed; the text is one line."""


def reason(error: OSError) -> str:
    """The text of an operating system's error, without its number."""
    if isinstance(error, TimeoutError):
        return "no response in time"
    return (error.strerror or str(error) or type(error).__name__).lower()


class FileHeld(OSError):
    """Another program has a file open in a way that forbids this call, as virus scanners do on Windows. The call has
    changed nothing, and can be repeated."""
