"""`minikafka check` on real frameworks and a real database, each with its usual mistake and with the fix."""

import pytest
from check_frameworks import DATABASE_SINK, FIXES, MISTAKES, judge
from isolation import require

pytestmark = pytest.mark.slow


def cases(apps):
    """Spring's start is CPU-bound: beside another CPU-bound test it has too small a share to finish."""
    return [
        pytest.param(app, marks=[pytest.mark.cpu_bound] if app.source.startswith("spring/") else [])
        for app in apps
    ]


@pytest.fixture(autouse=True)
def database_is_installed(app):
    if app.flags == DATABASE_SINK:
        require("postgres")


@pytest.mark.parametrize("app", cases(MISTAKES), ids=str)
def test_the_usual_mistake_is_caught_and_named(tmp_path, app):
    judge(tmp_path, app, app.scenario)


@pytest.mark.parametrize("app", cases(FIXES), ids=str)
def test_the_fix_passes_where_the_mistake_fails(tmp_path, app):
    """check_campaign.py runs them through all scenarios."""
    report = judge(tmp_path, app, ",".join(mistake.scenario for mistake in FIXES[app]))
    assert {it["status"] for it in report["scenarios"]} == {"held"}
