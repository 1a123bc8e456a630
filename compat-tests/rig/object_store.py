"""An S3 server on loopback (MinIO), and a plain client for it."""

import contextlib
import hashlib
import hmac
import http.client
import os
import re
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import quote

from rig import software
from rig.broker import free_ports
from rig.steps import until

PACKAGE = "minio-server=2025.01.20"
ACCESS_KEY = "access-key-of-the-rig"
SECRET_KEY = "secret-key-of-the-rig"
REGION = "us-east-1"
BUCKET = "segments"


class S3Server:
    """Has one bucket. It keeps its port and objects when it is killed and started again."""

    process: subprocess.Popen[bytes]

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.program = software.conda(PACKAGE) / "minio"
        self.address = f"127.0.0.1:{free_ports(1)[0]}"

    def start(self) -> None:
        (self.directory / "data" / BUCKET).mkdir(parents=True, exist_ok=True)
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.directory), "MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY,
                       "MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
        with open(self.directory / "minio.log", "ab") as log:
            self.process = subprocess.Popen([self.program, "server", "--address", self.address, self.directory / "data"], env=environment,
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            until("MinIO serves its bucket", lambda: self.keys("none") == [])
        except RuntimeError:
            self.kill()
            raise

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def settings(self) -> list[str]:
        """A broker's settings for this store, as for Aiven's plugin."""
        storage = ["backend.class=io.aiven.kafka.tieredstorage.storage.s3.S3Storage", f"s3.bucket.name={BUCKET}", f"s3.region={REGION}",
                   f"s3.endpoint.url=http://{self.address}", "s3.path.style.access.enabled=true", f"aws.access.key.id={ACCESS_KEY}",
                   f"aws.secret.access.key={SECRET_KEY}"]
        return ["remote.log.storage.system.enable=true", "remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager",
                "rsm.config.chunk.size=4194304", *(f"rsm.config.storage.{line}" for line in storage)]

    def _signed_headers(self, method: str, path: str, query: str) -> dict[str, str]:
        """Signature version 4."""
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        headers = {"host": self.address, "x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": now}
        names = ";".join(headers)
        request = "\n".join([method, path, query, *map(":".join, headers.items()), "", names, "UNSIGNED-PAYLOAD"])
        scope = f"{now[:8]}/{REGION}/s3/aws4_request"
        digest = f"AWS4{SECRET_KEY}".encode()
        for part in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"]:
            digest = hmac.digest(digest, part.encode(), "sha256")
        return {**headers, "authorization": f"AWS4-HMAC-SHA256 Credential={ACCESS_KEY}/{scope}, SignedHeaders={names}, Signature={digest.hex()}"}

    @contextlib.contextmanager
    def open(self, method: str, key: str, body: bytes | None = None, query: str = "") -> Iterator[http.client.HTTPResponse]:
        """The parameters in `query` must be sorted."""
        path = quote(f"/{BUCKET}/{key}")
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=60)) as connection:
            connection.request(method, f"{path}?{query}", body, self._signed_headers(method, path, query))
            response = connection.getresponse()
            if response.status >= 300:
                raise OSError(f"{method} {path}: {response.read()!r}")
            yield response

    def call(self, method: str, key: str, body: bytes | None = None, query: str = "") -> bytes:
        with self.open(method, key, body, query) as response:
            return response.read()

    def keys(self, prefix: str = "") -> list[str]:
        found = [""]
        while True:
            page = self.call("GET", "", query=f"list-type=2&prefix={quote(prefix, safe='')}&start-after={quote(found[-1], safe='')}").decode()
            found += re.findall("<Key>(.*?)</Key>", page)
            if "<IsTruncated>true" not in page:
                return found[1:]

    def uploads(self) -> int:
        """Counts unfinished multipart uploads on the disk, since MinIO does not list them by prefix."""
        return sum("xl.meta" in files for _, _, files in os.walk(self.directory / "data/.minio.sys/multipart"))
