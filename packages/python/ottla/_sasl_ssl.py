"""The listener of the option `sasl_ssl`."""

import dataclasses
from pathlib import Path


@dataclasses.dataclass(frozen=True)
class SaslSsl:
    """The address of the listener with SASL_SSL, and the paths of its CA and of client settings. The files end with the broker."""

    bootstrap_servers: str
    ca_file: str
    java_file: str
    librdkafka_file: str

    def settings(self) -> dict[str, str]:
        """Those of `librdkafka_file`, as confluent-kafka takes them."""
        lines = Path(self.librdkafka_file).read_text(encoding="utf-8").split("\n")
        return dict(line.split("=", 1) for line in lines if line and not line.startswith("#"))
