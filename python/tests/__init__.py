from . import default_signals

default_signals.restore()
