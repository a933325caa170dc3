"""What both examples need: their arguments, and one request to kv, with Python's own library."""

import argparse
import urllib.error
import urllib.request


def nodes_from_arguments(description):
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("nodes", nargs="+", metavar="HOST:PORT", help="the nodes of one cluster")
    return parser.parse_args().nodes


def call(node, method, path, body=None, headers=None):
    """Returns the status, the headers and the body. A node that does not answer has the status 0."""
    request = urllib.request.Request(f"http://{node}{path}", body, headers or {}, method=method)
    try:
        with urllib.request.urlopen(request, timeout=10) as response:
            return response.status, response.headers, response.read()
    except urllib.error.HTTPError as response:
        return response.code, response.headers, response.read()
    except OSError as error:
        return 0, {}, f"{request.full_url}: {error}".encode()
