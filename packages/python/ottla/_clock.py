"""The real clocks, which go on while a test has frozen the time.

freezegun replaces the functions of `time` in every module that has one of them as an attribute. It does not look inside a `partial`.
"""

import time
from functools import partial

time_ns = partial(time.time_ns)
monotonic = partial(time.monotonic)
