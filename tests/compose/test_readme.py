"""The README's Compose commands work in order."""

from lab import Compose
from readme_compose import readme_commands, run_readmes_block


def test_each_role_runs_its_binary_and_the_next_replica_takes_over():
    # tests/compose/run has built the image.
    commands = [[word for word in words if word != "--build"] for words in readme_commands()]
    printed, _ = run_readmes_block(Compose("separate"), commands)
    assert "Created topic orders." in printed
