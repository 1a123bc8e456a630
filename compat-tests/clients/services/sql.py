"""Runs each argument as a statement on service.db, and prints the rows."""

import sqlite3
import sys

database = sqlite3.connect("service.db", timeout=60, isolation_level=None)
for statement in sys.argv[1:]:
    for row in database.execute(statement):
        print(*row, sep="|")
