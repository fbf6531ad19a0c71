"""The prompt of `odradek sql`: history, and completion of keywords, topics and columns.

Invariant: a statement that fails or is interrupted does not end the prompt.
"""

import os
import re
import sys
from collections.abc import Callable
from pathlib import Path

from prompt_toolkit import PromptSession
from prompt_toolkit.completion import WordCompleter
from prompt_toolkit.history import FileHistory, History, InMemoryHistory

from odradek.io.base.errors import Failed
from odradek.io.client.errors import ClientError
from odradek.io.tools.sql.engine import Session
from odradek.io.tools.values.shapes import META, identifier

WORD = re.compile(r'"[^"\s]*|\w+')


def converse(session: Session, show: Callable[[str], object]) -> None:
    """Run the interactive prompt: read statements and pass each to `show`, until the input ends."""
    rows = session.database.execute("select keyword_name, keyword_category from duckdb_keywords()").fetchall()
    reserved = [word for word, category in rows if category == "reserved"]
    topics = session.topics()

    def words() -> list[str]:
        names = [*topics, *(name for fields in session.fields_seen.values() for name in fields), *META]
        plain = {name for name in names if re.fullmatch(r"[A-Za-z_]\w*", name) and name.lower() not in reserved}
        quoted = [name if name in plain else identifier(name) for name in names if name.isprintable()]
        return list(dict.fromkeys([*quoted, "latest", *reserved]))

    completer = WordCompleter(words, ignore_case=True, pattern=WORD)
    prompt: PromptSession[str] = PromptSession(history=_history(), completer=completer, complete_while_typing=False)
    print("End a statement with ; and the session with Ctrl-D.  `show tables;` lists the topics.", file=sys.stderr)
    text = ""
    while True:
        try:
            text += prompt.prompt(" ..> " if text.strip() else "sql> ") + "\n"
            if text.strip().rstrip(";") in ("exit", "quit"):
                return
            if not text.rstrip().endswith(";"):
                continue
            show(text)
        except EOFError:
            return
        except KeyboardInterrupt:
            session.stop("interrupted")
        except (Failed, ClientError) as error:
            print(error, file=sys.stderr)
        text = ""


def _history() -> History:
    """Return the history of the prompt, kept in a file or, if that cannot be created, in memory. Only the user may read
    the file, because statements can contain values of records."""
    try:
        path = Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local/state") / "odradek/sql-history"
        path.parent.mkdir(parents=True, exist_ok=True)
        os.close(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600))
    except OSError, RuntimeError:
        return InMemoryHistory()
    return FileHistory(path)
