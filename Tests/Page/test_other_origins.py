"""A web page of another origin tries to use a member on the browser's machine."""

import http.server
import threading

import pytest

import harness

SECRET = harness.b64("hidden")
# Each attempt resolves to what the page has learnt, once the member has dealt with it.
ATTEMPTS = {
    "fetch": """([url, body]) => fetch("http://" + url, {method: "POST", body}).then(response => response.text(), () => "")""",
    "blind fetch": """([url, body]) => fetch("http://" + url, {method: "POST", body, mode: "no-cors"}).then(() => "", () => "")""",
    # The browser sends NAME=VALUE, so the sign goes into a field that the member ignores.
    "form": """([url, body]) => new Promise(resolve => {
        document.body.innerHTML = `<iframe name=f></iframe><form method=post enctype=text/plain target=f><input></form>`
        const [frame, form] = document.body.children
        form.action = "http://" + url
        Object.assign(form[0], {name: body.slice(0, -1) + ',"x":"', value: '"}'})
        frame.onload = () => resolve("")
        form.submit()
    })""",
    "websocket": """([url, body]) => new Promise(resolve => {
        const socket = new WebSocket("ws://" + url)
        socket.onopen = () => socket.send(body)
        socket.onmessage = message => resolve(message.data)
        socket.onclose = () => resolve("")
    })""",
}


class EmptyPage(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(b"<body></body>")

    def log_message(self, *_):
        pass


@pytest.fixture(scope="module")
def origin():
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), EmptyPage) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://localhost:{server.server_port}"
        server.shutdown()


def outcomes(browser, page, member, host="127.0.0.1"):
    """The ways in which the page can read, and those in which it can write."""
    member.put("secret", "hidden")
    tab = browser.new_page()
    tab.goto(page)
    reads, writes = set(), set()
    for way, script in ATTEMPTS.items():
        if SECRET in tab.evaluate(script, [f"{host}:{member.client}/v3/kv/range", f'{{"key":"{harness.b64("secret")}"}}']):
            reads.add(way)
        tab.evaluate(script, [f"{host}:{member.client}/v3/kv/put", f'{{"key":"{harness.b64(way)}"}}'])
        if member.post("/v3/kv/range", {"key": harness.b64(way)})[1].get("kvs"):
            writes.add(way)
    tab.close()
    return reads, writes


def test_a_page_can_neither_read_nor_write(browser, origin, tmp_path):
    with harness.Member(tmp_path / "data") as member:
        assert outcomes(browser, origin, member) == (set(), set())


def test_a_page_that_cors_lists_can(browser, origin, tmp_path):
    with harness.Member(tmp_path / "data", extra=[f"--cors={origin}"]) as member:
        assert outcomes(browser, origin, member) == ({"fetch", "websocket"}, set(ATTEMPTS))


def test_a_page_whose_name_points_at_the_member_cannot(browser, tmp_path):
    """As after DNS rebinding. Chromium itself resolves each name below `localhost` to this machine."""
    with harness.Member(tmp_path / "data") as member:
        assert outcomes(browser, f"http://other.localhost:{member.client}/nothing", member, "other.localhost") == (set(), set())
        assert member.log().count(f'"origin":"http://other.localhost:{member.client}"') == 2 * len(ATTEMPTS)
