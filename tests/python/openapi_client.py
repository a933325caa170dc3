"""Generates a client from a node's OpenAPI document, and uses it in all three keyspaces.

Usage: openapi_client.py URL FOLDER. The node needs a cluster secret, and must not have users yet.
"""

import base64
import importlib
import io
import pkgutil
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import unquote

import httpx

URL, FOLDER = sys.argv[1], Path(sys.argv[2])
KEYSPACES = ["eventual", "causal", "strong"]
# Most of these keys need escaping, both in a path and in the cursor of a scan.
KEYS = ["app/plain", "app/a b+c", "app/100%", "app/%41", "app/é?&#"]


def generate():
    """Generates the package kv_client, and returns its operations by id."""
    document = httpx.get(f"{URL}/openapi.json", trust_env=False)
    (FOLDER / "openapi.json").write_bytes(document.content)
    # The default hooks only format the code, with a program that they expect on the PATH.
    (FOLDER / "config.json").write_text('{"post_hooks": []}')
    options = "--path openapi.json --config config.json --meta none --output-path kv_client --fail-on-warning"
    subprocess.run([sys.executable, "-m", "openapi_python_client", "generate", *options.split()], cwd=FOLDER, check=True)
    sys.path.insert(0, str(FOLDER))
    modules = pkgutil.walk_packages([str(FOLDER / "kv_client/api")], "kv_client.api.")
    names = [module.name for module in modules if not module.ispkg]
    assert len(names) == sum(map(len, document.json()["paths"].values())), names
    return SimpleNamespace(**{name.split(".")[-1]: importlib.import_module(name) for name in names})


api = generate()

from kv_client import AuthenticatedClient, Client, models
from kv_client.types import File


def call(client, operation, *path, status=200, **options):
    response = operation.sync_detailed(*path, client=client, **options)
    assert response.status_code == status, (operation.__name__, path, response)
    return response


def raw(value):
    return File(payload=io.BytesIO(value))


def scan_all(client, scan):
    found, options = {}, {}
    while True:
        page = call(client, scan, prefix="app/", limit=1, **options).parsed
        for record in page.records:
            assert unquote(record.key) not in found, f"{record.key} was listed twice"
            found[unquote(record.key)] = base64.b64decode(record.value_base64)
        if page.next_ is None:
            return found
        options = {"cursor": page.next_}


def use_keyspace(client, keyspace):
    put, get, scan, delete = (getattr(api, f"{keyspace}_{verb}") for verb in ["put", "get", "scan", "delete"])
    values = {key: b"\x00\xff" + key.encode() for key in KEYS}
    for key, value in values.items():
        call(client, put, key, body=raw(value), timeout_ms=10_000)
        assert call(client, get, key).parsed.payload.read() == value
    assert scan_all(client, scan) == values
    for key in KEYS:
        call(client, delete, key)
        assert isinstance(call(client, get, key, status=404).parsed, models.ErrorBody)
    assert scan_all(client, scan) == {}


def use_headers(client):
    first = call(client, api.strong_put, "lock", body=raw(b"a"), if_none_match="*")
    refused = call(client, api.strong_put, "lock", body=raw(b"b"), if_none_match="*", status=412)
    assert refused.parsed.found == first.parsed.revision
    session = call(client, api.strong_open_session).parsed.session
    for _ in range(2):
        options = {"if_match": first.headers["ETag"], "kv_session": session, "kv_seq": 1}
        assert call(client, api.strong_delete, "lock", **options).parsed.existed

    context = call(client, api.eventual_put, "cart", body=raw(b"")).headers["KV-Context"]
    for value in [b"milk", b"eggs"]:
        call(client, api.eventual_put, "cart", body=raw(value), kv_context=context)
    siblings = call(client, api.eventual_get, "cart", status=300).parsed.siblings
    assert {base64.b64decode(sibling.value_base64) for sibling in siblings} == {b"milk", b"eggs"}


def use_json_bodies(client):
    put = models.StrongPut(action=models.StrongPutAction.PUT, key="new", value="v", if_=models.KeyState.ABSENT)
    assert call(client, api.strong_batch, body=models.StrongBatch([put])).parsed.replaced == [None]
    call(client, api.store_put, "list", body=models.NewValue([1, None]), status=201)
    assert call(client, api.store_get, "list").parsed.value == [1, None]
    # The client must not send defaults for the other settings.
    table = call(client, api.change_settings, body=models.SettingValues(read_quorum=1)).parsed
    assert [(row.name, row.value) for row in table.settings if row.chosen_on] == [("read_quorum", 1)]


def require_tokens(client):
    """Creates an administrator, enables authentication, and returns a client with a token."""
    call(client, api.put_user, "ann", body=models.UserChange(password="correct horse", roles=["root"]))
    token = call(client, api.login, body=models.Credentials(user="ann", password="correct horse")).parsed.token
    ann = AuthenticatedClient(URL, token=token, timeout=30, httpx_args={"trust_env": False})
    call(ann, api.set_auth_enabled, body=True)
    return ann


anonymous = Client(URL, timeout=30, httpx_args={"trust_env": False})
for keyspace in KEYSPACES:
    use_keyspace(anonymous, keyspace)
use_headers(anonymous)
use_json_bodies(anonymous)
ann = require_tokens(anonymous)
for keyspace in KEYSPACES:
    call(anonymous, getattr(api, f"{keyspace}_get"), "app/plain", status=401)
    use_keyspace(ann, keyspace)
assert call(ann, api.get_status).parsed.node.name == call(anonymous, api.get_health).parsed.node
