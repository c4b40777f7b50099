#!/usr/bin/python3
"""A Neutron without networks. Nova asks it for the ports and the security groups of each server."""
import http.server
import json


class Neutron(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def answer(self):
        self.rfile.read(int(self.headers.get("Content-Length") or 0))
        kind = self.path.split("?")[0].removeprefix("/v2.0").strip("/").split("/")[0].removesuffix(".json")
        if kind == "":
            answer = {"versions": [{"id": "v2.0", "status": "CURRENT", "links": [{"rel": "self", "href": "http://127.0.0.1:9696/v2.0/"}]}]}
        elif kind == "quotas":
            answer = {"quota": {}}
        else:
            answer = {kind.replace("-", "_"): []}
        body = json.dumps(answer).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST = do_PUT = do_DELETE = answer


http.server.ThreadingHTTPServer(("127.0.0.1", 9696), Neutron).serve_forever()
