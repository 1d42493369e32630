"""`minikafka chaos` refuses bad flags before it starts a cluster."""

import pytest
from runner import minikafka


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("--acks 0", "--acks"),
        ("--seed x", "--seed"),
        ("--faults 0", "--faults"),
        ("--rate 0", "--rate"),
        ("--duration soon", "--duration"),
        ("--only kill,flood", "damage-controller"),
        ("--single-node --only wipe", "stall-disk"),
        ("--single-node --combined", "--combined"),
        ("-X min.insync.replica=2", "min.insync.replicas"),
    ],
)
def test_bad_flags_start_nothing(tmp_path, flags, message):
    result = minikafka("chaos --data-dir", tmp_path, *flags.split(), code=2)
    assert message in result.stderr
    assert list(tmp_path.iterdir()) == []
