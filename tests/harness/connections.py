"""Tells whether a broker admits a new connection."""

from cluster import probe


def admitted(address, within=30):
    """A connection on which the broker has answered a request, or None if it lets the client wait."""
    connection = probe.Conn(address, 30)
    response = connection.call("ApiVersions", 0, timeout=within)
    if response == f"no answer within {within} s":
        return connection.s.close()
    assert response["ErrorCode"] == 0
    return connection


def must_wait(address):
    return not admitted(address, 0.3)
