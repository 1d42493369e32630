"""own_network.py COMMAND...: runs a command in a network namespace that has only a loopback interface.

No test can then reach a cluster that runs on this machine. Without namespaces, the command runs as it is.
"""

import fcntl
import os
import socket
import struct
import sys

from prerequisites import has

VARIABLE = "MINIKAFKA_TEST_OWN_NETWORK"
SIOCSIFFLAGS = 0x8914
IFF_UP = 1


def main(command):
    if command[0] == "--inside":
        with socket.socket() as control:
            fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))
        os.environ[VARIABLE] = "1"
        command = command[1:]
    elif has("namespaces"):
        # Inside, every user appears as root, and pytest would use root's temporary directory.
        os.environ["LOGNAME"] = os.environ.get("LOGNAME") or f"user-{os.getuid()}"
        flags = "-n" if os.geteuid() == 0 and os.system("unshare -n true 2>/dev/null") == 0 else "-rn"
        command = ["unshare", flags, sys.executable, __file__, "--inside", *command]
    os.execvp(command[0], command)


if __name__ == "__main__":
    main(sys.argv[1:])
