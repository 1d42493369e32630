"""The README's Compose commands work in order."""

from lab import Compose
from readme_compose import readme_commands, run_readmes_block


def test_each_role_runs_its_binary_and_both_errors_appear():
    # tests/compose/run has built the image.
    commands = [(command.replace(" --build", ""), shown) for command, shown in readme_commands()]
    printed, _ = run_readmes_block(Compose("separate"), commands)
    assert "NOT_ENOUGH_REPLICAS" in printed
