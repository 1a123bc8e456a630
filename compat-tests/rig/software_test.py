"""What becomes of a step whose tools are missing."""

import contextlib
import io
import unittest
from unittest.mock import patch

from rig import software
from rig.steps import run_steps


def outcome(*commands, platform="linux", user=1000, installed=("apt-get",), ci=""):
    """The counts and the output of a step that needs the commands, and the last program that it started."""
    def step():
        software.need(*commands)

    with (patch("sys.platform", platform), patch("os.geteuid", lambda: user), patch("shutil.which", lambda name: name in installed),
          patch.dict("os.environ", CI=ci), patch("rig.software.sh") as sh, contextlib.redirect_stdout(io.StringIO()) as output):
        return run_steps([step]), output.getvalue(), sh.call_args and sh.call_args.args[0]


class MissingTools(unittest.TestCase):
    def test_root_on_debian_installs_them(self):
        counts, _, command = outcome("mvn", user=0)
        self.assertEqual((counts, command[:2], command[-1]), ((1, 0, 0), ["apt-get", "install"], "maven"))

    def test_others_get_the_command(self):
        skipped = (0, 0, 1), "skip  step: needs mvn, kcat; on Debian or Ubuntu: sudo apt-get install maven kcat\n", None
        self.assertEqual(outcome("mvn", "kcat"), skipped)
        self.assertEqual(outcome("mvn", "kcat", user=0, installed=()), skipped)

    def test_macos_has_homebrew_but_not_all_tools(self):
        self.assertIn("brew install maven", outcome("mvn", platform="darwin")[1])
        self.assertIn("on Linux", outcome("strace", platform="darwin")[1])

    def test_ci_skips_nothing(self):
        self.assertEqual(outcome("mvn", ci="true")[0], (0, 1, 0))
