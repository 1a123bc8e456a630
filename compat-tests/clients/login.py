"""The settings with which the loads on librdkafka log in. `Login.environment` in rig/security.py sets the variable."""

import json
import os

LOGIN = json.loads(os.environ.get("LIBRDKAFKA_LOGIN", "{}"))
