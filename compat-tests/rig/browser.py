"""Chromium, and the web UI in it as a person uses it who has only a keyboard."""

import base64
import json
import os
import re
import shutil
import subprocess
import time
import urllib.error
import urllib.request
from pathlib import Path

from rig import software
from rig.broker import free_ports
from rig.values import same

PATIENCE = 20
SIZES = {"desktop": (1280, 800, False), "narrow": (960, 800, False), "phone": (390, 844, True)}
MARKUP = "<img src=x onerror=alert(1)>"
BACKSPACE, TAB, ENTER, CONTROL, ESCAPE, HOME, DOWN = "\ue003", "\ue004", "\ue007", "\ue009", "\ue00c", "\ue011", "\ue015"
# The page ignores an Enter that quickly follows another across a dialog, unless a key comes between them.
DELIBERATE_ENTER = CONTROL + ENTER
# More than any page of the checks has places for the focus.
MAX_TABS = 300


class Browser:
    """Chromium, through the WebDriver protocol."""

    def __init__(self, directory):
        software.need("chromedriver")
        port = free_ports(1)[0]
        with open(Path(directory) / "chromedriver.log", "wb") as log:
            self.process = subprocess.Popen(["chromedriver", f"--port={port}"], stdout=log, stderr=log)
        self.path = f"http://127.0.0.1:{port}"
        wait("the browser's driver", lambda: self.call("GET", "/status")["ready"])
        options = {"args": ["--headless=new", "--hide-scrollbars", "--disable-gpu", f"--user-data-dir={directory}/profile",
                            *["--no-sandbox"] * (os.geteuid() == 0)]}
        capabilities = {"alwaysMatch": {"browserName": "chrome", "goog:chromeOptions": options, "goog:loggingPrefs": {"browser": "ALL"}}}
        self.path += "/session/" + self.call("POST", "/session", {"capabilities": capabilities})["sessionId"]
        self.downloads = Path(directory) / "downloads"
        self.devtools("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(self.downloads))

    def call(self, method, path, body=None):
        request = urllib.request.Request(self.path + path, method=method, data=None if body is None else json.dumps(body).encode(),
                                         headers={"Content-Type": "application/json"})
        try:
            with urllib.request.urlopen(request, timeout=60) as response:
                return json.load(response)["value"]
        except urllib.error.HTTPError as error:
            raise RuntimeError(json.load(error)["value"]["message"]) from None

    def devtools(self, command, **parameters):
        return self.call("POST", "/goog/cdp/execute", {"cmd": command, "params": parameters})

    def show_as(self, size, scheme):
        width, height, is_phone = SIZES[size]
        self.devtools("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=is_phone)
        self.devtools("Emulation.setTouchEmulationEnabled", enabled=is_phone)
        self.devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def open(self, address):
        self.call("POST", "/url", {"url": address})

    def run(self, script):
        """The value of a JavaScript expression."""
        return self.call("POST", "/execute/sync", {"script": f"return {script}", "args": []})

    def text(self):
        return self.run("document.body.innerText")

    def press(self, keys):
        actions = [{"type": kind, "value": key} for key in keys for kind in ("keyDown", "keyUp")]
        self.call("POST", "/actions", {"actions": [{"type": "key", "id": "keyboard", "actions": actions}]})

    def select_all(self):
        actions = [{"type": kind, "value": key} for kind, key in (("keyDown", CONTROL), ("keyDown", "a"), ("keyUp", "a"), ("keyUp", CONTROL))]
        self.call("POST", "/actions", {"actions": [{"type": "key", "id": "keyboard", "actions": actions}]})

    def errors(self):
        """What the browser has reported since the last call, except for data that does not exist and forms that are refused."""
        entries = self.call("POST", "/se/log", {"type": "browser"})
        return [entry["message"] for entry in entries if entry["level"] == "SEVERE" and not re.search("status of 40[049]", entry["message"])]

    def picture(self, file):
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(base64.b64decode(self.call("GET", "/screenshot")))

    def close(self):
        try:
            self.call("DELETE", "")
        finally:
            self.process.terminate()
            self.process.wait()


class Firefox(Browser):
    """Firefox, through geckodriver, which Debian does not have. It cannot pose as a phone, and keeps the light scheme."""

    def __init__(self, directory):
        if not shutil.which("geckodriver"):
            raise software.Missing("needs firefox-esr, and geckodriver from conda-forge")
        port, self.downloads = free_ports(1)[0], Path(directory) / "downloads"
        self.log, self.log_seen = Path(directory) / "geckodriver.log", 0
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(["geckodriver", f"--port={port}"], stdout=log, stderr=log)
        self.path = f"http://127.0.0.1:{port}"
        wait("the browser's driver", lambda: self.call("GET", "/status")["ready"])
        preferences = {"browser.download.folderList": 2, "browser.download.dir": str(self.downloads), "browser.download.alwaysOpenPanel": False}
        capabilities = {"alwaysMatch": {"moz:firefoxOptions": {"args": ["-headless"], "prefs": preferences}}}
        self.path += "/session/" + self.call("POST", "/session", {"capabilities": capabilities})["sessionId"]

    def devtools(self, command, **_):
        raise software.Missing(f"needs Chromium, for {command}")

    def show_as(self, size, _scheme):
        width, height, _ = SIZES[size]
        self.call("POST", "/window/rect", {"width": width, "height": height})

    def press(self, keys):
        super().press(keys)
        # After the last element of a page, the Tab key leads to the browser's toolbar.
        if TAB in keys and not self.run("document.hasFocus()"):
            self.call("POST", "/window", {"handle": self.call("GET", "/window")})

    def text(self):
        """Unlike Chromium, Firefox leaves the options of a select out of a page's text."""
        return self.run("document.body.innerText + [...document.querySelectorAll('option')].map(one => ` ${one.text}`).join('')") or ""

    def errors(self):
        lines = self.log.read_text(errors="replace").splitlines()
        new, self.log_seen = lines[self.log_seen:], len(lines)
        return [line for line in new if line.startswith("JavaScript error: http")]


def wait(what, condition, patience=PATIENCE):
    """Waits until a condition holds; its errors count as not yet."""
    deadline = time.monotonic() + patience
    while True:
        try:
            found = condition()
        except (OSError, RuntimeError) as error:
            found, what = None, f"{what} ({error})"
        if found:
            return found
        if time.monotonic() > deadline:
            raise RuntimeError(f"not seen within {patience} s: {what}")
        time.sleep(0.05)


class Page:
    """The web UI at an address."""

    def __init__(self, browser, address):
        self.browser, self.address = browser, address

    def go(self, path, *texts):
        """Loads a page and waits for texts that it must have."""
        self.browser.open("about:blank")
        self.browser.open(f"{self.address}/#/{path}")
        self.see(*texts)

    def see(self, *texts):
        """Any white space counts as one blank."""
        def shown():
            return " ".join(self.browser.text().split())

        for text in texts:
            try:
                wait(repr(text), lambda text=text: text in shown())
            except RuntimeError as error:
                raise RuntimeError(f"{error} in {shown()[:3000]!r}") from None

    def texts(self, selector):
        return self.browser.run(f"[...document.querySelectorAll({json.dumps(selector)})].map(one => one.textContent.trim())")

    def expect(self, selector, texts):
        try:
            wait(selector, lambda: self.texts(selector) == texts)
        except RuntimeError:
            same(self.texts(selector), texts)

    def tab_to(self, selector, text=None):
        """Moves the focus to an element that is enabled, and has this text."""
        fits = f"(one => one.matches({json.dumps(selector)}) && !one.disabled && [null, one.textContent].includes({json.dumps(text)}))"
        exists = f"[...(document.querySelector('dialog[open]') ?? document).querySelectorAll({json.dumps(selector)})].some({fits})"
        wait(f"{selector} {text!r}", lambda: self.browser.run(exists))
        for _ in range(MAX_TABS):
            if self.browser.run(f"{fits}(document.activeElement)"):
                return
            self.browser.press(TAB)
        raise RuntimeError(f"the Tab key does not lead to {selector} {text!r}")

    def use(self, text):
        """Presses a button, or follows a link."""
        self.tab_to("button, a", text)
        self.browser.press(DELIBERATE_ENTER)

    def open_record(self, offset=None):
        self.tab_to(".records td button", None if offset is None else str(offset))
        self.browser.press(ENTER)
        self.see("Link to this record")

    def fill(self, **fields):
        """Types into the fields with these names, or chooses the options with these values."""
        for name, value in fields.items():
            self.tab_to(f"[name={name.replace('_', '-')}]")
            options = self.browser.run("document.activeElement.options && [...document.activeElement.options].map(one => one.value)")
            if options:
                self.browser.press(HOME + DOWN * options.index(value))
            else:
                self.browser.select_all()
                self.browser.press(BACKSPACE + value.replace("\n", ENTER) + TAB)

    def confirm(self, *preview):
        """Sends the dialog, after it has shown these texts."""
        self.see(*preview)
        self.tab_to("dialog .primary")
        self.browser.press(DELIBERATE_ENTER)

    def act(self, label, *preview, **fields):
        """Opens a dialog, fills it in, and waits until it has done its work."""
        self.use(label)
        wait("the dialog", lambda: self.texts("dialog h2"))
        self.fill(**fields)
        self.confirm(*preview)
        self.expect("dialog", [])

    def check_layout(self):
        # A phone widens its window for a page that is too wide, but not the root element.
        images, width, screen = self.browser.run("[document.images.length, document.documentElement.scrollWidth, document.documentElement.clientWidth]")
        if images or width > screen:
            raise RuntimeError(f"{self.browser.run('location.hash')} has {images} images, and is {width} pixels wide")
