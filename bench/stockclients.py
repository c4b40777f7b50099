"""Downloads an image with many glanceclients at once, each in its own process, as Nova does.

The program prints a line when it is ready, and begins when it reads a line. Each client then prints one line of JSON.
"""
import json
import os
import resource
import sys
import time

import glanceclient
import glanceclient.exc
import glanceclient.v2.client
from keystoneauth1 import session, token_endpoint

endpoint, image, clients = sys.argv[1], sys.argv[2], int(sys.argv[3])
REPETITIONS = 3  # Nova's default


def begin_download(result):
    """Repeats like Nova's GlanceClientWrapper. An error of TLS is none of these exceptions."""
    client = glanceclient.Client("2", session=session.Session(auth=token_endpoint.Token(endpoint, "token")), endpoint_override=endpoint)
    for left in range(REPETITIONS, -1, -1):
        result["Attempts"] += 1
        try:
            return client.images.data(image)
        except (glanceclient.exc.CommunicationError, glanceclient.exc.InvalidEndpoint, glanceclient.exc.HTTPServiceUnavailable):
            if not left:
                raise
            time.sleep(1)


def download():
    result = {"Begun": False, "Error": "", "Attempts": 0}
    try:
        body = begin_download(result)
        result["Begun"] = True
        for _ in body:  # glanceclient checks the hash
            pass
    except Exception as error:
        result["Error"] = repr(error)
    used = resource.getrusage(resource.RUSAGE_SELF)
    result["CPU"] = used.ru_utime + used.ru_stime
    result["MiB"] = max(used.ru_maxrss, after_imports) / 1024
    os.write(1, (json.dumps(result) + "\n").encode())


after_imports = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
print("ready", flush=True)
pause = float(sys.stdin.readline())  # seconds between two clients
for _ in range(clients):
    if os.fork() == 0:
        download()
        os._exit(0)
    time.sleep(pause)
for _ in range(clients):
    os.wait()
