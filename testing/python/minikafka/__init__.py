"""Starts a minikafka cluster from Python and breaks it. The pytest fixture `kafka_cluster` uses this."""

from minikafka.application import Application
from minikafka.cluster import Cluster, Record, Rule
from minikafka.command import CommandError
from minikafka.rule_hits import UnusedRuleWarning

__all__ = ["Application", "Cluster", "CommandError", "Record", "Rule", "UnusedRuleWarning"]
