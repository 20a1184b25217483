"""Runs a shell command in the foreground of a new terminal, and types at it.

The arguments are the command, and pairs of a text to wait for and the keys to type then. The keys may be preceded by
`pause`. Prints the screen, and exits as the command does.
"""

import os
import pty
import signal
import sys
import time

PAUSE_SECONDS = 7
TIMEOUT_SECONDS = 200

_, command, *dialogue = sys.argv
child, terminal = pty.fork()
if child == 0:
    os.execvp("bash", ["bash", "-c", command])

# Closing the terminal then ends the command.
signal.alarm(TIMEOUT_SECONDS)
unanswered = b""
while True:
    try:
        text = os.read(terminal, 4096)
    except OSError:
        break
    os.write(1, text.replace(b"\r", b""))

    unanswered += text
    if dialogue and dialogue[0].encode() in unanswered:
        _, keys, *dialogue = dialogue
        unanswered = b""
        if keys.startswith("pause"):
            time.sleep(PAUSE_SECONDS)
        os.write(terminal, keys.replace("pause", "", 1).encode())

sys.exit(os.WEXITSTATUS(os.waitpid(child, 0)[1]))
