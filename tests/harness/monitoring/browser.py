"""Headless Chromium, driven by WebDriver (https://www.w3.org/TR/webdriver2/)."""

import base64
import http.client
import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from tests.harness.ports import free_ports
from tests.harness.watching import PATIENCE, get, until
from tests.packaging.tree import ROOT

AXE = ROOT / "build/axe/axe.min.js"

WIDE, NARROW = (1280, 800), (360, 740)

_FLAGS = (
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--hide-scrollbars",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
)

_RUN_AXE = """
const done = arguments[0];
axe.run(document, {resultTypes: ["violations"]}).then(
  found => done(found.violations.flatMap(
    v => v.nodes.map(n => `${v.id}: ${n.target}: ${n.failureSummary}`))),
  error => done([String(error)]));
"""


def browser_missing():
    """Why there is no browser; None if there is one."""
    if not (shutil.which("chromium") and shutil.which("chromedriver")):
        return "apt-get install chromium chromium-driver"
    return None if AXE.exists() else "run scripts/fetch axe"


class Browser:
    """One window. It can reach nothing but 127.0.0.1."""

    def __init__(self):
        (self._port,) = free_ports(1)
        self._home = tempfile.mkdtemp(prefix="e2d-browser-")
        self._session = ""
        self._driver = subprocess.Popen(
            [shutil.which("chromedriver"), f"--port={self._port}", "--silent"],
            env={"HOME": self._home, "TMPDIR": self._home, "PATH": os.environ["PATH"]},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )

    def start(self):
        """Start Chromium, which refuses to use its sandbox as root."""
        until("the driver listens", lambda: get(self._port, "/status")[0])
        options = {
            "binary": shutil.which("chromium"),
            "args": [*_FLAGS, *(["--no-sandbox"] if os.geteuid() == 0 else [])],
        }
        wanted = {
            "goog:chromeOptions": options,
            "goog:loggingPrefs": {"browser": "ALL"},
            "timeouts": {"script": 1000 * PATIENCE},
        }
        answer = self._call("/session", capabilities={"alwaysMatch": wanted})
        self._session = f"/session/{answer['sessionId']}"
        self.show_as(WIDE, "light")

    def close(self):
        """End the browser and its driver."""
        try:
            if self._session:
                self._call("", method="DELETE")
        finally:
            self._driver.terminate()
            self._driver.wait()
            shutil.rmtree(self._home, ignore_errors=True)

    def open(self, url):
        """Load a page."""
        self._call("/url", url=url)

    def run(self, script, *arguments):
        """Run the body of a function in the page, whatever its policy allows."""
        return self._call("/execute/sync", script=script, args=arguments)

    def text(self, selector):
        """What a reader sees in the first element that matches."""
        script = """const found = document.querySelector(arguments[0]);
            return found && found.checkVisibility() ? found.innerText : ''"""
        return " ".join(self.run(script, selector).split())

    def press(self, *keys):
        """Press keys, one after the other."""
        steps = [
            {"type": way, "value": key} for key in keys for way in ("keyDown", "keyUp")
        ]
        self._call("/actions", actions=[{"type": "key", "id": "k", "actions": steps}])

    def click(self, selector):
        """Click the first element that matches, with the mouse."""
        found = self._call("/element", using="css selector", value=selector)
        (element,) = found.values()
        self._call(f"/element/{element}/click")

    def clipboard(self):
        """What a user gets who pastes into a text field."""
        self.run("""window.field = document.createElement("textarea");
            document.body.append(field);
            field.focus()""")
        self.command("Input.dispatchKeyEvent", type="keyDown", commands=["paste"])
        return self.run("field.remove(); return field.value")

    def show_as(self, size, scheme, scale=1):
        """Change the size of the window, and the scheme: ``light`` or ``dark``."""
        self.command(
            "Emulation.setDeviceMetricsOverride",
            width=size[0],
            height=size[1],
            deviceScaleFactor=scale,
            mobile=False,
        )
        feature = {"name": "prefers-color-scheme", "value": scheme}
        self.command("Emulation.setEmulatedMedia", features=[feature])

    def violations(self):
        """What axe-core finds with all its default rules, a line each."""
        if not self.run("return 'axe' in window"):
            self.run(AXE.read_text())
        return self._call("/execute/async", script=_RUN_AXE, args=[])

    def console(self):
        """The errors and warnings since the last call."""
        return [each["message"] for each in self._call("/se/log", type="browser")]

    def photograph(self, path):
        """Save the whole page as a PNG file."""
        width, height = self.run(
            "return [innerWidth, document.body.getBoundingClientRect().height]"
        )
        clip = {"x": 0, "y": 0, "width": width, "height": height, "scale": 1}
        shot = self.command(
            "Page.captureScreenshot", clip=clip, captureBeyondViewport=True
        )
        Path(path).write_bytes(base64.b64decode(shot["data"]))

    def command(self, name, **parameters):
        """Send a command of Chromium's DevTools protocol."""
        return self._call("/goog/cdp/execute", cmd=name, params=parameters)

    def _call(self, path, method="POST", **body):
        connection = http.client.HTTPConnection(
            "127.0.0.1", self._port, timeout=2 * PATIENCE
        )
        try:
            content = json.dumps(body) if method == "POST" else None
            connection.request(method, self._session + path, content)
            response = connection.getresponse()
            value = json.load(response)["value"]
        finally:
            connection.close()
        assert response.status == http.HTTPStatus.OK, value
        return value
