"""The guide's drill works under `up`. tests/compose/test_drill_page.py runs it in Compose."""

from cluster import BINARY, ROOT
from drill import PAGE, UP_LINES, run_drill
from manual_pages import commands, run_in
from namespaces import in_namespaces


@in_namespaces()
def test_the_drill_prints_what_the_page_shows(request, tmp_path):
    (tmp_path / "minikafka").symlink_to(BINARY.resolve())

    def run(script):
        result = run_in(tmp_path, script)
        return result.returncode, result.stdout

    try:
        run_drill(UP_LINES, run)
    finally:
        run_in(tmp_path, "minikafka down")


def test_both_languages_have_the_same_commands_and_output():
    assert commands(ROOT / "docs" / "guide" / "zh" / "drill.md") == commands(PAGE)
