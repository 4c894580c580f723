"""Firefox and WebKit, which Selenium drives because Playwright needs its own builds of them.

Each driver is named by its path, so Selenium neither downloads programs nor reports statistics. Each browser has a new
profile, and a proxy that refuses connections, so it reaches only the loopback interface.
"""

from __future__ import annotations

import os
import socket
import subprocess
import uuid
from collections import deque
from contextlib import contextmanager, suppress
from pathlib import Path

from foreign.installs import conda_program
from selenium import webdriver
from selenium.common.exceptions import (
    ElementClickInterceptedException,
    ElementNotInteractableException,
    JavascriptException,
    NoSuchFrameException,
    StaleElementReferenceException,
)
from selenium.webdriver.common.keys import Keys
from support.requirements import missing, program
from support.waiting import wait_until

# geckodriver itself turns off updates and telemetry.
_FIREFOX_PREFERENCES = {
    "network.captive-portal-service.enabled": False,
    "network.connectivity-service.enabled": False,
    "network.dns.disabled": True,
    "network.proxy.allow_bypass": False,
    "network.proxy.failover_direct": False,
    "browser.download.alwaysOpenPanel": False,
}
# WebKit gives its driver no console, and logs nothing while it is automated. So this script listens in the page, from
# its first run in each document, and returns the errors since its last run.
_POLL_PAGE_ERRORS = """
    if (!document.errors) {
        const errors = (document.errors = []);
        addEventListener("error", event => errors.push(event.message ?? `cannot load ${event.target.outerHTML}`), true);
        addEventListener("unhandledrejection", event => errors.push(String(event.reason)));
        addEventListener("securitypolicyviolation", event => errors.push(`violates ${event.violatedDirective}`));
        console.error = (...values) => errors.push(values.join(" "));
    }
    return document.errors.splice(0)"""
# These are raised while the page redraws an element or covers it, and while another document replaces the page.
_TRANSIENT_ERRORS = (
    ElementClickInterceptedException,
    ElementNotInteractableException,
    JavascriptException,
    NoSuchFrameException,
    StaleElementReferenceException,
)


class Window:
    """A browser's window, with actions that wait until the page allows them."""

    def __init__(self, driver, poll_errors):
        """`poll_errors()` returns the console's errors since its last call."""
        self.driver = driver
        self._poll_errors = poll_errors
        self._errors = []

    def open(self, url):
        """Load a page. Its URL must differ from the current one in more than the fragment."""
        with self._new_document():
            self.driver.get(url)

    def reload(self):
        """Reload the current page."""
        with self._new_document():
            self.driver.refresh()

    @contextmanager
    def _new_document(self):
        self._errors += self._poll_errors()
        self.driver.execute_script("document.isReplaced = true")
        yield
        is_loaded = "return !document.isReplaced && document.readyState === 'complete'"
        self.wait(lambda: self.driver.execute_script(is_loaded), "the page does not load")

    def wait(self, condition, message):
        """Return the first true result of `condition()`."""

        def check():
            with suppress(*_TRANSIENT_ERRORS):
                self._errors += self._poll_errors()
                return condition()

        return wait_until(check, message=message)

    def find_all(self, selector, text=None):
        """Return the visible elements that match a CSS selector, and that have `text` as their text or label."""
        return self.driver.execute_script(
            """const [selector, text] = arguments;
            const names = node => [node.textContent.trim(), node.ariaLabel, node.labels?.[0]?.textContent.trim()];
            return [...document.querySelectorAll(selector)]
                .filter(node => node.checkVisibility() && (text === null || names(node).includes(text)))""",
            selector,
            text,
        )

    def find(self, selector, text=None):
        """Wait for a visible element, and return the first."""
        return self.wait(lambda: self.find_all(selector, text), f"no {selector} with the text {text!r}")[0]

    def click(self, selector, text=None):
        """Click an element with the mouse."""

        def try_click():
            self.find(selector, text).click()
            return True

        self.wait(try_click, f"cannot click {selector} with the text {text!r}")

    def read_texts(self, selector):
        """Return the texts of the visible elements that match a CSS selector."""
        return self.driver.execute_script(
            """return [...document.querySelectorAll(arguments[0])]
                .filter(node => node.checkVisibility()).map(node => node.textContent.trim())""",
            selector,
        )

    def expect_texts(self, selector, texts):
        """Wait until the visible elements that match a CSS selector have exactly these texts."""
        self.wait(lambda: self.read_texts(selector) == texts, lambda: f"{selector} has {self.read_texts(selector)}")

    def set_editor_text(self, container, text):
        """Replace the text of the editor inside `container` by typing."""
        self.click(f"{container} .editor")
        typing = webdriver.ActionChains(self.driver)
        typing.key_down(Keys.CONTROL).send_keys("a").key_up(Keys.CONTROL).send_keys(text).perform()

    def take_console_errors(self):
        """Return the errors that the console has shown since the last call."""
        # The marker follows all earlier errors, and proves that the console is being read.
        marker = str(uuid.uuid4())
        self._errors += self._poll_errors()
        self.driver.execute_script("console.error(arguments[0])", marker)
        self.wait(lambda: marker in self._errors, "the console is not being read")
        errors, self._errors = self._errors, []
        return [error for error in errors if error != marker]


