# It refuses a Python that is too old.
import rig  # noqa: F401
