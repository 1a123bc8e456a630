"""Tests of the choice of ports."""

import socket
import subprocess
import sys
import unittest

from rig import software
from rig.broker import free_ports


class FreePorts(unittest.TestCase):
    def test_the_system_gives_them_to_nobody_else(self):
        ports = set(free_ports(100))
        for _ in range(2000):
            with socket.create_server(("127.0.0.1", 0)) as other:
                self.assertNotIn(other.getsockname()[1], ports)

    def test_another_check_gets_none_of_them(self):
        ports = set(free_ports(100))
        code = "from rig.broker import free_ports\nfor _ in range(20): print(*free_ports(100))"
        others = subprocess.check_output([sys.executable, "-c", code], cwd=software.HERE, text=True).split()
        self.assertEqual(len(others), 2000)
        self.assertEqual(ports & set(map(int, others)), set())
