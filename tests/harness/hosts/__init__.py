"""Clusters whose nodes each have a network namespace. `tests/three-hosts` creates the network and runs this."""
