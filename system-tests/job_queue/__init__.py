"""System tests of the Python job queue. `concurrency` and `restarts` take the path of the binary."""
