"""What a check's processes inherit."""

import os
import unittest
from unittest.mock import patch

from rig.environment import own_environment


class OwnEnvironment(unittest.TestCase):
    def test_a_check_sees_no_option_and_leaves_nothing_behind(self):
        given = {"KAFKA_SOURCE": "kafka", "PATH": "/bin"}
        with patch.dict(os.environ, given, clear=True):
            with self.assertRaises(RuntimeError), own_environment():
                self.assertEqual(dict(os.environ), {"PATH": "/bin"})
                os.environ.update(PATH="/sbin", DOCKER_HOST="gone")
                raise RuntimeError
            self.assertEqual(dict(os.environ), given)
