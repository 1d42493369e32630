"""Runs a test where it may mount file systems and change the firewall."""

import functools
import inspect
import os
import subprocess
import sys

import node_logs
import own_network
from isolation import require

INSIDE = "MINIKAFKA_TEST_IN_NAMESPACE"


def in_namespaces(*tools):
    """Runs a test again in its own mount and network namespaces. It must take `request`, and name its `tools`."""

    def decorate(test):
        @functools.wraps(test)
        def run(request, **arguments):
            if os.environ.get(INSIDE):
                test(request, **arguments)
                return
            require("namespaces", *tools)
            # Only the inner test knows which exits it expects.
            request.getfixturevalue("command_logs").directories = ()
            command = ["unshare", "-rmn", sys.executable, own_network.__file__, "--inside"]
            command += [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider"]
            command += [
                f"--basetemp={request.getfixturevalue('tmp_path')}",
                "-otmp_path_retention_policy=all",
            ]
            command += [f"{inspect.getfile(test)}::{request.node.name}"]
            # The outer test fails under the same name, and would replace the inner one's logs.
            variables = {"MINIKAFKA_TEST_FAILURES": str(node_logs.KEPT / "in-namespaces")}
            subprocess.run(
                command, env=os.environ | variables | {INSIDE: "1", "MINIKAFKA_NO_SKIPS": "1"}, check=True
            )

        return run

    return decorate
