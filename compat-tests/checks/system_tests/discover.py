"""Prints the version that Kafka's tests expect, and their cases, as JSON. Runs with ducktape's interpreter, in Kafka's `tests/`."""

import inspect
import json
import logging
import os

from ducktape.tests.loader import TestLoader
from ducktape.tests.session import SessionContext
from kafkatest.version import DEV_VERSION

logging.disable(logging.WARNING)
loader = TestLoader(SessionContext(session_id="", results_dir=os.devnull), logging.getLogger())
cases = [{
    "file": os.path.relpath(case.file),
    "method": f"{case.cls_name}.{case.function_name}",
    "parameters": case.injected_args or {},
    "kerberos_defaults": [name for name, parameter in inspect.signature(case.function).parameters.items()
                          if parameter.default == "GSSAPI" and name not in (case.injected_args or {})],
    "hosts": case.cluster_use_metadata.get("num_nodes", 12),
    "disabled": case.ignore,
} for case in loader.load(["kafkatest/tests", "kafkatest/sanity_checks"])]
print(json.dumps({"version": str(DEV_VERSION), "cases": cases}))
