"""After an operator's ordinary procedure, stock clients find what they found on Kafka. See tests/oracle/sequences."""

import pytest
from compare_procedures import DIFFERENCES, expected, recorded, run
from isolation import require
from procedure_steps import PROCEDURES

IN_THE_GATE = {
    "restore-broker-over-new-all-brokers",
    "recreate-all-one-stays-away-unclean",
    "lower-minimum-leader-returns",
}


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=[] if name in IN_THE_GATE else pytest.mark.slow) for name in PROCEDURES]
)
def test_the_outcome_is_kafkas_or_a_listed_difference(name):
    if "rsync" in name:
        require("rsync")
    assert run(name) == expected(name)


def test_every_procedure_has_run_on_kafka_and_every_listed_difference_is_one():
    kafka = recorded()
    assert list(kafka) == list(PROCEDURES)
    for name, outcomes in DIFFERENCES.items():
        assert all(kafka[name][check] != outcome for check, outcome in outcomes.items()), name
