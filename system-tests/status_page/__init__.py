"""Tests the agent's status page in headless Chromium, against real agents.

    pip install -r system-tests/status_page/requirements.txt
    pytest system-tests/status_page --gossip target/release/gossip [--screenshots FOLDER] [-k NAME]

Chromium must be on the path. With `--screenshots`, each test saves a picture of its page when it ends.
"""
