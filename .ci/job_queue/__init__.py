"""Long checks of the Python job queue. `crowd` and `restarts` take the path of the binary."""
