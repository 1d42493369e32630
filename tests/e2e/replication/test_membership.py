"""The members of an ISR and of the quorum are listed as Kafka 4.4.0 lists them."""

import json

import pytest
from membership_cases import CASES, RECORDED

KAFKA = json.loads(RECORDED.read_text())


@pytest.mark.parametrize("case", ["quorum of combined nodes", "quorum with separate brokers"])
def test_only_a_broker_that_is_no_voter_is_an_observer(tmp_path, case):
    assert CASES[case](tmp_path) == KAFKA[case]


@pytest.mark.slow
def test_an_isr_has_kafkas_order_after_each_kind_of_change(tmp_path):
    assert CASES["order of the ISR"](tmp_path) == KAFKA["order of the ISR"]