@contextmanager
def firefox(folder):
    """Start a headless Firefox with its files in `folder`, and yield its `Window`."""
    options = webdriver.FirefoxOptions()
    options.binary_location = program("firefox-esr")
    options.add_argument("-headless")
    options.enable_bidi = True
    for name, value in _FIREFOX_PREFERENCES.items():
        options.set_preference(name, value)
    driver_path = conda_program("geckodriver")
    with (
        _isolated_environment(folder) as environment,
        _start(webdriver.Firefox, options, webdriver.FirefoxService(driver_path, env=environment)) as driver,
    ):
        errors = deque()

        def record(entry):
            if entry.level == "error":
                errors.append(entry.text)

        driver.script.add_console_message_handler(record)
        driver.script.add_javascript_error_handler(record)
        yield Window(driver, lambda: [errors.popleft() for _ in range(len(errors))])


@contextmanager
def webkit(folder):
    """Start WebKitGTK on a virtual display with its files in `folder`, and yield its `Window`."""
    driver_path = program("WebKitWebDriver")
    options = webdriver.WebKitGTKOptions()
    options.binary_location = _find_mini_browser()
    options.add_argument("--automation")
    options.page_load_strategy = "none"  # the driver sometimes misses the end of a load, and then waits forever
    with _virtual_display() as display, _isolated_environment(folder) as environment:
        environment.update({"DISPLAY": display, "WEBKIT_DISABLE_COMPOSITING_MODE": "1"})
        service = webdriver.WebKitGTKService(driver_path, env=environment)
        with _start(webdriver.WebKitGTK, options, service) as driver:
            yield Window(driver, lambda: driver.execute_script(_POLL_PAGE_ERRORS))


@contextmanager
def _isolated_environment(folder):
    """Yield the variables that keep a browser away from the user's files and desktop, and from other hosts."""
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))  # reserves the port, but does not listen
        proxy = f"http://127.0.0.1:{refusing.getsockname()[1]}"
        yield {
            "PATH": os.environ["PATH"],
            "HOME": str(folder),
            "LANG": "C.UTF-8",
            "TZ": "UTC",
            "DBUS_SESSION_BUS_ADDRESS": "disabled:",
            # WebKitGTK sometimes crashes if it gets these as WebDriver's capability `proxy`.
            "http_proxy": proxy,
            "https_proxy": proxy,
            "no_proxy": "localhost,127.0.0.1",
        }


@contextmanager
def _start(driver_class, options, service):
    options.accept_insecure_certs = True
    with driver_class(options=options, service=service) as driver:
        driver.set_window_size(1280, 960)
        yield driver


def _find_mini_browser():
    paths = sorted(Path("/usr/lib").glob("*/webkit2gtk-4.*/MiniBrowser"))
    return str(paths[-1]) if paths else missing("WebKitGTK's MiniBrowser")


@contextmanager
def _virtual_display():
    # The display's own pointer rests in its center, which must be outside the window.
    command = [program("Xvfb"), "-displayfd", "1", "-nolisten", "tcp", "-screen", "0", "2800x1100x24"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as server:
        try:
            yield f":{int(server.stdout.readline())}"
        finally:
            server.terminate()
