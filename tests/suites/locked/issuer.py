"""A token endpoint on the port in the first argument. POST /NAME returns the token in NAME.jwt."""

import json
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path


class Issuer(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        token = Path(Path(self.path).name + ".jwt").read_text()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps({"access_token": token}).encode())


HTTPServer(("127.0.0.1", int(sys.argv[1])), Issuer).serve_forever()
