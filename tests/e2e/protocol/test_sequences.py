"""Consumers receive what they received from Kafka after the recorded sequences of tests/oracle/sequences."""

from compare_sequences import ANSWERS, compare, recorded_seeds


def test_the_recorded_sequences_agree_with_kafka(record_property):
    seeds = recorded_seeds(ANSWERS)
    assert seeds
    differences = [line for lines in compare(ANSWERS, seeds).values() for line in lines]
    assert not differences, "\n".join(differences)
    record_property("summary", f"sequences: {len(seeds)} agree with Kafka")
