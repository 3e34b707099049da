"""Gives the children of tests default signals, whoever starts the tests. `system-tests/launcher.py` uses this file too.

A child inherits ignored and blocked signals. `nohup` ignores SIGHUP, and `&` in a script ignores SIGINT and SIGQUIT.
"""

import signal
import sys


def restore() -> None:
    """Ends the ignoring and blocking of signals. Call it in the main thread, before other threads start."""
    if sys.platform == "win32":
        return

    # Python itself ignores these two, and `subprocess` resets them in each child.
    for number in signal.valid_signals() - {signal.SIGPIPE, signal.SIGXFSZ}:
        if signal.getsignal(number) != signal.SIG_IGN:
            continue
        if number == signal.SIGHUP:
            # This process still survives a hangup. In a child, exec resets the handler to the default.
            signal.signal(number, lambda *_: None)
        elif number == signal.SIGINT:
            signal.signal(number, signal.default_int_handler)
        else:
            signal.signal(number, signal.SIG_DFL)

    signal.pthread_sigmask(signal.SIG_SETMASK, [])
