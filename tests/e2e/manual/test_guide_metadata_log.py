"""The guide's tour of the metadata log prints what chapter 5 shows, in both languages."""

import re

from cluster import BINARY, ROOT, eventually
from manual_pages import FENCED, run_in
from namespaces import in_namespaces

CHAPTER = "5-fencing-and-quorum.md"


def steps(directory):
    """Each command of the tour, with the output that is shown for it."""
    page = (ROOT / directory / CHAPTER).read_text()
    blocks = [block[2] for block in FENCED.finditer(page) if block[0].startswith("```text metadata-log")]
    return [part.split("\n", 1) for part in re.split(r"(?m)^\$ ", "".join(blocks))[1:]]


def stable(output):
    """Leaves out the topic's id, and the warning that depends on which controller was active."""
    return re.sub(r'"topicId":"[\w-]+"|This controller has not seen the entries .*\n', "", output)


def wait_for_output(directory, command, shown):
    """A standby controller learns of a commit a moment after the active one."""
    eventually(
        f"{command} prints {shown}", lambda: stable(run_in(directory, command).stdout) == stable(shown), 10
    )


def test_both_languages_have_the_same_tour():
    assert steps("docs/guide") == steps("docs/guide/zh")


@in_namespaces()
def test_an_isr_shrink_is_committed_only_with_a_quorum(request, tmp_path):
    (tmp_path / "minikafka").symlink_to(BINARY.resolve())
    tour = steps("docs/guide")
    assert [shown.count("committed: true") for _, shown in tour if shown] == [1, 1, 2]
    try:
        for command, shown in tour:
            if shown:
                wait_for_output(tmp_path, command, shown)
            else:
                result = run_in(tmp_path, command)
                assert result.returncode == 0, f"$ {command}\n{result.stdout}"
    finally:
        run_in(tmp_path, "minikafka down")
