"""TestGeneratedPythonClient runs this program with the client that openapi-python-client generates."""
import base64
import importlib
import inspect
import io
import os
import pathlib

from konsulapi import AuthenticatedClient, Client
from konsulapi.api.acl import create_first_token
from konsulapi.api.data import download_backup, export_data, import_data, upload_backup
from konsulapi.api.keys import add, get_key, list_changes, list_keys, put_key, watch
from konsulapi.api.services import get_service, list_services, register_instance
from konsulapi.api.sessions import create_session
from konsulapi.models import CheckDefinition, Put, Registration
from konsulapi.types import File

url = os.environ["KONSUL_HTTP_ADDR"]
c = AuthenticatedClient(url, token=create_first_token.sync(client=Client(url)).secret, timeout=60)

# A blocking read starts from the index of a 404. Parameters work beside a JSON body.
key = "app/a b?%+ü"
index = int(get_key.sync_detailed(key, client=c, wait="10m").headers["X-Konsul-Index"])
assert put_key.sync(key, client=c, body=Put(value="1"), cas=0, ttl="1h", flags=2**64 - 1).key == key
assert put_key.sync_detailed(key, client=c, body=Put(value="2"), cas=0).status_code == 409
entry = get_key.sync(key, client=c, index=index, wait="10m")
assert (entry.value, entry.flags) == ("1", 2**64 - 1) and entry.expires_in, entry
assert len(list_changes.sync(client=c, key=key).changes) == 1
assert ": watching" in watch.sync(client=c, prefix="", wait="10ms")

put_key.sync("bytes", client=c, body=File(io.BytesIO(b"\x00\xff")))
assert base64.b64decode(get_key.sync("bytes", client=c).value) == b"\x00\xff"
folder, binary = list_keys.sync(client=c, values=True, separator="/").entries
assert folder.prefix and base64.b64decode(binary.value) == b"\x00\xff"
assert add.sync(client=c, key="n", delta=-7).sum_ == -7

session = create_session.sync(client=c).id
assert put_key.sync("lock", client=c, body=Put(value="me"), acquire=session, wait="1m").lock_index
assert put_key.sync("lock", client=c, release=session).message == "lock released"

web = Registration(address="127.0.0.1", port=80, tags=["a", "b"], checks=[CheckDefinition(ttl="1h")])
register_instance.sync("web", client=c, body=web)
assert get_service.sync("web", client=c, tag=["a", "b"]).instances[0].port == 80
assert list_services.sync(client=c, detail=True).details[0].name == "web"

# Every module can be imported, and every read without required arguments decodes its response.
for file in pathlib.Path(__file__).parent.glob("konsulapi/api/*/[a-z]*.py"):
    call = importlib.import_module(f"konsulapi.api.{file.parent.name}.{file.stem}").sync_detailed
    required = [p.name for p in inspect.signature(call).parameters.values() if p.default is p.empty]
    if file.stem.startswith(("get_", "list_")) and required == ["client"]:
        assert call(client=c).status_code == 200, file.stem

assert import_data.sync(client=c, body=export_data.sync(client=c)).services == 1
assert upload_backup.sync(client=c, body=download_backup.sync(client=c)).index > 2**32
