"""Ports on the loopback interface."""

import os
import pathlib
import socket
import struct

from harness.checks import Failure

# The range is below the one from which the kernel takes ports for outgoing connections. A client's own connection must not be able to
# take a broker's port while the broker is down between a kill and a start.
PORTS = range(int(os.environ.get("COMPAT_PORT", "21300")), 32768, 2)


def free_port() -> int:
    return free_ports(1)[0]


def free_ports(count: int) -> list[int]:
    """The first port of each of the first free pairs. Nobody holds them until a node binds them, so each run needs its own range."""
    found = []
    for port in PORTS:
        try:
            for candidate in (port, port + 1):
                with socket.socket() as probe:
                    probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                    probe.bind(("127.0.0.1", candidate))
            found.append(port)
        except OSError:
            continue
        if len(found) == count:
            return found
    raise Failure(f"no free port from {PORTS.start}")


def api_keys(port: int) -> set[int]:
    """The API keys of the response to ApiVersions, which a client sends first. The set is empty if there is no response."""
    request = struct.pack(">hhih", 18, 0, 7, -1)
    try:
        with socket.create_connection(("127.0.0.1", port), 1) as connection:
            connection.sendall(struct.pack(">i", len(request)) + request)
            (size,) = struct.unpack(">i", connection.recv(4, socket.MSG_WAITALL))
            response = connection.recv(size, socket.MSG_WAITALL)
            return {key for key, _, _ in struct.iter_unpack(">hhh", response[10:])}
    except (OSError, struct.error):
        return set()


def listens(pid: int, port: int) -> bool:
    """Whether the process itself holds the listening socket. A response alone could be a stranger's."""
    inodes = set()
    for table in ("/proc/net/tcp", "/proc/net/tcp6"):
        for line in pathlib.Path(table).read_text().splitlines()[1:]:
            field = line.split()
            if field[3] == "0A" and int(field[1].rsplit(":", 1)[1], 16) == port:
                inodes.add(f"socket:[{field[9]}]")
    try:
        return any(os.readlink(entry) in inodes for entry in pathlib.Path(f"/proc/{pid}/fd").iterdir())
    except OSError:
        return False
