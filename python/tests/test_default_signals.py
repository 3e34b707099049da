"""The children of tests have default signals."""

import signal
import subprocess
import sys
import unittest
from pathlib import Path

PARENT = """
import signal, subprocess, sys
number = int(sys.argv[1])
signal.signal(number, signal.SIG_IGN)
signal.pthread_sigmask(signal.SIG_BLOCK, [number])
import tests
child = subprocess.Popen(["cat"], stdin=subprocess.PIPE)
child.send_signal(number)
child.communicate()
print(child.returncode)
"""


@unittest.skipIf(sys.platform == "win32", "needs the signals of Unix")
class DefaultSignals(unittest.TestCase):
    def test_a_child_obeys_a_signal_that_was_ignored_and_blocked_when_the_tests_started(self) -> None:
        for number in signal.SIGHUP, signal.SIGINT, signal.SIGTERM:
            command = [sys.executable, "-c", PARENT, str(number.value)]
            exit_code = subprocess.check_output(command, cwd=Path(__file__).parents[1])
            self.assertEqual(int(exit_code), -number)
