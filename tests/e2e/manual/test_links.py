"""Every link leads somewhere: in pages, and in the messages, help texts and comments of the sources."""

import os
import pathlib
import re

from cluster import ROOT
from manual_pages import anchors, headings, prose

GENERATED = {"target", "node_modules", "__pycache__", "minikafka-data", "minikafka-check"}
SOURCES = {
    "",
    ".rs",
    ".py",
    ".js",
    ".html",
    ".go",
    ".java",
    ".toml",
    ".yml",
    ".yaml",
    ".tpl",
    ".txt",
    ".json",
    ".service",
}


def files(suffixes):
    for directory, children, names in os.walk(ROOT):
        children[:] = [it for it in children if it not in GENERATED and (it[0] != "." or it == ".github")]
        yield from (it for name in names if (it := pathlib.Path(directory, name)).suffix in suffixes)


def links(page):
    """The path and the anchor of each link within the repository."""
    for target in re.findall(r"\]\(([^)\s]+)\)", re.sub(r"`[^`\n]*`", "", prose(page))):
        if "://" not in target:
            path, _, anchor = target.partition("#")
            yield (page.parent / path).resolve() if path else page, anchor


def exists(path, anchor):
    return path.exists() and (not anchor or anchor in anchors(path))


def test_links_between_pages():
    # This one is checked as part of the page that includes it.
    pages = set(files({".md"})) - {ROOT / "tests/performance/summary.md"}
    found = [(page, *link) for page in pages for link in links(page)]
    broken = [f"{page}: {path}#{anchor}" for page, path, anchor in found if not exists(path, anchor)]
    assert found and not broken, "\n".join(broken)


def test_pages_and_sections_that_the_sources_name():
    reference = re.compile(r'(?:"([^"\n]+)" (?:in|of) `?)?\b(docs/[\w./-]+\.md)(?:#([\w-]+))?')
    found = []
    for file in files(SOURCES):
        # Joins the lines of a Rust string.
        text = re.sub(r"\\\n\s*", "", file.read_text(errors="replace")).replace('\\"', '"')
        if "docs/" in text:
            found += [(file, *it) for it in reference.findall(text)]
    broken = [
        f"{file}: {section} {page}#{anchor}"
        for file, section, page, anchor in found
        if not exists(ROOT / page, anchor) or section not in ["", *headings(ROOT / page)]
    ]
    assert any(section for _, section, _, _ in found) and not broken, "\n".join(broken)


def test_source_files_that_pages_name():
    name = re.compile(
        r"`((?:broker|cli|client|controller|core|docs|packaging|proto|runtime|testing|tests|tools)/[\w./-]*)`"
    )
    pages = [ROOT / "ARCHITECTURE.md", *ROOT.glob(".github/*.md"), *ROOT.glob("docs/**/*.md")]
    found = [(page, path) for page in pages for path in name.findall(page.read_text())]
    broken = [f"{page}: {path}" for page, path in found if not (ROOT / path).exists()]
    assert found and not broken, "\n".join(broken)


def test_the_index_lists_every_page():
    listed = {path for path, _ in links(ROOT / "docs/README.md")}
    chapters = set(ROOT.glob("docs/guide/[0-9]*.md"))
    assert set(ROOT.glob("docs/*/*.md")) - chapters - listed == set()


def test_the_architecture_has_a_line_for_each_crate():
    tree = (ROOT / "ARCHITECTURE.md").read_text().split("## Directories")[1].split("```")[1]
    crates = {
        it.parent.name
        for top in (".", "core", "diagnostics", "runtime", "tools")
        for it in (ROOT / top).glob("*/Cargo.toml")
    }
    assert crates - set(re.findall(r"(?m)^ *([\w-]+)/ ", tree)) == set()
