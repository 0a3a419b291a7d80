"""Hooks that let MkDocs build the Markdown as it is written for GitHub.

A link that leaves docs/ brings its target into the site, below repository/, where MkDocs checks it like any other link. A source file
becomes a page with its text, and a directory a list of its files.
"""

import html
import os
import re
from pathlib import Path

from markdown_it import MarkdownIt
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
# The path of a relative link, without its anchor.
LINK_PATH = re.compile(r"(?<=\]\()[^\s:#)]+(?=[#)])")
LIST_MARKER = re.compile(r"( *)([-*+]|\d+\.) +")
NOT_SEARCHED = "---\nsearch:\n  exclude: true\n---\n"
# The search ranks a page first for these words, because many pages mention them. search.mjs checks the result.
KEYWORDS = {
    "first-hour.md": ["quick start", "quickstart", "getting started", "tutorial"],
    "cluster-file.md": ["gitops", "declarative", "yaml"],
    "durability.md": ["acks", "insync", "min.insync.replicas"],
    "topics.md": ["retention.ms", "retention.bytes", "cleanup.policy"],
}
CODE_BLOCK = re.compile(r"<pre>((?:<span></span>)?<code[^>]*>(.*?)</code></pre>)", re.DOTALL)
# A command after a prompt, with the lines that a backslash, a pipe or a here-document adds to it.
COMMAND = re.compile(r"^\$ (.*<<-? ?['\"]?(\w+)(?s:.*?)\n\2$|(?:.*[\\|]\n)*.*)", re.MULTILINE)
# The theme would break the names of settings and metrics in the middle of a word.
TABLES_CSS = ".md-typeset td:first-child code { word-break: normal; } .md-typeset td:last-child { overflow-wrap: anywhere; }"


def on_config(config: MkDocsConfig) -> None:
    """Makes each section of the index a section of the navigation."""
    config.nav = ["index.md"]
    for section in (DOCS / "index.md").read_text().split("\n## ")[1:]:
        pages = [site_path(DOCS / link) for link in LINK_PATH.findall(section)]
        config.nav.append({section.splitlines()[0]: pages})
    config.mdx_configs["toc"]["slugify"] = github_anchor


def on_files(files: Files, config: MkDocsConfig) -> None:
    """Adds the style sheet, and everything outside of docs/ that links lead to. MkDocs reports the targets that do not exist."""
    files.append(File.generated(config, "tables.css", content=TABLES_CSS))
    pending = sorted(DOCS.rglob("*.md"))
    while pending:
        page = pending.pop()
        for link in LINK_PATH.findall(page.read_text()):
            target = (page.parent / link).resolve()
            if not target.is_relative_to(ROOT) or not target.exists() or site_path(target) in files.src_uris:
                continue
            files.append(File.generated(config, site_path(target), content=as_markdown(target), inclusion=InclusionLevel.NOT_IN_NAV))
            if target.suffix == ".md":
                pending.append(target)


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    if keywords := KEYWORDS.get(page.file.src_uri):
        page.meta["tags"] = keywords
    directory = Path(page.file.src_uri).parent
    source = ROOT / directory.relative_to("repository") if page.file.generated_by else DOCS / directory

    def relink(link: re.Match[str]) -> str:
        return os.path.relpath(site_path(source / link[0]), directory) if (source / link[0]).exists() else link[0]

    return LINK_PATH.sub(relink, widen_lists(markdown))


def on_page_content(content: str, **_: object) -> str:
    """Makes the copy button of a block with prompts copy only the commands. The theme prefers `data-copy` to the block's text."""

    def mark(block: re.Match[str]) -> str:
        text = html.unescape(re.sub(r"<[^>]*>", "", block[2]))
        commands = "\n".join(command[1] for command in COMMAND.finditer(text))
        return f'<pre data-copy="{html.escape(commands)}">{block[1]}' if commands else block[0]

    return CODE_BLOCK.sub(mark, content)


def site_path(path: Path) -> str:
    path = path.resolve()
    if DOCS in path.parents:
        return str(path.relative_to(DOCS))
    return f"repository/{path.relative_to(ROOT)}".removesuffix(".md") + ".md"


def as_markdown(path: Path) -> str:
    if path.suffix == ".md":
        return path.read_text()
    if path.is_dir():
        text = "\n".join(sorted(str(file.relative_to(path)) for file in path.rglob("*") if file.is_file()))
    else:
        text = path.read_text().rstrip()
    return f"{NOT_SEARCHED}# {path.relative_to(ROOT)}\n\n`````{path.suffix[1:]}\n{text}\n`````\n"


def widen_lists(markdown: str) -> str:
    """MkDocs needs four spaces before the blocks of a list item. GitHub needs only as many as the item's marker is wide."""
    lines = markdown.splitlines()
    for token in MarkdownIt().parse(markdown):
        if token.type == "list_item_open" and token.map and (marker := LIST_MARKER.match(lines[token.map[0]])):
            first, end = token.map
            padding = " " * (4 - (marker.end() - marker.start(2)))
            lines[first + 1 : end] = [line and padding + line for line in lines[first + 1 : end]]
            # Without an empty line, the next item would continue this item's last block.
            if "" in lines[first:end]:
                lines[end - 1] += "\n"
    return "\n".join(lines)


def github_anchor(heading: str, separator: str) -> str:
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", separator)
